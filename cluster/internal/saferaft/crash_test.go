package saferaft

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestTransportIsNotIdleDuringARequest: the sender may be dead by then, and its entries still make
// this node's log longer.
func TestTransportIsNotIdleDuringARequest(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		sent := sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm, PrevLogEntry: 1, PrevLogTerm: 1})
		rpc := <-receiver.Consumer()
		if receiver.Idle() {
			t.Error("it is idle, and a request is not answered yet")
		}
		rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm}, nil)
		if err := <-sent; err != nil {
			t.Fatal(err)
		}
		clustertest.While(t, "it is not idle after the answer", func() bool { return !receiver.Idle() })
	})
}

// TestBusyRaftGetsNoLateOrderToTakeOver: such an order would depose the next leader.
func TestBusyRaftGetsNoLateOrderToTakeOver(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		trans := testTransport(t)
		if trans.TakeOver() {
			t.Error("raft takes no request, and has got the order")
		}
		select {
		case rpc := <-trans.Consumer():
			t.Errorf("raft gets a %T later", rpc.Command)
		default:
		}
	})
}
