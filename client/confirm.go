package client

// Only the cluster can save a popped job if the program dies, or if it stops asking in an outage. So
// the cluster returns the job to its key unless the client confirms it. The client does that by
// settling the next number of the pop's slot, which any node accepts. It follows two rules:
//
//   - A pop returns once its confirmation is written, because the program may exit without Close.
//     The answer is awaited in the background.
//   - A slot whose job may have reached no caller is never used again.

import (
	"context"
	"strings"
	"sync"
	"time"
)

const (
	// redeliverCapability is also the answer of a node that accepts the capability.
	redeliverCapability = "REDELIVER"
	// sortedCapability extends it from lists to sorted sets.
	sortedCapability = "REDELIVER-SORTED"
	// confirmingPrefix begins the slots whose jobs the client confirms. A ONCE that the program sends
	// with Do has another slot.
	confirmingPrefix = "ack:"
	// confirmWriteTime is how long a pop waits at most until its confirmation is written.
	confirmWriteTime = 250 * time.Millisecond
)

var deliveredPops = set("BLMPOP BLPOP BRPOP LMPOP LPOP RPOP BZMPOP BZPOPMAX BZPOPMIN ZMPOP ZPOPMAX ZPOPMIN")

// noteDeliveries marks the requests whose jobs may need a confirmation after a try on c.
func (c *conn) noteDeliveries(requests []request) {
	for i := range requests {
		r := &requests[i]
		r.delivered = c.redelivers && deliveredPops[r.name]
	}
}

// confirmJobs is called with the final outcomes of a pop, before its slots are released.
func (o *operation) confirmJobs(requests []request, outcomes []outcome) {
	var taken []request
	for i := range requests {
		r := &requests[i]
		switch {
		case !r.mayNeedConfirmation():
		case outcomes[i].mayHideJob():
			r.slot.name = newSlotName()
		case outcomes[i].hasJob():
			taken = append(taken, request{slot: r.slot})
			r.slot = nil
		}
	}
	if taken == nil {
		return
	}
	c := o.core
	written := make(chan struct{})
	c.pops.running.Go(func() { // the pop is still in the group, so Close waits for this too
		noteWritten := sync.OnceFunc(func() { close(written) })
		defer noteWritten()
		c.confirm(taken, noteWritten)
	})
	select {
	case <-written:
	case <-time.After(confirmWriteTime):
	}
}

func (r *request) mayNeedConfirmation() bool { return r.delivered && r.slot != nil }

// hasJob reports whether the outcome of a pop has a job.
func (o outcome) hasJob() bool {
	elements, isArray := o.reply.([]any)
	return o.fate == answered && o.reply != nil && (!isArray || len(elements) > 0)
}

// mayHideJob reports whether a pop may have taken a job that is not in this outcome.
func (o outcome) mayHideJob() bool {
	replyTooLong := o.fate == refused && strings.HasPrefix(o.err.Error(), "ERR executed")
	return o.fate == unknown || replyTooLong
}

// confirm settles the next number of each slot, and releases the slots. If it fails, the jobs return.
func (c *core) confirm(taken []request, written func()) {
	defer c.receipts.release(taken)
	confirmations := make([]request, len(taken))
	for i := range taken {
		taken[i].slot.number++
		confirmations[i] = taken[i].slot.settlement()
		confirmations[i].repeatable = true
		confirmations[i].confirms = true
	}
	ctx, cancel := context.WithTimeout(c.ctx, trustTime)
	defer cancel()
	o := c.operate(ctx)
	defer o.end()
	o.written = written
	o.run(confirmations, make([]outcome, len(confirmations)))
}
