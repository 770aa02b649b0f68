package propose

// Each entry costs a sync on every voter, and nothing can overtake it once it is proposed. So the
// proposer does not begin an entry for each write. It waits until three things are true:
//
//  1. It may evaluate. This node leads, no entry of an earlier epoch is in flight, the previous
//     entry is stored, and neither Pause nor the last entry of a long command stops it.
//  2. There is room for another entry in flight (entry_flight.go, entry_overlap.go), or renewals
//     may pass without room (entry_renewals.go).
//  3. A request is due. New ones may wait for more clients (entry_fill.go), and large ones for
//     small ones (entry_pace.go).
//
// The proposer sleeps on Proposer.wake, and checks all three each time that it wakes. While
// requests wait, the method expire also wakes it at each tick.

// await waits until it can set b.entry or b.long. It returns false if the proposer is closed.
func (p *Proposer) await(b *builder) bool {
	for {
		p.mu.Lock()
		p.purgeAppliedLocked(b)
		if p.closed {
			p.mu.Unlock()
			return false
		}
		p.followEpochLocked(b)
		if l := p.long.finishing; l != nil {
			admitted := p.admitLongLocked(l)
			if admitted {
				b.long = l
				p.mu.Unlock()
				return true
			}
		}
		leads := p.epoch == b.epoch && p.term != 0
		mayBuild := leads && !p.paused && !p.storing && !p.stillLocked()
		hasRoom := mayBuild && p.roomLocked(b)
		passes := mayBuild && !hasRoom && p.renewalsPassLocked(b)
		ready := hasRoom || passes
		// Set idle before looking at the queue. A caller whose request comes too late for that look
		// then sees idle, and wakes this goroutine.
		p.idle.Store(ready)
		if ready && p.hasWork(b) {
			p.beginEntryLocked(b, passes)
			p.mu.Unlock()
			return true
		}
		p.mu.Unlock()
		if !ready {
			asked := p.pruning.Swap(false)
			if asked {
				p.prune(b)
			}
		}
		<-p.wake
	}
}

// purgeAppliedLocked removes from the overlay the effects that the engine now shows.
func (p *Proposer) purgeAppliedLocked(b *builder) {
	for _, e := range p.applied {
		b.overlay.purge(e)
		b.pace.applied(e)
		if l := p.long.running.Load(); l != nil {
			l.notePurged(e)
		}
	}
	clear(p.applied)
	p.applied = p.applied[:0]
}

// followEpochLocked starts an empty overlay after SetTerm, as soon as nothing is in flight. Only
// then does the engine have all effects. It is not enough that the leader's first entry is applied:
// raft may store an entry of the old epoch after it.
func (p *Proposer) followEpochLocked(b *builder) {
	if p.epoch == b.epoch || len(p.inFlight) > 0 {
		return
	}
	b.overlay = p.newOverlay()
	b.memory = memoryAccount{}
	b.epoch = p.epoch
	p.applied = nil
}

// newOverlay may be called only while nothing is in flight.
func (p *Proposer) newOverlay() *overlay {
	index, _ := p.store.Applied()
	return newOverlay(index)
}

// roomLocked reports whether another entry may be proposed. While one is in flight, the next one
// must be full. A smaller entry waits and takes more operations, because three nodes sync once for
// each entry. That does not hold for nodes that are far apart.
func (p *Proposer) roomLocked(b *builder) bool {
	entries := p.ordinaryEntriesLocked()
	switch {
	case len(p.inFlight) >= maxOverlapping:
		return false
	case entries == 0:
		return true
	}
	waiting := p.queue.bytes.Load()
	if !b.pace.due(&b.waiting) {
		waiting -= b.waiting.largeBytes
	}
	full := waiting >= int64(p.entryRoom())
	open := p.flightBytesLocked() < p.window.Bytes()
	if full && entries < p.opts.InFlight {
		return open || p.window.Wide()
	}
	return open && p.overlapsLocked(full)
}

// hasWork reports whether a request waits that neither the filler nor the pace holds back.
func (p *Proposer) hasWork(b *builder) bool {
	if b.waiting.hasSmall() {
		return true
	}
	gathered := !p.queue.empty() && p.fill.done()
	return gathered || b.pace.due(&b.waiting)
}

// beginEntryLocked sets b.entry. The entry counts as in flight from now on.
func (p *Proposer) beginEntryLocked(b *builder, isPass bool) {
	p.idle.Store(false)
	p.fill.end()
	b.seq++
	b.entry = &entry{term: p.term, epoch: p.epoch, seq: b.seq}
	if isPass {
		p.beginPassLocked(b)
	}
	p.inFlight = append(p.inFlight, b.entry)
}

// NoteStored is called when raft has stored entries, so that the next one can be built.
func (p *Proposer) NoteStored() {
	p.mu.Lock()
	waiting := p.storing
	p.storing = false
	p.mu.Unlock()
	if waiting {
		p.wake.Notify()
	}
}
