package saferaft

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// electorate is a leader with these other voters.
type electorate struct {
	noReplicas
	voters []string
}

func (e electorate) OtherVoters() []string { return e.voters }

func entriesUpTo(last uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: header, Term: followedTerm, PrevLogEntry: last - 1, PrevLogTerm: followedTerm, Entries: []*raft.Log{{Index: last, Term: followedTerm}},
	}
}

// TestNoWriteWaitsForARestingFollower: each answer is a follower and the last entry that it has
// accepted. A "z" marks the answers after which the follower rests.
func TestNoWriteWaitsForARestingFollower(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct{ name, voters, answers string }{
			{"only voter", "", "s1z r1z"},
			{"two voters", "a", "s1z a1 a2 s2z"},
			{"three voters", "a b", "a1 b1z a2 a3 b3z"},
			{"the busy one stops", "a b", "a1 b1z b2 b3 a2z a3z"},
			{"standbys count for nothing", "a b", "s1z r1z a1 b1z"},
			{"four voters", "a b c", "a1 b1 c1z"},
			{"five voters", "a b c d", "a3 b1 c1z d3 b2z c3z"},
		} {
			leader := testTransport(t)
			leader.logs = electorate{voters: strings.Fields(c.voters)}
			for answer := range strings.FieldsSeq(c.answers) {
				rests := leader.noteAccepted(raft.ServerID(answer[:1]), "", entriesUpTo(uint64(answer[1]-'0'))) != nil
				if rests != strings.HasSuffix(answer, "z") {
					t.Errorf("%s: at %s of %q, resting is %v", c.name, answer, c.answers, rests)
				}
			}
		}
	})
}

func TestAnswerOfAnEarlierTermLetsNobodyRest(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		leader := testTransport(t)
		leader.logs = electorate{voters: []string{"a", "b"}}
		old := entriesUpTo(9)
		old.Term--
		leader.noteAccepted("a", "", old)
		if leader.noteAccepted("b", "", entriesUpTo(5)) != nil {
			t.Error("the only follower that has the entry rests")
		}
	})
}

func TestFollowerThatIsBehindDoesNotRest(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		leader, many, large := testTransport(t), entriesUpTo(1), entriesUpTo(1)
		many.Entries = slices.Repeat(many.Entries, MaxAppendEntries)
		large.Entries[0].Data = make([]byte, restBytes)
		for _, req := range []*raft.AppendEntriesRequest{many, large} {
			if leader.noteAccepted("standby", "", req) != nil {
				t.Errorf("it rests after %d entries of %d bytes", len(req.Entries), len(req.Entries[0].Data))
			}
		}
	})
}

func TestFollowerWithWaitersDoesNotRest(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		leader := testTransport(t)
		resting := leader.noteAccepted("standby", "", entriesUpTo(1))
		leader.TellCommits("standby")
		select {
		case <-resting:
		default:
			t.Error("its rest goes on")
		}
		leader.commits.mu.Lock()
		leader.commits.listeners["standby"].until = time.Now().Add(time.Hour) // however slow this machine is
		leader.commits.mu.Unlock()
		if leader.noteAccepted("standby", "", entriesUpTo(2)) != nil {
			t.Error("it rests again")
		}
	})
}

// TestRestDelaysTheAnswer: raft sends the next request when it has the answer, so that request has
// all entries since.
func TestRestDelaysTheAnswer(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		sender.logs, sender.restTime = electorate{}, 50*time.Millisecond
		began, sent := time.Now(), sender.sendAside(entriesUpTo(1))
		rpc := <-receiver.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm, Success: true}, nil)
		must(t, <-sent)
		if took := time.Since(began); took < sender.restTime {
			t.Errorf("raft has the answer after %s", took)
		}
	})
}
