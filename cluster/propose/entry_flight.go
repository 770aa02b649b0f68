package propose

import (
	"time"

	"github.com/raftcask/raftcask/internal/sys/flow"
)

// What is proposed can no longer be overtaken. So only as many bytes are in flight as a majority
// stores in a short time (flow.Window). All else waits in the queue (queue_order.go).

// mostFlightBytes limits the window. So much must fit into the reserve of a follower whose disk
// turns out to be full.
const mostFlightBytes = 8 << 20

// commonDiskRate is what a volume in a cloud writes in a second; see sharesSync.
const commonDiskRate = 128 << 20

// Backlog estimates how long a large write that arrives now waits in the queue. It is 0 unless
// more waits than fits into the window.
func (p *Proposer) Backlog() time.Duration { return p.window.TimeFor(p.queue.bytes.Load()) }

// entryRoom is the size at which an entry takes no further request. Two entries fit into the
// window, so that one travels while the other is stored.
func (p *Proposer) entryRoom() int { return min(p.opts.EntryBytes, p.window.Bytes()/2) }

// takes reports whether the window leaves an entry the room for a request. It never splits one,
// because a run of commands ends when it has taken long. An urgent request needs no room.
func (p *Proposer) takes(e *entry, r *request) bool {
	room := p.entryRoom()
	return room == p.opts.EntryBytes || e.ops == 0 || r.urgent() || int64(e.bytes())+r.bytes <= int64(room)
}

// sharesSync reports whether a full entry may follow more than Options.InFlight others, which have
// so many bytes. Slow syncs would otherwise limit the rate, however much the disks can write. But
// more than a common disk writes during one commit would only delay the small writes. Where commits
// are so slow that they need slack, the room is kept for renewals (renewalJoinsLocked).
func (p *Proposer) sharesSync(flying int) bool {
	duringCommit := int(time.Duration(p.usual.Load()).Seconds() * commonDiskRate)
	return flying < min(duringCommit, p.window.Bytes()/2) && p.slack() == 0
}

func (p *Proposer) flightBytesLocked() (bytes int) {
	for _, e := range p.inFlight {
		bytes += e.sentBytes
	}
	return bytes
}

// noteFlight measures an entry that was applied.
func (p *Proposer) noteFlight(f *proposal) {
	took := time.Since(f.sent)
	if f.aheadBytes < flow.LeastBytes && f.sent.Sub(p.usualAt) < usualInterval {
		return // it would only repeat the usual time, which costs a lock in Options.UsualCommit
	}
	p.usualAt = f.sent
	alone := f.aheadBytes == f.entry.sentBytes
	usual := p.usualCommit()
	p.usual.Store(int64(usual))
	p.window.Note(flow.Flight{Bytes: f.aheadBytes, Alone: alone, Took: took, Usual: usual})
}

// usualInterval is the time between two measurements of small entries.
const usualInterval = 100 * time.Millisecond
