package saferaft

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
)

// receiveEntries sends entries from one transport to another and returns what raft gets there.
func receiveEntries(t *testing.T, sender, receiver *Transport, entries []*raft.Log) []*raft.Log {
	t.Helper()
	result := sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm, PrevLogEntry: 5, PrevLogTerm: 1, Entries: entries})
	rpc := <-receiver.Consumer()
	command, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		t.Fatalf("raft gets a %T", rpc.Command)
	}
	rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	must(t, <-result)
	return command.Entries
}

// TestLargeValueCostsFollowersNoMoreThanItsSize: otherwise a value of 7 MB could take 100 MB of
// memory on each follower, and nobody else's write would be answered meanwhile.
func TestLargeValueCostsFollowersNoMoreThanItsSize(t *testing.T) {
	sender, receiver := pair(t)
	sender.knows("r", receiver, true)
	data := make([]byte, 7<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	receiveEntries(t, sender, receiver, []*raft.Log{{Index: 6, Term: 2, Data: data[:3<<20], Extensions: data[3<<20:]}})
	runtime.ReadMemStats(&after)
	if times := (after.TotalAlloc - before.TotalAlloc) / uint64(len(data)); times > 3 {
		t.Errorf("an entry of 7 MB took %d times its size in memory", times)
	}
}

// TestLargeEntriesArriveAsTheyWere, also at a node of an earlier version, which joins no parts.
func TestLargeEntriesArriveAsTheyWere(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		for _, joins := range []bool{true, false} {
			sender.knows("r", receiver, joins)
			var sent []*raft.Log
			for i, size := range []int{0, 3*codec.PartBytes + 1, 10, codec.PartBytes, codec.PartBytes + 1, 2 * codec.PartBytes, 1} {
				data := make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(data) // it never fails
				sent = append(sent, &raft.Log{Index: uint64(6 + i), Term: 2, Data: data, Extensions: append([]byte{byte(i)}, data[:size*(i%2)]...)})
			}
			got := receiveEntries(t, sender, receiver, sent)
			if len(got) != len(sent) {
				t.Fatalf("%d entries arrive, %d were sent", len(got), len(sent))
			}
			for i, e := range got {
				if e.Index != uint64(6+i) || e.Type != raft.LogCommand || !bytes.Equal(e.Data, sent[i].Data) || !bytes.Equal(e.Extensions, sent[i].Extensions) {
					t.Errorf("entry %d of %d bytes arrives as entry %d of %d bytes, or with others", sent[i].Index, len(sent[i].Data), e.Index, len(e.Data))
				}
			}
		}
	})
}
