package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestEveryCopyIsExactWhateverGoesOnBeside uses a store as a node does: several goroutines work at
// the same time. One appends and truncates, like raft. One commits, like the state machine. One
// saves checkpoints and forgets the log before them. Others merge, send snapshots, make backups,
// and open the files from outside. Every copy must hold exactly what was committed up to its index.
func TestEveryCopyIsExactWhateverGoesOnBeside(t *testing.T) {
	n := &busyNode{fs: simdisk.NewMem(), committed: logModel{entries: map[uint64]Entry{}}, pending: map[uint64]Entry{}, term: 1}
	o := replicatedOptions(n.fs)
	o.SegmentBytes, o.noCommitNotes, o.Merge = 4096, false, MergePolicy{BytesPerSecond: 1 << 40}
	n.s = mustOpen(t, o)
	end := time.Now().Add(time.Second)
	if soaking() {
		end = end.Add(time.Minute)
	}
	rng := seeded(t)
	var all sync.WaitGroup
	for name, step := range map[string]func(rng *rand.Rand) error{
		"log": n.log, "commit": n.commit, "checkpoint": n.checkpoint, "snapshot": n.snapshot, "backup": n.backup, "view": n.view,
		"merge": func(*rand.Rand) error { return n.s.Merge(context.Background()) },
	} {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		all.Go(func() {
			for time.Now().Before(end) {
				if err := step(own); err != nil {
					t.Errorf("%s: %v", name, err)
					return
				}
			}
		})
	}
	all.Wait()
	for range 2 {
		must(t, n.s.Commit(n.commitTo.Load()))
		must(t, n.exact(n.s, n.commitTo.Load()))
		must(t, n.s.Close())
		n.s = mustOpen(t, o)
	}
}

// busyNode is a store in use by all the goroutines of a node.
type busyNode struct {
	fs       *simdisk.Mem
	s        *Store
	commitTo atomic.Uint64

	mu        sync.Mutex
	committed logModel

	// Only busyNode.log uses these.
	pending    map[uint64]Entry
	last, term uint64
}

// exact checks that a store holds exactly what was committed up to the given index.
func (n *busyNode) exact(s *Store, index uint64) error {
	got := map[string]string{}
	if err := s.Scan(nil, func(k, v []byte) error { got[string(k)] = string(v); return nil }); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if want := n.committed.contents(index); !maps.Equal(got, want) {
		return fmt.Errorf("at entry %d it holds\n%v\nshould hold\n%v", index, got, want)
	}
	return nil
}

func (n *busyNode) log(rng *rand.Rand) error {
	committed := n.commitTo.Load()
	if rng.IntN(20) == 0 && n.last > committed {
		n.last = committed + rng.Uint64N(n.last-committed)
		n.term++
		if err := n.s.TruncateAfter(n.last); err != nil {
			return err
		}
	}
	var batch []Entry
	for range 1 + rng.IntN(4) {
		n.last++
		value := fmt.Sprint(n.last, "-", n.term, strings.Repeat("v", rng.IntN(100)))
		if rng.IntN(5) == 0 {
			value = "" // a delete
		}
		n.pending[n.last] = dataEntry(n.last, n.term, n.term, fmt.Sprint("k", rng.IntN(40)), value)
		batch = append(batch, n.pending[n.last])
	}
	if err := n.s.Append(batch); err != nil || rng.IntN(3) > 0 {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	to := committed + 1 + rng.Uint64N(n.last-committed)
	for i := committed + 1; i <= to; i++ {
		n.committed.entries[i] = n.pending[i]
	}
	n.commitTo.Store(to)
	return nil
}

func (n *busyNode) commit(*rand.Rand) error { return n.s.Commit(n.commitTo.Load()) }

func (n *busyNode) checkpoint(rng *rand.Rand) error {
	c, err := n.s.Checkpoint()
	if err != nil {
		return err
	}
	defer c.Release()
	if err := c.Save("saved", nil); err != nil {
		return err
	}
	n.s.ForgetBefore(c.Index() + 1 - min(c.Index(), rng.Uint64N(20)))
	return nil
}

func (n *busyNode) snapshot(*rand.Rand) error {
	c, err := n.s.OpenCheckpoint("saved")
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	to, err := Open("db", replicatedOptions(simdisk.NewMem()))
	if err != nil {
		return err
	}
	in, err := copyOf(c, to)
	if err != nil {
		return err
	}
	return errors.Join(to.Adopt(in, CheckpointInfo{Name: "copy"}), n.exact(to, c.Index()), to.Close())
}

func (n *busyNode) backup(*rand.Rand) error {
	r, err := n.s.Backup(context.Background(), "backup")
	if err != nil {
		return err
	}
	return n.look("backup", r.Index)
}

func (n *busyNode) view(*rand.Rand) error { return n.look("db", 0) }

// look opens a directory as another process would, and checks its contents. They must end at the
// entry with the given index. If index is 0, they may end at any entry.
func (n *busyNode) look(dir string, index uint64) error {
	v, err := OpenReadOnly(dir, replicatedOptions(n.fs))
	if err != nil {
		return err
	}
	at, _ := v.Applied()
	if index != 0 && at != index {
		err = fmt.Errorf("%s is at entry %d, not %d", dir, at, index)
	}
	return errors.Join(err, n.exact(v, at), v.Close())
}
