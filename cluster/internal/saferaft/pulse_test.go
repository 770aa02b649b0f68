package saferaft

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestHeartbeatsWaitForRaftOnDoubt: the transport answers no heartbeat in place of raft if raft
// follows another leader, or hangs.
func TestHeartbeatsWaitForRaftOnDoubt(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		send := func(leader string, term uint64) <-chan error {
			return aside(func() error {
				req := raft.AppendEntriesRequest{Term: term, RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(leader), Addr: []byte(leader)}}
				var resp raft.AppendEntriesResponse
				err := sender.NetworkTransport.AppendEntries("r", "r", &req, &resp)
				if err == nil && !resp.Success {
					err = errRefused
				}
				return err
			})
		}
		// raft takes one request, and is busy with it.
		busy := send("leader", followedTerm)
		taken := <-receiver.Consumer()
		if err := <-send("leader", followedTerm); err != nil {
			t.Errorf("the leader hears from a busy follower: %v", err)
		}
		if receiver.Heard.Get().IsZero() {
			t.Error("the busy follower takes its leader for silent")
		}
		mustWait := func(leader string, term uint64) {
			t.Helper()
			answer := send(leader, term)
			select {
			case err := <-answer:
				t.Errorf("%s, term %d, was answered while raft was busy: %v", leader, term, err)
			case <-time.After(3 * heartbeatWait):
				rpc := <-receiver.Consumer()
				rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm}, nil)
				if err := <-answer; !errors.Is(err, errRefused) {
					t.Errorf("raft refused, and the leader got %v", err)
				}
			}
		}
		mustWait("another", followedTerm)
		mustWait("leader", followedTerm-1)
		mustWait("leader", followedTerm+1)
		receiver.taken.at.Store(new(time.Time)) // from now on, raft counts as hanging
		mustWait("leader", followedTerm)
		taken.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		if err := <-busy; err != nil {
			t.Error(err)
		}
	})
}

var errRefused = errors.New("refused")

// TestSnapshotsAreSignsOfLife: raft may read a snapshot for hours. Meanwhile the transport must
// answer the leader's heartbeats.
func TestSnapshotsAreSignsOfLife(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		trans := testTransport(t)
		rpc := raft.RPC{Command: &raft.InstallSnapshotRequest{Size: 2}, Reader: strings.NewReader("ab")}
		trans.wrapSnapshot(&rpc)
		if _, err := rpc.Reader.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if trans.taken.Get().IsZero() {
			t.Error("raft reads a snapshot, and its heartbeats would wait")
		}
	})
}

// TestNodeThatReturnsGetsEntriesAtOnce: while a node is away, raft tries to reach it after longer
// and longer pauses, of up to ten seconds. So the transport reports the first failure to raft only
// when the node is back.
func TestNodeThatReturnsGetsEntriesAtOnce(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		clustertest.NoLeaks(t)
		sender, receiver := testTransport(t), testTransport(t)
		send := func(term uint64, prev uint64) <-chan error {
			return sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: prev, PrevLogTerm: min(prev, 1)})
		}
		if err := <-send(followedTerm-1, 7); err == nil {
			t.Fatal("nobody knows where r lives, and yet it answered")
		}
		entries := send(followedTerm, 7) // this node leads in followedTerm
		if err := <-send(followedTerm, 0); err == nil {
			t.Fatal("a heartbeat to nowhere was answered")
		}
		select {
		case err := <-entries:
			t.Fatalf("raft is told while the node is away: %v", err)
		case <-time.After(time.Second):
		}
		sender.knows("r", receiver)
		heartbeat := send(followedTerm, 0)
		rpc := <-receiver.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
		must(t, <-heartbeat)
		if err := <-entries; err == nil {
			t.Fatal("the entries of before did not arrive, and were not reported")
		}
	})
}
