package accounts

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// logins makes guessing passwords slow, and logging in fast. Checking a password takes about 20 ms
// of computing, but the node remembers the passwords that it has accepted.
type logins struct {
	failed prometheus.Counter
	key    [32]byte // HMAC key for the sums in the map accepted, which reveal nothing without this key

	// This mutex lets the node check one password at a time, so that unauthenticated clients keep
	// at most one core busy. A login locks it last, after it has waited for its turn.
	checking sync.Mutex

	mu       sync.Mutex // guards the fields below
	accepted map[[sha256.Size]byte]struct{}
	failures map[string]*failures // by address
	turns    map[string]*turn     // by address, and by IPv6 network
}

// turn makes the logins of one address wait for each other. So a client that guesses on many
// connections does not delay other clients.
type turn struct {
	taken chan struct{} // capacity 1
	users int           // guarded by logins.mu
}

// failures counts the failed logins from one address.
type failures struct {
	n    int
	last time.Time
}

const (
	maxAccepted  = 10_000
	maxAddresses = 10_000
	freeFailures = 3                      // these cause no delay, because people mistype
	firstDelay   = 50 * time.Millisecond  // doubles with each further failure
	longestDelay = 250 * time.Millisecond // short, because it also delays honest clients at the same address
	forgetAfter  = time.Minute
)

func (l *logins) init(registry prometheus.Registerer) {
	l.failed = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "raftcask_failed_logins_total", Help: "Clients of this node that gave a wrong user or password.",
	})
	registry.MustRegister(l.failed)
	_, _ = rand.Read(l.key[:]) // never fails
	l.accepted, l.failures, l.turns = map[[sha256.Size]byte]struct{}{}, map[string]*failures{}, map[string]*turn{}
}

// take waits until no other login from addr, an address or a network, has its turn. It returns a
// function that ends the new turn, or nil if ctx ends first.
func (l *logins) take(ctx context.Context, addr string) (done func()) {
	if addr == "" {
		return func() {}
	}
	l.mu.Lock()
	t := l.turns[addr]
	if t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		l.turns[addr] = t
	}
	t.users++
	l.mu.Unlock()
	leave := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if t.users--; t.users == 0 {
			delete(l.turns, addr)
		}
	}
	select {
	case t.taken <- struct{}{}:
		return func() {
			<-t.taken
			leave()
		}
	case <-ctx.Done():
		leave()
		return nil
	}
}

// check reports whether a user may log in with a password. It gives up when ctx ends.
func (l *logins) check(ctx context.Context, from net.Addr, user *acl.User, password string) bool {
	if user.Open() {
		return true
	}
	var sum [sha256.Size]byte
	mac := hmac.New(sha256.New, l.key[:])
	if user != nil {
		_, _ = mac.Write([]byte(user.Secrets() + "\n")) // never fails
	}
	_, _ = mac.Write([]byte(password))
	mac.Sum(sum[:0])
	if l.wasAccepted(sum) && user.On() {
		return true
	}
	endHost := l.take(ctx, host(from))
	if endHost == nil {
		return false
	}
	defer endHost()
	endNetwork := l.take(ctx, network(from))
	if endNetwork == nil {
		return false
	}
	defer endNetwork()
	l.checking.Lock()
	defer l.checking.Unlock()
	if l.wasAccepted(sum) && user.On() { // another connection has checked the password meanwhile
		return true
	}
	if !user.Accepts(password) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.accepted) >= maxAccepted {
		clear(l.accepted)
	}
	l.accepted[sum] = struct{}{}
	return true
}

func (l *logins) wasAccepted(sum [sha256.Size]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.accepted[sum]
	return ok
}

func host(addr net.Addr) string {
	name, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return addr.String()
	}
	return name
}

// network returns the network of an IPv6 address, and "" for other addresses. One machine can use
// all addresses of its IPv6 network. If only addresses took turns, it could have many turns at the
// same time.
func network(addr net.Addr) string {
	ip, err := netip.ParseAddr(host(addr))
	if err != nil || ip.Unmap().Is4() {
		return ""
	}
	prefix, err := ip.WithZone("").Prefix(64)
	if err != nil {
		return ""
	}
	return prefix.String()
}

// wait delays a login from an address that has failed often. A right password waits too; otherwise
// the time would reveal that it is right. wait returns false if ctx has ended.
func (l *logins) wait(ctx context.Context, from net.Addr) bool {
	delay := l.delay(from)
	return delay == 0 || wait.For(ctx, delay)
}

func (l *logins) delay(from net.Addr) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.failures[host(from)]
	if f == nil || f.n < freeFailures || time.Since(f.last) >= forgetAfter {
		return 0
	}
	return min(firstDelay<<min(f.n-freeFailures, 10), longestDelay)
}

// note counts a failure. A success resets nothing, because others at the same address may still be
// guessing.
func (l *logins) note(from net.Addr, ok bool) {
	if ok {
		return
	}
	l.failed.Inc()
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, f := range l.failures {
		if time.Since(f.last) >= forgetAfter || len(l.failures) >= maxAddresses {
			delete(l.failures, addr)
		}
	}
	f := l.failures[host(from)]
	if f == nil {
		f = &failures{}
		l.failures[host(from)] = f
	}
	f.n++
	f.last = time.Now()
}
