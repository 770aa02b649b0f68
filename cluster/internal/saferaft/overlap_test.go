package saferaft

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestWriteDuringASyncNeedsTheNextOne: a sync covers only what was written before it began.
// Otherwise the leader would acknowledge what it can still lose.
func TestWriteDuringASyncNeedsTheNextOne(t *testing.T) {
	store, err := bitcask.Open("cask", &bitcask.Options{Replicated: true, FS: simdisk.NewMem(), Logger: clustertest.Quiet()})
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
	durable, mark := make(chan error, 1), o.Mark()
	go func() { durable <- o.Await(mark) }()
	end <- struct{}{}
	select {
	case <-durable:
		t.Fatal("an entry counts as durable after a sync that began before it was written")
	case <-began:
	}
	end <- struct{}{}
	if err := <-durable; err != nil {
		t.Error(err)
	}
}
