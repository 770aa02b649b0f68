package lock

// This file takes a lock, and waits for it in the line.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/internal/handover"
	"github.com/raftcask/raftcask/client/internal/renewal"
)

// longestWait is the most time between two attempts. It bounds the delay when a lock becomes free
// and nobody notifies the line, as when an operator deletes the key.
const longestWait = 5 * time.Second

// claim is one call of Acquire, from its first attempt until it gives up the lock or its place.
type claim struct {
	Options
	client *client.Client
	name   string
	id     string // nobody else has it; see newID
	ttl    time.Duration

	// attempts numbers the attempts. A handed lock counts only if it names the latest one, because
	// the lock's end follows from the time at which that attempt was sent.
	attempts int64
	// sent is when the latest attempt began. The life of the lock or the place counts from then.
	sent time.Time
	// ticket is the claim's position in the line. It is 0 until the claim has joined.
	ticket int64
	// token is the fencing token. It is 0 until the claim holds the lock.
	token int64
	// stored is true once the cluster has given the claim a place or the lock.
	stored bool
	// inDoubt is true once an attempt has had an unknown outcome. That attempt may yet arrive.
	inDoubt bool
}

// manner says how an attempt treats the line.
type manner string

const (
	mannerWait  manner = "wait"  // join the line if the lock is taken
	mannerTry   manner = "try"   // respect the line, but do not join it
	mannerPlain manner = "plain" // use neither the line nor RANGE
)

// acquire returns the token, and the time at which the holder must give up unless it renews.
func (c *claim) acquire(ctx context.Context, m manner) (token int64, until time.Time, _ error) {
	w := newWatcher(c)
	defer w.stop()
	waited := false
	for {
		a, err := c.attempt(ctx, m)
		until = renewal.End(c.sent, c.ttl)
		switch {
		case waited && isOutOfMemory(err): // a standby must still be there when memory is free again
			w.wait(ctx, w.nextPause())
		case err != nil && !passes(err), !waited && handover.IsMistake(err):
			return 0, until, fmt.Errorf("lock: take %q: %w", c.name, err)
		case err != nil:
			w.wait(ctx, w.nextPause())
		case a.holds:
			// If the answer took longer than ttl, the lock may have expired: take it again.
			if a.token > 0 && time.Now().Before(until) {
				return a.token, until, nil
			}
		case m == mannerTry:
			return 0, until, ErrTaken
		default:
			waited = true
			w.follow(ctx, a)
			token = w.wait(ctx, min(a.pause, time.Until(c.sent.Add(c.ttl/3)), longestWait))
			// A handed lock ends when the place would have ended. With less than half of that time
			// left, the first renewal might not survive a failover.
			life := min(c.ttl, longestPlace)
			until = renewal.End(c.sent, life)
			rises := token > max(a.revision, 0) // a holder of 0.11 may hand over a lower one
			if rises && time.Until(until) > life/2 {
				return token, until, nil
			}
		}
		if ctx.Err() != nil {
			return 0, until, fmt.Errorf("lock: wait for %q: %w", c.name, errors.Join(ctx.Err(), err))
		}
	}
}

// attempt asks for the lock once. The cluster may refuse the line: at full memory, or to a user
// who lacks one of its commands. The lock then works without the line.
func (c *claim) attempt(ctx context.Context, m manner) (answer, error) {
	a, err := c.send(ctx, m)
	if _, refused := errors.AsType[*client.ServerError](err); refused && !passes(err) {
		return c.send(ctx, mannerPlain)
	}
	return a, err
}

func (c *claim) send(ctx context.Context, m manner) (answer, error) {
	if c.ticket > 0 {
		ctx = handover.Await(ctx)
	}
	c.attempts++
	c.sent = time.Now()
	reply, err := c.eval(ctx, "attempt", string(m), c.attempts, c.ticket)
	if err != nil {
		c.inDoubt = c.inDoubt || errors.Is(err, client.ErrOutcomeUnknown)
		return answer{}, err
	}
	a, err := parseAnswer(reply)
	if err != nil {
		return answer{}, err
	}
	if a.inLine() {
		c.ticket = a.ticket
	}
	c.stored = c.stored || a.holds || a.inLine()
	return a, nil
}

func (c *claim) eval(ctx context.Context, function string, args ...any) (any, error) {
	args = append([]any{function, c.id, c.ttl.Milliseconds()}, args...)
	return c.client.Eval(ctx, script, []string{c.name, c.name + tokenSuffix}, args...)
}

// place returns the key of the claim's place in the line.
func (c *claim) place() string { return c.name + placeInfix + c.id }

func isOutOfMemory(err error) bool {
	refused, ok := errors.AsType[*client.ServerError](err)
	return ok && refused.Code() == "OOM"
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
