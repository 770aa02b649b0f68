package world

// Reads fail. If that passes, the node must keep its id, and report no damage. If it stays, the
// node must heal.

import (
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// badReads has the reads that a disk fails.
type badReads struct {
	flaky      atomic.Int32 // the number of faults that let outages begin
	outageEnds atomic.Int64 // ns since 1970; all reads fail until then
	file       atomic.Pointer[string]
	fileMet    atomic.Bool // a read of that file has failed
}

// forget ends the fault of a file that is removed or set aside. A new store has files of the same
// names as the old one.
func (b *badReads) forget(path string) {
	if file := b.file.Load(); file != nil && *file == path {
		b.file.Store(nil)
	}
}

func (p *process) onRead(op simdisk.Op) *simdisk.Fault {
	b, now := &p.drive.reads, time.Now()
	// Between two outages, each repeated read gets through.
	if b.flaky.Load() > 0 && now.Add(-2*vfs.ReadRetryTime).UnixNano() > b.outageEnds.Load() && rand.IntN(20) == 0 {
		b.outageEnds.Store(now.Add(1 + upTo(vfs.ReadRetryTime/2>>rand.IntN(8))).UnixNano())
		p.w.reach(readFailed)
	}
	if file := b.file.Load(); file != nil && *file == op.Name {
		b.fileMet.Store(true)
	} else if now.UnixNano() >= b.outageEnds.Load() {
		return nil
	}
	return &simdisk.Fault{Err: syscall.EIO, PartialBytes: rand.IntN(max(op.Len, 1))}
}

func failReadsNowAndThen(m *machine) func() {
	m.drive.reads.flaky.Add(1)
	return func() { m.drive.reads.flaky.Add(-1) }
}

// makeUnreadable returns when the node has got rid of the file, or has not read it for a while.
func makeUnreadable(m *machine) {
	b, id := &m.drive.reads, m.nodeID()
	path, _ := m.chooseBytes()
	if path == "" || filepath.Ext(path) == ".hint" { // a node does without its hints
		return
	}
	m.drive.damages.Add(1)
	m.w.note("", "%s cannot read %s", m.name, path)
	m.w.samples.began.Add(1)
	b.fileMet.Store(false)
	b.file.Store(&path)
	if rand.IntN(3) == 0 {
		m.down(false)()
	}
	for end := time.Now().Add(8 * time.Second); b.file.Load() != nil; time.Sleep(time.Second) {
		if b.fileMet.Swap(false) {
			end = time.Now().Add(8 * time.Second)
		} else if time.Now().After(end) {
			b.file.Store(nil)
		}
	}
	m.w.samples.began.Add(1)
	if time.Sleep(2 * time.Second); m.nodeID() != id {
		m.w.reach(unreadableHealed)
	}
}
