package lock

// This file gives up a lock, or a place in its line.
//
// The script hands the lock to the next waiter, which is a write that full disks refuse. The Client
// repeats such a write until its time is over. So if the script fails or takes long, plain
// deletions follow, which need neither room nor memory. Both ways remove only what has the claim's
// id or token, so they may run in any order, and more than once.

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
)

const (
	// scriptWait is how long leave waits for the script, before the deletions and again after them.
	// It exceeds the Client's pause between two tries, so the line is served after a failover too.
	scriptWait = 250 * time.Millisecond
	// withdrawWait is how long a failed Acquire waits until it has left the line.
	withdrawWait = 500 * time.Millisecond
)

// departure is the result of giving up a claim.
type departure struct {
	// released is true if a request has found the claim to be the holder.
	released bool
	// unknown is true if a request without an answer may have released the lock.
	unknown bool
	// err is not nil if the claim may still be the holder.
	err error
}

// withdraw leaves the line, and passes the lock on if the claim has just been handed it. The caller
// must not wait out an outage, so the requests may go on in the background: for one time to live,
// or until the Client is closed.
func (c *claim) withdraw(ctx context.Context) {
	if !c.stored && !c.inDoubt {
		return
	}
	left := make(chan departure, 1)
	_, done := c.client.LockWaiters().Enter()
	go func() {
		defer done()
		left <- c.leave(ctx)
	}()
	await(left, withdrawWait)
}

// leave gives up the lock and the place, even if ctx has ended.
func (c *claim) leave(ctx context.Context) departure {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.ttl) // by then both have expired
	defer cancel()
	scripted := make(chan departure, 1)
	go func() {
		d := depart(ctx, c.leaveByScript)
		if d.released {
			cancel() // on slow disks, the deletions would only delay the caller
		}
		scripted <- d
	}()
	first, ended := await(scripted, scriptWait)
	if ended && first.err == nil {
		return first
	}
	second := depart(ctx, c.leaveByDeleting)
	if !ended {
		timer := time.AfterFunc(scriptWait, cancel)
		defer timer.Stop()
		first = <-scripted
	}
	both := departure{released: first.released || second.released, unknown: first.unknown || second.unknown}
	if first.err != nil {
		both.err = second.err
	}
	return both
}

// depart sends a request, and repeats it once if its outcome is unknown.
func depart(ctx context.Context, request func(context.Context) (released bool, err error)) (d departure) {
	d.released, d.err = request(ctx)
	d.unknown = errors.Is(d.err, client.ErrOutcomeUnknown)
	if d.unknown && ctx.Err() == nil {
		d.released, d.err = request(ctx)
	}
	return d
}

func (c *claim) leaveByScript(ctx context.Context) (released bool, err error) {
	reply, err := c.eval(ctx, "leave", strconv.FormatBool(c.inDoubt))
	return wasHolder(reply), err
}

// leaveByDeleting deletes the place first, so that nobody hands the lock to the claim afterwards.
func (c *claim) leaveByDeleting(ctx context.Context) (released bool, err error) {
	if c.ticket > 0 || c.inDoubt {
		_, _ = c.client.Do(ctx, "DELEX", c.place(), "IFNE", placeLeft) // otherwise the place expires
	}
	err = c.client.DeleteIfEquals(ctx, c.name, []byte(c.id))
	if errors.Is(err, client.ErrConditionFailed) {
		return false, nil
	}
	if err == nil {
		c.dropCounter(ctx)
	}
	return err == nil, err
}

func await(result <-chan departure, timeout time.Duration) (d departure, ended bool) {
	select {
	case d = <-result:
		return d, true
	case <-time.After(timeout):
		return d, false
	}
}
