package propose

import (
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// An operation must see the effects of all operations before it, but waiting until those are
// applied would cost a commit for each. So one goroutine evaluates them all, on an overlay that has
// the effects in flight. It keeps these invariants:
//
//   - raft gets the entries in the order in which they were evaluated.
//   - The operations of a request run in their order, although they may span several entries.
//   - The time that operations see never goes back, and is read after their request has arrived.
//
// build takes requests until the entry is full or none is due, and submit passes the entry on.

// builder holds the state that only run uses.
type builder struct {
	overlay *overlay
	// memory belongs to the same epoch as the overlay.
	memory memoryAccount
	batch  engine.Batch
	// waiting has the requests that were taken from the queue, and are not completely evaluated.
	waiting waiting
	order   order
	pace    pace
	// await sets either entry, which is to be built, or long, whose last entry is to be proposed.
	entry *entry
	long  *long
	// seq is the number of the last entry that was begun.
	seq uint64
	// epoch is the Proposer.epoch to which the overlay belongs.
	epoch uint64
	// now is the latest time that an operation has seen, in Unix milliseconds.
	now int64
	// nextPass is the earliest time for the next pass (entry_renewals.go).
	nextPass time.Time
}

// run evaluates operations and proposes entries until the proposer is closed.
func (p *Proposer) run() {
	defer close(p.proposed)
	b := &builder{
		overlay: p.newOverlay(),
		order:   order{entryBytes: int64(p.opts.EntryBytes)},
		pace:    pace{timeout: p.opts.Timeout, entryBytes: p.opts.EntryBytes, wake: p.wake},
	}
	for p.await(b) {
		if b.long != nil {
			p.submitLong(b)
			continue
		}
		p.build(b)
		if b.entry.largeSince.IsZero() {
			b.pace.small(b.entry.ops)
		}
		p.submit(b)
	}
	p.prune(b)
}

// build evaluates what is waiting, until the entry is full. If only large writes wait, and none is
// due yet, build evaluates nothing.
func (p *Proposer) build(b *builder) {
	p.sort(b, p.queue.take())
	largeDue := b.pace.due(&b.waiting)
	if b.entry.onlySmall {
		arrangeForPass(&b.waiting)
	} else if b.waiting.bytes > int64(p.entryRoom()) {
		b.order.arrange(&b.waiting, largeDue)
	}
	tx := p.entryTx(b)
	p.progress.advance()
	p.progress.evaluating.Store(true)
	defer p.progress.evaluating.Store(false)
	p.tick(b, tx)
	p.limitMemory(tx, &b.memory)
	tx.loadEvents()
	if b.waiting.hasSmall() {
		b.pace.smallAt = time.Now()
	}
	for {
		if b.waiting.head == nil {
			p.sort(b, p.queue.take())
			if b.waiting.head == nil {
				return
			}
			// Read the time again. Before it sent the request, the client may have seen a key expire.
			p.tick(b, tx)
		}
		r := b.waiting.head
		if r.large && !largeDue {
			return
		}
		if b.entry.onlySmall && !joinsPass(b.entry, r) {
			return
		}
		ops := b.entry.ops
		complete := false
		if p.takes(b.entry, r) {
			complete = p.evaluate(r, tx)
		}
		if !complete {
			// A request that found no room begins the next entry. But after a large write the order
			// decides anew, so that a small write waits for one large write at most.
			r.missed = b.entry.ops == ops && b.entry.largeSince.IsZero()
			return
		}
		b.order.serve(&b.waiting)
		b.waiting.drop()
		p.queue.left(r)
	}
}

// entryTx returns the transaction in which the operations of b.entry are evaluated.
func (p *Proposer) entryTx(b *builder) *Tx {
	b.entry.closeAt = time.Now().Add(entryTime)
	return &Tx{
		store:    p.store,
		overlay:  b.overlay,
		entry:    b.entry,
		maxValue: p.opts.MaxValueBytes,
		gate:     p.gate(),
		disks:    diskSpace{fullness: p.store.Fullness()},
		long:     longRole{other: p.long.running.Load(), queued: &p.long.queued},
		progress: &p.progress,
		counters: p.opts.Counters,
		compute:  p.opts.Compute,
		logEntry: p.opts.Entry,
	}
}

// tick sets the time for what is evaluated next.
func (p *Proposer) tick(b *builder, tx *Tx) {
	// Read the doubt before the time, because a correction of the clock sets the doubt to 0.
	doubt := p.opts.Doubt().Milliseconds()
	b.now = max(b.now, p.store.Now())
	tx.now = b.now
	tx.latest = b.now + doubt
}

// evaluate runs operations of a request, and reports whether none is left to run.
func (p *Proposer) evaluate(r *request, tx *Tx) (complete bool) {
	p.queue.evaluating.Store(r)
	defer p.queue.evaluating.Store(nil)
	inTime := p.noteDeadline(r, tx.entry)
	if !inTime {
		return true
	}
	if r.large && tx.entry.ops == 0 {
		tx.entry.largeSince = time.Now()
	}
	return r.evaluate(tx, p.opts.EntryBytes)
}

// sort adds the requests of a linked list, which begins with r, to b.waiting. It leaves out
// requests that have ended.
func (p *Proposer) sort(b *builder, r *request) {
	for r != nil {
		next := r.queued
		switch {
		case r.ended():
			p.queue.left(r)
		case r.renews:
			b.waiting.push(r)
		default:
			b.order.place(r)
			b.waiting.add(r)
		}
		r = next
	}
}

// prune drops requests that have ended, so that they don't count as waiting.
func (p *Proposer) prune(b *builder) {
	first := b.waiting.head
	b.waiting = waiting{}
	p.sort(b, first)
	p.sort(b, p.queue.take())
}

// submit gives the entry to raft, even if it has no effects. Its replies may depend on effects in
// flight, and must wait until those are applied.
func (p *Proposer) submit(b *builder) {
	e := b.entry
	b.entry = nil
	if len(e.spans) == 0 {
		p.mu.Lock()
		p.answeredLocked(e)
		p.mu.Unlock()
		return
	}
	if e.refused == e.ops {
		p.proposed <- &proposal{entry: e}
		return
	}
	e.noteWriters()
	logged := b.now
	if l := p.long.running.Load(); l != nil && l.failed() == nil {
		// Walks hide the keys that had expired at the time in the log. The long command may yet
		// give such a key more time.
		logged = min(logged, l.now)
	}
	p.send(e, mustEncode(&b.batch, e, e.term, logged))
}

// send gives an entry that is in flight to raft, unless it only reads (entry_reads.go).
func (p *Proposer) send(e *entry, data []byte) {
	if e.onlyReads() {
		p.sendReads(e)
		return
	}
	p.opts.Counters.Entries.Add(1)
	p.opts.Counters.Operations.Add(uint64(e.ops))
	p.opts.Counters.EntryBytes.Add(uint64(len(data) + len(e.notes)))
	p.mu.Lock()
	p.storing = true
	e.data = &data[0]
	p.departLocked(e, len(data)+len(e.notes))
	ahead := p.flightBytesLocked()
	alone := p.aloneLocked()
	p.mu.Unlock()
	f := &proposal{entry: e, data: data, aheadBytes: ahead, alone: alone, sent: time.Now()}
	f.future = p.apply(data, e.notes)
	p.proposed <- f
}
