package saferaft

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
)

func TestNewLeaderIsAnnouncedWhileRaftIsBusy(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		trans := testTransport(t)
		trans.LeaderChanges = new(leaderchange.Signal)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		req := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte("new")}, Term: followedTerm + 1}
		go trans.heartbeat(raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)})
		if !trans.LeaderChanges.Await(ctx, func() bool { return trans.Calling() == "new" }) {
			t.Fatal("the waiting heartbeat was not announced")
		}
		rpc := <-trans.Consumer()
		time.AfterFunc(time.Second, func() { rpc.Respond(&raft.AppendEntriesResponse{}, nil) })
		if !trans.LeaderChanges.Await(ctx, func() bool { return trans.Calling() == "" }) {
			t.Error("its refusal was not announced")
		}
	})
}

// deposable leads until it is deposed.
type deposable struct {
	noReplicas
	deposed atomic.Bool
}

func (d *deposable) Leads(uint64) bool { return !d.deposed.Load() }

func TestDeposedLeaderStopsWaitingForAnAbsentNode(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var leader deposable
		sender := testTransport(t)
		sender.logs = &leader
		sender.LeaderChanges = new(leaderchange.Signal)
		sent := sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm, PrevLogEntry: 7, PrevLogTerm: 1})
		for _, deposed := range []bool{false, true} {
			time.Sleep(time.Minute)
			leader.deposed.Store(deposed)
			sender.LeaderChanges.Announce()
			synctest.Wait()
			if ended := len(sent) > 0; ended != deposed {
				t.Fatalf("deposed: %v, but the wait has ended: %v", deposed, ended)
			}
		}
	})
}
