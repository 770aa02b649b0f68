package cluster

import (
	"math"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestHostileRaftMessagesEndNobody: without checks, some of these messages would stop a node, and
// stop it again at each start if it has stored them. Others would use up the terms that elections
// need.
func TestHostileRaftMessagesEndNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		c.write("k", "1")
		sender := rawTransport(t)
		header := headerOf("x")
		// A configuration in which nobody has a vote.
		voteless := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Nonvoter, ID: "x", Address: "x"}}})
		for _, n := range nodes {
			s := n.group.instance()
			last, term := s.raft.LastIndex(), s.raft.CurrentTerm()
			var entry raft.Log
			must(t, n.group.logs.GetLog(last, &entry))
			to, at := raft.ServerID(n.ID()), n.raftAddr()
			send := func(term uint64, entries ...*raft.Log) error {
				return sender.AppendEntries(to, at, &raft.AppendEntriesRequest{
					RPCHeader: header, Term: term, PrevLogEntry: last, PrevLogTerm: entry.Term, Entries: entries,
				}, &raft.AppendEntriesResponse{})
			}
			for what, err := range map[string]error{
				"a configuration that does not decode": send(term+1, &raft.Log{Index: last + 1, Term: term + 1, Type: raft.LogConfiguration, Data: []byte("\xc1")}),
				"a configuration without voters":       send(term+1, &raft.Log{Index: last + 1, Term: term + 1, Type: raft.LogConfiguration, Data: voteless}),
				"effects that do not decode":           send(term+1, &raft.Log{Index: last + 1, Term: term + 1, Data: []byte("set k 2")}),
				"a type that nobody writes":            send(term+1, &raft.Log{Index: last + 1, Term: term + 1, Type: raft.LogAddPeerDeprecated}),
				"a gap":                                send(term+1, &raft.Log{Index: last + 2, Term: term + 1, Type: raft.LogNoop}),
				"an entry of a later term":             send(term+1, &raft.Log{Index: last + 1, Term: term + 2, Type: raft.LogNoop}),
				"no entry":                             send(term+1, nil),
				"the last term":                        send(math.MaxUint64),
				"the last term, in a heartbeat": sender.AppendEntries(to, at,
					&raft.AppendEntriesRequest{RPCHeader: header, Term: math.MaxUint64}, &raft.AppendEntriesResponse{}),
				"the last term, from a candidate": sender.RequestVote(to, at,
					&raft.RequestVoteRequest{RPCHeader: header, Term: math.MaxUint64, LeadershipTransfer: true}, &raft.RequestVoteResponse{}),
				"a snapshot whose configuration does not decode": sender.InstallSnapshot(to, at, &raft.InstallSnapshotRequest{
					RPCHeader: header, SnapshotVersion: 1, Term: term + 1, LastLogIndex: last + 9, LastLogTerm: term, Configuration: []byte("\xc1"), Size: 1,
				}, &raft.InstallSnapshotResponse{}, strings.NewReader("x")),
			} {
				if err == nil {
					t.Errorf("%s takes %s", n.id, what)
				}
			}
		}
		c.write("k", "2")
		for _, n := range nodes {
			if err := n.fatal.Load(); err != nil {
				t.Errorf("%s ended: %v", n.id, *err)
			}
			if term := n.group.term(); term > 1000 {
				t.Errorf("%s is at term %d", n.id, term)
			}
			c.awaitValue(n, "k", "2")
		}
	})
}
