package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// disk is a real one whose syncs a test can break.
type disk struct {
	failsLog, failsVotes, hangs atomic.Bool
	answers                     chan struct{} // closed when the hang ends
}

func (d *disk) install(o *settings.Options) {
	o.Host.FS = simdisk.NewFaulty(vfs.OS(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpSync && d.hangs.Load() {
			<-d.answers
		}
		if op.Kind == simdisk.OpSync && d.failsLog.Load() {
			return &simdisk.Fault{Err: syscall.EIO}
		}
		return nil
	})
	o.Host.OpenVotes = func(path string) (host.Votes, error) {
		file, err := raftboltdb.NewBoltStore(path)
		return votes{file, d}, err
	}
}

type votes struct {
	host.Votes
	disk *disk
}

func (v votes) Set(key, value []byte) error {
	if v.disk.failsVotes.Load() {
		return syscall.EIO
	}
	return v.Votes.Set(key, value)
}

// onDisks starts three copies, each on a disk of its own.
func onDisks(t *testing.T, stopTimeout string) (all []Config, nodes []*Node, disks []*disk) {
	all = copies(t)
	for i := range all {
		disks = append(disks, &disk{answers: make(chan struct{})})
		all[i].adjust, all[i].Settings["stop-timeout"] = disks[i].install, stopTimeout
	}
	nodes = found(t, all)
	wantCount(t, nodes[0], 1)
	return all, nodes, disks
}

func leaderOf(t *testing.T, nodes []*Node) (leader int) {
	rig.Eventually(t, func() error {
		for leader = range nodes {
			if info, _ := nodes[leader].Client().Do(t.Context(), "INFO", "raft"); strings.Contains(fmt.Sprint(info), "raft_role:leader") {
				return nil
			}
		}
		return errors.New("nobody leads")
	})
	return leader
}

func wantCause(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q in it", err, text)
	}
}

func TestFailedSyncStopsThatNodeAndReachesItsProgram(t *testing.T) {
	t.Parallel()
	all, nodes, disks := onDisks(t, "1m")
	i := leaderOf(t, nodes)
	disks[i].failsLog.Store(true)
	wantCount(t, nodes[(i+1)%3], 2)
	_, _ = nodes[i].Client().Do(testContext(t), "SET", "other", "write") // in case it has missed the first
	wantCause(t, nodes[i].Wait(testContext(t)), "input/output error")
	wantCause(t, nodes[i].Ready(t.Context()), "input/output error")
	wantCause(t, nodes[i].Close(), "input/output error")
	if _, err := nodes[i].Client().Get(t.Context(), "count"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("its client gets %v", err)
	}
	disks[i].failsLog.Store(false)
	wantCount(t, startAll(t, all[i:i+1])[0], 3)
}

// hashicorp/raft panics if it cannot store a term.
func TestFailedWriteOfATermEndsNoProgram(t *testing.T) {
	t.Parallel()
	all, nodes, disks := onDisks(t, "1m")
	leader := leaderOf(t, nodes)
	i := (leader + 1) % 3
	disks[i].failsVotes.Store(true)
	must(t, nodes[leader].Close())
	wantCause(t, nodes[i].Wait(testContext(t)), "term and vote")
	wantCause(t, nodes[i].Close(), "term and vote")
	disks[i].failsVotes.Store(false)
	wantCount(t, startAll(t, all[i:i+1])[0], 2)
}

func TestCopyWhoseVotesAreWipedHeals(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows lets nobody cut a mapped file")
	}
	t.Parallel()
	all := copies(t)
	nodes := found(t, all)
	wantCount(t, nodes[0], 1)
	leader := leaderOf(t, nodes)
	i := (leader + 1) % 3
	files, err := filepath.Glob(filepath.Join(all[i].Dir, "*", "*", "raft.db"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	must(t, os.Truncate(files[0], 0))
	must(t, nodes[leader].Close()) // the next term must be stored
	startAll(t, all[leader:leader+1])
	rig.Eventually(t, func() error {
		if info, err := os.Stat(files[0]); err != nil || info.Size() == 0 {
			return errors.Join(err, errors.New("the file is still empty"))
		}
		return nil
	})
	must(t, nodes[i].Ready(testContext(t)))
	wantCount(t, nodes[i], 2)
	must(t, nodes[i].Close())
}

func TestLoneNodeAcknowledgesNothingAfterAFailedSync(t *testing.T) {
	t.Parallel()
	cfg, broken := config(t), new(disk)
	cfg.adjust = broken.install
	n := start(t, cfg)
	wantCount(t, n, 1)
	broken.failsLog.Store(true)
	if err := n.Client().Set(testContext(t), "doubtful", nil); err == nil {
		t.Error("the write was acknowledged")
	}
	wantCause(t, n.Wait(testContext(t)), "input/output error")
	wantCause(t, n.Close(), "input/output error")
	broken.failsLog.Store(false)
	wantCount(t, start(t, cfg), 2)
}

func TestHangingDiskHangsNoProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("a disk may hang for 10 s")
	}
	t.Parallel()
	all, nodes, disks := onDisks(t, "1s")
	i := leaderOf(t, nodes)
	disks[i].hangs.Store(true)
	wantCount(t, nodes[(i+1)%3], 2)
	wantCause(t, nodes[i].Wait(testContext(t)), "the disk does not answer")
	wantCause(t, nodes[i].Close(), "stop-timeout")
	wantCount(t, nodes[(i+2)%3], 3)
	_, err := Start(t.Context(), all[i])
	wantCause(t, err, "is held by")

	close(disks[i].answers)
	select {
	case <-nodes[i].released:
	case <-time.After(time.Minute):
		t.Fatal("the node has not stopped")
	}
	wantCount(t, startAll(t, all[i:i+1])[0], 4)
}
