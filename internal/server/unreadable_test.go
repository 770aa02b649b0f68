package server

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// badReads lets the reads of some files fail. A healed node has new files of the same names, so the
// fault ends when the old ones are set aside.
type badReads struct {
	suffix string
	until  atomic.Int64 // ns since 1970
	failed atomic.Int64 // each read gets another number of bytes before it fails
}

func (b *badReads) failFor(length time.Duration) { b.until.Store(time.Now().Add(length).UnixNano()) }

func (b *badReads) hook(op simdisk.Op) *simdisk.Fault {
	if op.Kind == simdisk.OpRename && strings.Contains(op.To, "set-aside") {
		b.until.Store(0)
	}
	if op.Kind == simdisk.OpRead && strings.HasSuffix(op.Name, b.suffix) && time.Now().UnixNano() < b.until.Load() {
		return &simdisk.Fault{Err: syscall.EIO, PartialBytes: int(b.failed.Add(1)) % 31}
	}
	return nil
}

// restartWithBadReads restarts all nodes. The reads of their first segments fail for some time.
func (r *rack) restartWithBadReads(length time.Duration) map[*rackMachine]*badReads {
	r.kill(r.machines...)
	disks := map[*rackMachine]*badReads{}
	for _, m := range r.machines {
		disks[m] = &badReads{suffix: "00000001.seg"}
		disks[m].failFor(length)
		m.hook = disks[m].hook
	}
	r.start(r.machines...)
	return disks
}

func TestReadErrorReachesNoClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		bad, asked int // by role
		line, want string
	}{
		{0, 0, "GET precious", "a-precious-value"},
		{0, 1, "APPEND precious !", ":17"},
		{1, 1, "MGET first precious", "a-precious-value"},
	} {
		for _, length := range []time.Duration{time.Second / 2, time.Hour} {
			t.Run(fmt.Sprint(c.bad, c.asked, c.line, length), func(t *testing.T) {
				withRack(t, 3, nil, func(r *rack) {
					r.fill()
					disks := r.restartWithBadReads(0)
					r.awaitWhole()
					roles := r.roles()
					roles[c.asked].do("GET first") // a follower leaves its first read to the leader
					id := roles[c.bad].node().ID()
					disks[roles[c.bad]].failFor(length)
					if got := roles[c.asked].do(c.line); got != c.want {
						r.t.Errorf("the client gets %q", got)
					}
					time.Sleep(15 * time.Second)
					r.awaitWhole()
					if healed := roles[c.bad].node().ID() != id; healed != (length == time.Hour) {
						r.t.Errorf("the node has healed: %t", healed)
					}
				})
			})
		}
	}
}

func TestOnlyALastingReadErrorAtTheStartIsHealed(t *testing.T) {
	t.Parallel()
	for _, file := range []string{".seg", "MANIFEST", "raft.db"} {
		for _, length := range []time.Duration{time.Second / 2, time.Hour} {
			t.Run(fmt.Sprint(file, length), func(t *testing.T) {
				withRack(t, 3, nil, func(r *rack) {
					m, disk := r.roles()[1], &badReads{suffix: file}
					id := m.node().ID()
					r.kill(m)
					m.hook = disk.hook
					disk.failFor(length)
					r.start(m)
					r.awaitWhole()
					if healed := m.node().ID() != id; healed != (length == time.Hour) {
						r.t.Errorf("the node has healed: %t", healed)
					}
					r.mustHave("first", "1")
				})
			})
		}
	}
}

func TestClusterOutlivesAnOutageOfSharedStorage(t *testing.T) {
	t.Parallel()
	for _, atStart := range []time.Duration{0, 20 * time.Second} {
		t.Run(fmt.Sprint(atStart), func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				r.fill()
				disks := r.restartWithBadReads(atStart)
				if atStart == 0 {
					r.awaitWhole()
					for _, m := range r.machines {
						disks[m].failFor(20 * time.Second)
					}
					for _, m := range r.machines {
						m.do("RAFTCASK READ ANY GET precious")
					}
					r.awaitDisk(r.machines[0], r.machines[1], "cannot be read")
				}
				r.awaitWhole()
				r.mustHave("precious", "a-precious-value")
			})
		})
	}
}
