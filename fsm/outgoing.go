package fsm

import (
	"io"
	"time"

	"github.com/raftcask/raftcask/bitcask"
)

const (
	// busyRate limits a snapshot while the cluster takes writes, in bytes a second. It fills a
	// network of one gigabit. At full speed, the copy would take the processors and the disks from
	// the writers.
	busyRate = 128 << 20
	// stepBytes is how much is read between two rests.
	stepBytes = 256 << 10
	// quietTime is how long the cluster counts as busy after a write.
	quietTime = time.Second
)

// outgoing is a snapshot that is being sent to a follower. Only one goroutine uses it.
type outgoing struct {
	stream     io.Reader
	store      *bitcask.Store
	checkpoint *bitcask.Checkpoint
	hold       *hold

	applied   uint64    // the store's index at the last rest
	busyUntil time.Time // quietTime after that index last changed
	due       time.Time // when busyRate allows the next step
	step      int       // bytes since the last rest
}

func (o *outgoing) Read(p []byte) (int, error) {
	if o.step >= stepBytes {
		o.rest()
	}
	n, err := o.stream.Read(p[:min(len(p), stepBytes)])
	o.step += n
	return n, err
}

// rest keeps the snapshot below busyRate while entries are applied. So a receiver that the majority
// needs is not held up, because no entry is committed without it. Nor is one for which the log will
// soon be too long: it would need another snapshot, and so on for ever.
func (o *outgoing) rest() {
	now := time.Now()
	applied, _ := o.store.Applied()
	if applied != o.applied {
		o.applied, o.busyUntil = applied, now.Add(quietTime)
	}
	share := time.Duration(o.step) * time.Second / busyRate
	o.step, o.due = 0, o.due.Add(share)
	if o.due.Before(now.Add(-share)) || now.After(o.busyUntil) || o.store.LogBytes(o.hold.index, applied) > o.hold.bytes/2 {
		o.due = now
	}
	time.Sleep(o.due.Sub(now))
}

func (o *outgoing) Close() error {
	o.hold.release()
	o.checkpoint.Release()
	return nil
}
