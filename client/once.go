package client

import (
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// If the answer to a write is lost, a second try could apply the write twice. Tickets prevent that.
// A ticket is a slot and a number. One request has a slot at a time, and its number only rises.
//
// Each try of a write goes inside ONCE, with a slot of its own and that slot's next number. The
// cluster keeps the reply under the slot. If the answer is lost, the client settles the number: it
// gets the reply, or learns that the try was not applied and never will be.

const (
	// maxSlots limits the slots of a Client. While all are in use, further writes have no receipt.
	maxSlots = 16_384
	// settleTime is how long the client asks for the outcome of a write, at most.
	settleTime = time.Minute
	// trustTime is how long after a write a missing receipt proves that it was not applied. The
	// cluster keeps a receipt for 15 minutes.
	trustTime = 10 * time.Minute
	// plainTime is how long writes go without receipts after the cluster has refused one.
	plainTime = 5 * time.Second
)

// slot is the place of one receipt. One request has it at a time.
type slot struct {
	name   string
	number uint64
}

func newSlotName() string { return confirmingPrefix + rand.Text()[len(confirmingPrefix):] }

// settlement returns the request that settles the slot's number.
func (s *slot) settlement() request {
	return request{name: "ONCE", args: []string{s.name, strconv.FormatUint(s.number, 10)}, kind: kind{quick: true}, plain: true}
}

// receipts has the slots of a Client.
type receipts struct {
	offered    atomic.Bool               // The server keeps receipts; a Redis does not.
	plainUntil atomic.Pointer[time.Time] // It is nil unless the cluster has refused a receipt.

	mu   sync.Mutex
	idle []*slot
	made int
}

// nodeCommands are not about data, so ONCE refuses them.
var nodeCommands = set("ACL CHANGES CLIENT CLUSTER COMMAND CONFIG DEBUG FUNCTION LATENCY MEMORY OBJECT ONCE PUBSUB RAFTCASK " +
	"SENTINEL SLOWLOG WAIT")

// stamp gives each write among requests a new number, before a try.
func (rs *receipts) stamp(requests []request) {
	usable := rs.usable()
	for i := range requests {
		r := &requests[i]
		if !usable || !r.wantsReceipt() {
			rs.release(requests[i : i+1])
			continue
		}
		if r.slot == nil {
			r.slot = rs.take()
		}
		if r.slot != nil {
			r.slot.number++
		}
	}
}

// wantsReceipt reports whether r is a write that needs a receipt, and can have one.
func (r *request) wantsReceipt() bool {
	if r.read || r.repeatable || r.plain {
		return false
	}
	return r.quick || !nodeCommands[r.name]
}

func (rs *receipts) usable() bool {
	if until := rs.plainUntil.Load(); until != nil {
		if time.Now().Before(*until) {
			return false
		}
		rs.plainUntil.CompareAndSwap(until, nil)
	}
	return rs.offered.Load()
}

// take returns the slot that was used last, so that the cluster keeps few receipts. It returns nil
// if there may be no more slots.
func (rs *receipts) take() (s *slot) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if last := len(rs.idle) - 1; last >= 0 {
		s, rs.idle = rs.idle[last], rs.idle[:last]
	} else if rs.made < maxSlots {
		rs.made++
		s = &slot{name: newSlotName()}
	}
	return s
}

// release takes the slots of requests back. Even a slot whose write is still on its way may be used
// again: the cluster refuses that write once it has seen a higher number.
func (rs *receipts) release(requests []request) {
	for i := range slices.Backward(requests) { // so that the next batch gets them in the same order
		if s := requests[i].slot; s != nil {
			requests[i].slot = nil
			rs.mu.Lock()
			rs.idle = append(rs.idle, s)
			rs.mu.Unlock()
		}
	}
}

// The answers to ONCE that say that the command inside it did not run, but may without ONCE.
const (
	noReceipt = "NORECEIPT "
	notOnData = "commands on data" // ends such an answer if only this command is concerned
)

// noteRefusal lets a write go again without a receipt, if the cluster has refused to keep one.
func (rs *receipts) noteRefusal(r *request, o *outcome) {
	if r.slot == nil || o.fate != refused {
		return
	}
	text := o.err.Error()
	if !strings.HasPrefix(text, noReceipt) {
		return
	}
	o.fate = notApplied
	r.plain = true
	if !strings.HasSuffix(text, notOnData) {
		rs.plainUntil.Store(new(time.Now().Add(plainTime)))
	}
}

// foundNothing is what a blocking command gets in place of nil if full disks cannot settle its
// number.
const foundNothing errorReply = "TRYAGAIN not applied: the disks are full; this copy has found nothing, and its number stays open"

// noteEmptyWaits takes foundNothing for nil. The client sends each number once, so no copy is left.
// Only waitOnce is concerned: in a pipeline, later commands may get the same refusal.
func noteEmptyWaits(requests []request, outcomes []outcome) {
	for i := range outcomes {
		if requests[i].waits && errors.Is(outcomes[i].err, foundNothing) {
			outcomes[i] = outcome{fate: answered}
		}
	}
}

// probeReceipts asks a node whether the cluster has ONCE. It is for users who may not use INFO.
func (c *conn) probeReceipts() (offered bool, err error) {
	if _, err := c.net.Write(appendCommand(nil, &request{name: "HELLO", slot: &slot{"probe", 1}})); err != nil {
		return false, err
	}
	reply, err := readReply(c.in, 0)
	text, _ := reply.(errorReply)
	return strings.HasPrefix(string(text), noReceipt), err
}

// settle finds out what has become of the writes whose outcome is unknown, if they have a slot.
// They were sent at the given time. If the operation ends first, settle returns the reason.
func (o *operation) settle(requests []request, outcomes []outcome, sent time.Time) error {
	// The last write comes first. The writes may still be on their way, and so only a prefix of
	// them can be applied.
	var open []int
	for i := range slices.Backward(requests) {
		if requests[i].slot != nil && outcomes[i].fate == unknown {
			open = append(open, i)
		}
	}
	if open == nil {
		return nil
	}
	o.settling = true
	defer func() { o.settling = false }()
	var e effort
	for begin := time.Now(); len(open) > 0 && time.Since(begin) < settleTime; {
		if err := o.again(e.attempts); err != nil {
			if o.mayHaveGrace() {
				o.beginGrace()
				continue
			}
			return err
		}
		e.attempts++
		queries := make([]request, len(open))
		answers := make([]outcome, len(open))
		for j, i := range open {
			queries[j] = requests[i].slot.settlement()
		}
		o.try(queries, answers, &e)
		// Only the wall clock counts the time for which this machine was suspended.
		age := max(time.Since(sent), time.Now().Round(0).Sub(sent))
		if age > trustTime {
			return nil
		}
		left := open[:0]
		for j, i := range open {
			final := outcomes[i].learn(&answers[j])
			o.held.note(&requests[i], &outcomes[i])
			if !final {
				left = append(left, i)
			}
		}
		open = left
	}
	return nil
}

var errSettled = errors.New("its answer was lost, and the cluster has confirmed that it was not applied")

// learn replaces an unknown outcome by what the answer to ONCE slot number says. It returns false
// if the request should be sent again.
func (o *outcome) learn(answer *outcome) (final bool) {
	if answer.fate != answered {
		return answer.fate == refused
	}
	if answer.reply == nil {
		*o = outcome{fate: notApplied, err: errSettled}
	} else if kept, ok := answer.reply.([]any); ok && len(kept) == 1 {
		if text, failed := kept[0].(errorReply); failed {
			*o = outcome{fate: refused, err: text}
		} else {
			*o = outcome{fate: answered, reply: kept[0]}
		}
	}
	return true
}
