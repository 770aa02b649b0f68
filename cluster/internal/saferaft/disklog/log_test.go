package disklog

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestWriteDuringASyncNeedsTheNextOne: a sync covers only what was written before it began.
// Otherwise the leader would acknowledge what it can still lose.
func TestWriteDuringASyncNeedsTheNextOne(t *testing.T) {
	store, err := engine.Open("cask", &engine.Options{Replicated: true, FS: simdisk.NewMem(), Logger: clustertest.Quiet()})
	must(t, err)
	defer func() { _ = store.Close() }() // everything is in memory
	o := NewLog(fsm.NewLogStore(store), noWatch(), func() error { return nil }, func() bool { return true })
	began, end := make(chan struct{}), make(chan struct{})
	o.SlowDown(func() { began <- struct{}{}; <-end })
	write := func(index uint64) {
		must(t, o.StoreLogs([]*raft.Log{{Index: index, Term: 1, Type: raft.LogNoop}}))
	}
	write(1)
	<-began
	write(2)
	durable, seq := make(chan error, 1), o.WriteSeq()
	go func() { durable <- o.Await(seq) }()
	end <- struct{}{}
	select {
	case _ = <-durable:
		t.Fatal("an entry counts as durable after a sync that began before it was written")
	case <-began:
	}
	end <- struct{}{}
	if err := <-durable; err != nil {
		t.Error(err)
	}
}

func TestFailedAppendIsFatalButForAFullDisk(t *testing.T) {
	for _, c := range []struct {
		err   error
		fatal bool
	}{
		{nil, false},
		{fmt.Errorf("append: %w", engine.ErrNoSpace), false},
		{engine.ErrClosed, false},
		{new(fsm.DivergedError), false}, // the nodes find out which one must stop
		{engine.ErrPoisoned, true},
		{engine.ErrCorrupt, true},
		{errors.New("something new"), true},
	} {
		var fatal error
		l := &Log{LogStore: &fsm.LogStore{OnFatal: func(err error) { fatal = err }}}
		if err := l.check(c.err, "append to the log"); !errors.Is(err, c.err) {
			t.Errorf("%v: raft is told %v", c.err, err)
		}
		if (fatal != nil) != c.fatal {
			t.Errorf("%v: fatal is %v", c.err, fatal)
		}
	}
}

func TestFirstEntryIsRemembered(t *testing.T) {
	disk, first := simdisk.NewMem(), 0
	store, err := engine.Open("cask", &engine.Options{FS: disk, Replicated: true, Logger: clustertest.Quiet()})
	must(t, err)
	defer func() { _ = store.Close() }()
	l := NewLog(fsm.NewLogStore(store), noWatch(), func() error { first++; return nil }, func() bool { return false })
	for i, want := range []int{0, 1, 1} {
		full := i == 0
		disk.SetLimit(map[bool]int64{true: 1}[full])
		err := l.StoreLog(&raft.Log{Index: uint64(max(i, 1)), Term: 1, Type: raft.LogNoop})
		if (err != nil) != full || first != want {
			t.Errorf("after append %d: %v; remembered %d times, want %d", i, err, first, want)
		}
	}
}

func noWatch() *Watch { return NewWatch(time.Hour, func(error) {}) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
