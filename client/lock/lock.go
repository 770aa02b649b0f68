// Package lock has locks with fencing tokens, and leader election: only one process at a time holds
// a lock or leads.
//
//	l, err := lock.Acquire(ctx, c, "reports", 10*time.Second)
//	if err != nil {
//		return err
//	}
//	defer l.Release()
//	err = writeReport(l.Context(), l.Token())
//
// A lock is a key that expires unless its holder renews it, which happens in the background. A
// process that hangs may lose its lock, and continue its work later without noticing. So send the
// token with each write to the system that the lock protects. That system must refuse a token that
// is lower than the highest one it has seen. Each holder has a higher token than all earlier ones.
//
// A lock uses two keys: its name, and the name followed by ":token". The second one stays for ever.
// If "raftcask recover" has made a cluster that lacks the last writes, set the second key to a
// higher number than every token so far.
package lock

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/internal/renewal"
)

// ErrLost means that a lock could not be renewed in time, or that its key was deleted. It is the
// cause with which the Lock's context then ends.
var ErrLost = errors.New("lock: lost")

// Lock is held until Release, or until it is lost.
type Lock struct {
	client *client.Client
	name   string
	holder []byte // a random text that nobody else has
	ttl    time.Duration
	token  int64

	ctx     context.Context // ends with the lock
	end     context.CancelCauseFunc
	renewed chan struct{} // closed when the method renew has returned
	until   time.Time     // when the lock ends unless it is renewed; belongs to the method renew until that returns
}

// take makes ARGV[1] the holder for ARGV[2] ms, and returns its token. ARGV[3] is the last token
// that the caller knows. If there is another holder, or somebody has got a later token, the script
// changes nothing and returns the last token as a negative number.
//
// ARGV[3] makes it safe to send the script again when its outcome is unknown. If the network
// delivers the first request only after the caller has released the lock, the request changes
// nothing, because its ARGV[3] is too old.
var take = client.NewScript(`
local holder, last = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) or '0'
if holder ~= ARGV[1] and (holder or last ~= ARGV[3]) then return -tonumber(last) end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
if holder then return tonumber(last) end
return redis.call('INCR', KEYS[2])`)

// Acquire waits until the lock is free and takes it. If this process dies, the lock is free again
// after ttl. ttl must be at least a second. With two or more, the lock survives a leader that falls
// silent. Acquire continues through failures of the cluster until ctx ends. If ctx ends while a
// request is under way, the lock may stay taken for ttl.
func Acquire(ctx context.Context, c *client.Client, name string, ttl time.Duration) (*Lock, error) {
	return acquire(ctx, c, name, ttl, true)
}

// ErrTaken is the error of TryAcquire for a lock that somebody else holds.
var ErrTaken = errors.New("lock: taken")

// TryAcquire is Acquire that does not wait for another holder: it returns ErrTaken.
func TryAcquire(ctx context.Context, c *client.Client, name string, ttl time.Duration) (*Lock, error) {
	return acquire(ctx, c, name, ttl, false)
}

func acquire(ctx context.Context, c *client.Client, name string, ttl time.Duration, waits bool) (*Lock, error) {
	if ttl < time.Second {
		return nil, fmt.Errorf("lock: a time to live of %v: it must be at least 1 s", ttl)
	}
	l := &Lock{client: c, name: name, holder: []byte(crand.Text()), ttl: ttl, renewed: make(chan struct{})}
	var last int64 // the last token that this process knows
	if text, err := c.Get(ctx, name+":token"); err == nil {
		last, _ = strconv.ParseInt(string(text), 10, 64) // a wrong number does no harm: the script returns the right one
	}
	w := &waiter{client: c, name: name}
	defer w.close()
	for {
		begin := time.Now()
		answer, err := c.Eval(ctx, take, []string{name, name + ":token"}, l.holder, ttl.Milliseconds(), last)
		token, _ := answer.(int64)
		// If the answer took longer than ttl, the lock may have expired: take it again.
		if token > 0 && time.Now().Before(renewal.End(begin, ttl)) {
			l.token = token
			l.ctx, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
			l.until = renewal.End(begin, ttl)
			go l.renew()
			return l, nil
		}
		if err != nil && !passes(err) {
			return nil, fmt.Errorf("lock: take %q: %w", name, err)
		}
		if err == nil && token <= 0 && -token != last {
			last = -token
			continue // the lock may be free
		}
		if err == nil && token <= 0 && !waits {
			return nil, ErrTaken
		}
		if ended := w.wait(ctx, err == nil && token <= 0); ended != nil {
			return nil, fmt.Errorf("lock: wait for %q: %w", name, errors.Join(ended, err))
		}
	}
}

// scriptStopped begins the answer to a script that took too much time or memory. The script of a
// lock needs little, so this answer means that the leader was busy with other things.
const scriptStopped = "ERR not applied: the script took "

// passes reports whether another try can help.
func passes(err error) bool {
	if errors.Is(err, client.ErrClosed) {
		return false
	}
	if refused, ok := errors.AsType[*client.ServerError](err); ok {
		return strings.HasPrefix(refused.Text, scriptStopped)
	}
	return errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, client.ErrNotApplied)
}

// renew keeps the lock until its context ends.
func (l *Lock) renew() {
	defer close(l.renewed)
	set := func(ctx context.Context) error {
		return l.client.Set(ctx, l.name, l.holder, client.IfEquals(l.holder), client.WithTTL(l.ttl))
	}
	var err error
	switch l.until, err = renewal.Keep(l.ctx, l.until, l.ttl, set, passes); {
	case err == nil:
	case !time.Now().Before(l.until):
		l.end(ErrLost)
	default:
		l.end(fmt.Errorf("%w: %w", ErrLost, err))
	}
}

// Token returns the fencing token. It is higher than the tokens of all earlier holders.
func (l *Lock) Token() int64 { return l.token }

// Context returns a context that ends when the lock is released or lost. Use it for everything that
// needs the lock. It has the values of Acquire's context, but does not end with that context.
func (l *Lock) Context() context.Context { return l.ctx }

// Release gives the lock up. ErrLost means that the lock was already lost, and that somebody else
// may have had it meanwhile. After any other error the lock may stay taken until its time to live
// is over.
func (l *Lock) Release() error {
	begin := time.Now()
	l.end(context.Canceled)
	<-l.renewed
	held := begin.Before(l.until) && !errors.Is(context.Cause(l.ctx), ErrLost)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), l.ttl) // after ttl the lock is free anyway
	defer cancel()
	err := l.client.DeleteIfEquals(ctx, l.name, l.holder)
	if errors.Is(err, client.ErrConditionFailed) {
		return ErrLost
	}
	if errors.Is(err, client.ErrOutcomeUnknown) { // a second delete does no harm, because no other holder has this text
		err = l.client.DeleteIfEquals(ctx, l.name, l.holder)
		switch failed := errors.Is(err, client.ErrConditionFailed); {
		case failed && held:
			return nil // the first request was applied
		case failed:
			return ErrLost // the lock may have expired before Release began
		}
	}
	if err != nil {
		return fmt.Errorf("lock: release %q: %w", l.name, err)
	}
	return nil
}

// Lead takes part in the election of a leader among all processes that call Lead with the same
// name. When this process is elected, Lead runs fn with the token of the lock. The context of fn
// ends when ctx ends or this process no longer leads. Lead returns what fn returns. But if fn fails
// after the leadership was lost, Lead takes part in the next election.
func Lead(
	ctx context.Context, c *client.Client, name string, ttl time.Duration, fn func(ctx context.Context, token int64) error,
) error {
	for {
		l, err := Acquire(ctx, c, name, ttl)
		if err != nil {
			return err
		}
		err = l.run(ctx, fn)
		if err == nil || ctx.Err() != nil || !errors.Is(context.Cause(l.ctx), ErrLost) {
			return err
		}
	}
}

// run runs fn and then gives the lock up.
func (l *Lock) run(ctx context.Context, fn func(context.Context, int64) error) error {
	defer func() { _ = l.Release() }() // no error is needed: l.ctx tells whether the lock was lost
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })
	defer stop()
	return fn(ctx, l.token)
}
