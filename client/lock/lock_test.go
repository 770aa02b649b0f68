package lock_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/internal/demo"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// usualTTL is the time to live in the examples.
const usualTTL = 10 * time.Second

// release is a part of the request that releases a lock.
const release = "\r\nleave\r\n"

func open() *client.Client {
	c, err := client.New(client.Options{Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		panic(err) // examples have no testing.T
	}
	return c
}

// openVia returns a client of a new demo server. If the function wrap is not nil, it wraps each
// connection of the client.
func openVia(t *testing.T, wrap func(net.Conn) net.Conn) *client.Client {
	t.Helper()
	c, err := client.New(client.Options{
		Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			if err != nil || wrap == nil {
				return conn, err
			}
			return wrap(conn), nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // never fails
	return c
}

func acquire(t *testing.T, c *client.Client, ttl time.Duration) *lock.Lock {
	t.Helper()
	l, err := lock.Acquire(t.Context(), c, "k", ttl)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func ExampleAcquire() {
	c := open() // open calls client.New
	defer c.Close()
	l, err := lock.Acquire(context.Background(), c, "reports", 10*time.Second)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("has a token:", l.Token() > 0, l.Context().Err())
	fmt.Println(l.Release())
	// Output:
	// has a token: true <nil>
	// <nil>
}

func ExampleLead() {
	c := open() // open calls client.New
	defer c.Close()
	err := lock.Lead(context.Background(), c, "scheduler", 10*time.Second, func(ctx context.Context, token int64) error {
		fmt.Println("leading with a token:", token > 0)
		return nil // a real function would work until ctx ends
	})
	fmt.Println(err)
	// Output:
	// leading with a token: true
	// <nil>
}

func TestOneHolderAtATimeWithAHigherTokenEach(t *testing.T) {
	c := openVia(t, nil)
	var holders atomic.Int64
	last := int64(0)
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			l, err := lock.Acquire(t.Context(), c, "k", time.Minute)
			if err != nil {
				t.Error(err)
				return
			}
			if n := holders.Add(1); n != 1 {
				t.Errorf("%d hold the lock", n)
			}
			if l.Token() <= last {
				t.Errorf("token %d after %d", l.Token(), last)
			}
			last = l.Token()
			holders.Add(-1)
			if err := l.Release(); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
}

func TestLostLockEndsItsContext(t *testing.T) {
	t.Parallel() // it waits for a renewal
	c := openVia(t, nil)
	l := acquire(t, c, usualTTL)
	if _, err := c.Delete(t.Context(), "k"); err != nil { // as if the lock had expired
		t.Fatal(err)
	}
	select {
	case <-l.Context().Done():
	case <-time.After(time.Minute):
		t.Fatal("the holder was not told")
	}
	if err := context.Cause(l.Context()); !errors.Is(err, lock.ErrLost) {
		t.Errorf("the context ended with %v", err)
	}
	if err := l.Release(); !errors.Is(err, lock.ErrLost) {
		t.Errorf("release: %v", err)
	}
}

func TestLockIsRenewed(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel() // it waits most of the time
	c := openVia(t, nil)
	l := acquire(t, c, 30*time.Second)
	var before time.Duration
	for {
		left, err := c.TTL(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		if before > 0 && left > before {
			break
		}
		before = left
		time.Sleep(10 * time.Millisecond)
	}
	if err := l.Release(); err != nil {
		t.Error(err)
	}
}

// cutAt is a connection that closes instead of sending the first request that contains a given
// word.
type cutAt struct {
	net.Conn
	word string
	done *atomic.Bool
}

func (c cutAt) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(c.word)) && !c.done.Swap(true) {
		return len(b), c.Close()
	}
	return c.Conn.Write(b)
}

// stuckAt is a connection that holds back the first request that contains a given word. The client
// gives up the connection, and the test sends the request later.
type stuckAt struct {
	net.Conn
	word  string
	once  *sync.Once
	stuck chan<- func() error // gets a function that sends the request and waits for the answer
	left  atomic.Bool         // the client has given up the connection, and the test uses it
}

func (c *stuckAt) Write(b []byte) (int, error) {
	if !bytes.Contains(b, []byte(c.word)) {
		return c.Conn.Write(b)
	}
	c.once.Do(func() {
		c.left.Store(true)
		_ = c.SetReadDeadline(time.Unix(1, 0)) // ends the read of the client
		request := bytes.Clone(b)
		c.stuck <- func() error {
			defer c.Conn.Close()
			if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				return err
			}
			if _, err := c.Conn.Write(request); err != nil {
				return err
			}
			_, err := c.Conn.Read(make([]byte, 100))
			return err
		}
	})
	if c.left.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *stuckAt) Close() error {
	if c.left.Load() {
		return nil
	}
	return c.Conn.Close()
}

// seen is a connection that passes everything to the function write before it sends it.
type seen struct {
	net.Conn
	write func(b []byte)
}

func (c seen) Write(b []byte) (int, error) {
	c.write(b)
	return c.Conn.Write(b)
}

// TestWorkEndsBeforeTheLockIsFree: otherwise two processes could work at the same time.
func TestWorkEndsBeforeTheLockIsFree(t *testing.T) {
	var l atomic.Pointer[lock.Lock]
	c := openVia(t, func(conn net.Conn) net.Conn {
		return seen{conn, func(b []byte) {
			if bytes.Contains(b, []byte(release)) && l.Load().Context().Err() == nil {
				t.Error("the lock is given up, and its context has not ended")
			}
		}}
	})
	held := acquire(t, c, time.Minute)
	l.Store(held)
	if err := held.Release(); err != nil {
		t.Error(err)
	}
}

// TestLeadEndsWithItsWork: Lead returns when its function returns, unless the leadership was lost
// before.
func TestLeadEndsWithItsWork(t *testing.T) {
	t.Parallel() // it waits for a renewal
	c := openVia(t, nil)
	failed := errors.New("failed")
	terms := 0
	err := lock.Lead(t.Context(), c, "k", usualTTL, func(ctx context.Context, _ int64) error {
		terms++
		if terms == 1 {
			if _, err := c.Delete(ctx, "k"); err != nil { // as if the lock had expired
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		}
		if terms > 2 {
			return nil
		}
		return failed
	})
	if !errors.Is(err, failed) || terms != 2 {
		t.Errorf("Lead ended after %d terms: %v", terms, err)
	}
}

// TestReleasedLockStaysFree: a request that Acquire has given up arrives after the release. Before
// this was fixed, such a request took the lock until the time to live was over, although nobody
// held the lock.
func TestReleasedLockStaysFree(t *testing.T) {
	stuck := make(chan func() error, 1)
	var once sync.Once
	c := openVia(t, func(conn net.Conn) net.Conn { return &stuckAt{Conn: conn, word: "EVAL\r\n", once: &once, stuck: stuck} })
	l := acquire(t, c, time.Minute)
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
	if err := (<-stuck)(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Get(t.Context(), "k"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the lock is taken: %v", err)
	}
}

func TestSlowReleaseLeavesNoKey(t *testing.T) {
	for name, left := range map[string]int64{"new name": 0, "counter above the revision": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The script of the release never runs, so the deletions alone free the lock.
			c := openVia(t, func(conn net.Conn) net.Conn { return withoutRelease{conn} })
			if left > 0 {
				if _, err := c.Do(t.Context(), "SET", "k:token", 1_000_000); err != nil {
					t.Fatal(err)
				}
			}
			l, err := lock.Acquire(t.Context(), c, "k", time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Release(); err != nil {
				t.Fatal(err)
			}
			if n, err := c.Do(t.Context(), "EXISTS", "k", "k:token"); n != left || err != nil {
				t.Errorf("%v keys are left, want %d: %v", n, left, err)
			}
		})
	}
}

// withoutRelease is a connection that makes the script of each release fail.
type withoutRelease struct{ net.Conn }

func (c withoutRelease) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(release)) {
		b = bytes.ReplaceAll(b, []byte("EVAL"), []byte("FAIL"))
	}
	return c.Conn.Write(b)
}

// TestReleaseOfALostLockSaysSo: after an outage, the connection often breaks at the first request
// of Release. Before this was fixed, Release then returned nil, although somebody else had the
// lock.
func TestReleaseOfALostLockSaysSo(t *testing.T) {
	t.Parallel() // it waits most of the time
	var cut atomic.Bool
	c := openVia(t, func(conn net.Conn) net.Conn { return cutAt{conn, release, &cut} })
	l := acquire(t, c, usualTTL)
	if err := c.Set(t.Context(), "k", []byte("another holder")); err != nil { // as if the lock had expired
		t.Fatal(err)
	}
	<-l.Context().Done()
	if err := l.Release(); !errors.Is(err, lock.ErrLost) || !cut.Load() {
		t.Errorf("release: %v", err)
	}
}

// granted answers an attempt with the token 1.
const granted = "*5\r\n:1\r\n:0\r\n:0\r\n:0\r\n:0"

const noLeader = "-CLUSTERDOWN not applied: no leader is known"

// openFake returns a client of a fake node. Whenever a lock is taken, renewed or released, the node
// replies with the result of the function write.
func openFake(t *testing.T, write func() string) *client.Client {
	c, err := client.New(client.Options{Addrs: []string{"node:1"}, Dialer: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go serveFake(theirs, write)
		return ours, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func serveFake(conn net.Conn, write func() string) {
	in := bufio.NewReader(conn)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		var reply string
		switch strings.TrimSpace(line) {
		case "EVALSHA", "SET", "DELEX":
			reply = write()
		case "PING":
			reply = "+PONG"
		case "PEXPIRE":
			reply = ":1"
		case "HELLO", "ROLE", "INFO", "CLIENT":
			reply = "+OK"
		default:
			continue
		}
		if _, err := io.WriteString(conn, reply+"\r\n"); err != nil {
			return
		}
	}
}

// TestLockEndsBeforeSomebodyElseCanHaveIt: the cluster's clock may run a thousandth faster than the
// holder's, and the reply may take long to arrive. The same is true for a renewal.
func TestLockEndsBeforeSomebodyElseCanHaveIt(t *testing.T) {
	for writes := 1; writes <= 2; writes++ {
		vtime.Test(t, func(t *testing.T) {
			var begin time.Time // of the last write
			done := 0
			c := openFake(t, func() string {
				if done == writes {
					return noLeader
				}
				done++
				begin = time.Now()
				time.Sleep(time.Second)
				if done > 1 {
					return "+OK"
				}
				return granted
			})
			defer c.Close()
			const ttl = time.Minute
			l := acquire(t, c, ttl)
			<-l.Context().Done()
			if held := time.Since(begin); held > ttl-ttl/1000 {
				t.Errorf("after %d writes it was held for %v of %v", done, held, ttl)
			}
		})
	}
}

// TestLockTakenAfterAnOutageIsHeld: the first reply came so late that the lock had expired already.
func TestLockTakenAfterAnOutageIsHeld(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		tries := 0
		c := openFake(t, func() string {
			if tries++; tries == 1 {
				time.Sleep(2 * time.Second)
			}
			if tries > 2 {
				return noLeader
			}
			return granted
		})
		defer c.Close()
		l := acquire(t, c, usualTTL)
		taken := time.Now()
		<-l.Context().Done()
		if time.Since(taken) == 0 {
			t.Error("the lock ended at once")
		}
	})
}

// TestReleasedLockIsNotCalledLost: the reply to the first release was lost, and the second release
// finds no such lock.
func TestReleasedLockIsNotCalledLost(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		answers := []string{granted, "-UNKNOWN leadership was lost", ":0"}
		c := openFake(t, func() string {
			answer := answers[0]
			answers = answers[1:]
			return answer
		})
		defer c.Close()
		if err := acquire(t, c, time.Minute).Release(); err != nil {
			t.Error(err)
		}
	})
}

// TestBusyLeaderEndsNoElection: before this was fixed, Acquire and Lead gave up with the leader's
// error when a busy leader stopped the script of a lock.
func TestBusyLeaderEndsNoElection(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		tries := 0
		c := openFake(t, func() string {
			switch tries++; {
			case tries < 3:
				return "-ERR not applied: the script took longer than the limit of 500ms"
			case tries == 3:
				return granted
			}
			return noLeader
		})
		defer c.Close()
		l := acquire(t, c, time.Minute)
		<-l.Context().Done() // the lock cannot be renewed
	})
}
