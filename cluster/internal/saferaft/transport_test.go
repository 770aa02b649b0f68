package saferaft

import (
	"errors"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
)

var header = raft.RPCHeader{ProtocolVersion: 3, Addr: []byte("x")}

// pair returns two transports. The sender knows the receiver as "r".
func pair(t *testing.T) (sender, receiver *Transport) {
	t.Helper()
	clustertest.NoLeaks(t)
	sender, receiver = testTransport(t), testTransport(t)
	sender.knows("r", receiver)
	return sender, receiver
}

// aside calls a function in the background. The channel receives the result.
func aside(do func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	return done
}

// sendAside sends a request to "r" in the background.
func (t *Transport) sendAside(req *raft.AppendEntriesRequest) <-chan error {
	return aside(func() error { return t.AppendEntries("r", "r", req, &raft.AppendEntriesResponse{}) })
}

func testTransport(t *testing.T) *Transport {
	t.Helper()
	trans := transportOver(clustertest.NewTCPLayer(t, "127.0.0.1:0"))
	t.Cleanup(func() { _ = trans.Close() })
	return trans
}

func transportOver(layer raft.StreamLayer) *Transport {
	addrs := &book{nodes: map[string]string{}}
	transport := NewTransport(NewStream(layer, "self", addrs), addrs, noWatch(), NewTimeouts(500*time.Millisecond), NewLogger(clustertest.Quiet(), "raft"), &SnapshotBytes{}, noReplicas{}, new(disklog.Log))
	transport.receiving.Go(transport.receive)
	return transport
}

// noReplicas refuses entry 666, and follows "leader".
type noReplicas struct{}

const followedTerm = 5

func (noReplicas) Follows(leader string, term uint64) bool {
	return leader == "leader" && term == followedTerm
}

func (noReplicas) Leads(term uint64) bool { return term == followedTerm }

func (noReplicas) Holds(string, uint64, uint64) (bool, uint64) { return false, 0 }

func (noReplicas) MayElect(string, uint64, uint64) bool { return true }

func (noReplicas) MayLose(string, uint64) bool { return true }

func (noReplicas) OtherVoters() []string { return []string{"r"} }

func (noReplicas) SyncBytes(string) int { return 4 << 20 }

func (noReplicas) Far(string) bool { return false }

func (noReplicas) KnownVoter(candidate []byte) []byte { return candidate }

func (noReplicas) CheckTerm(term uint64) error {
	if term == math.MaxUint64 {
		return errors.New("out of reach")
	}
	return nil
}

func (noReplicas) CheckRequest(command any) error {
	if req, ok := command.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && req.Entries[0].Index == 666 {
		return errors.New("refused")
	}
	return nil
}

// book is an address book.
type book struct {
	mu    sync.Mutex
	nodes map[string]string
}

func (b *book) DialAddr(id string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.nodes[id] == "" {
		return "", errors.New("not known")
	}
	return id + "@" + b.nodes[id], nil
}

func (b *book) add(id string, layer raft.StreamLayer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.nodes[id] = layer.Addr().String()
}

// knows puts a node into the address book.
func (t *Transport) knows(id string, at *Transport) {
	if b, ok := t.addrs.(*book); ok {
		b.add(id, at.stream.inner)
	}
}

// TestEntriesOfADeposedLeaderAreNotCommitted: a follower has an entry of a deposed leader at the
// end of its log. The new leader's request has a commit index beyond the entries that the request
// has matched. Before this was fixed, the follower applied the old entry, and stopped when the
// leader replaced this entry.
func TestEntriesOfADeposedLeaderAreNotCommitted(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		entries := []*raft.Log{{Index: 6, Term: 2}, {Index: 7, Term: 2}}
		for _, c := range []struct {
			entries      []*raft.Log
			commit, want uint64
		}{{nil, 9, 5}, {nil, 5, 5}, {nil, 3, 3}, {nil, 0, 0}, {entries, 9, 7}, {entries, 7, 7}, {entries, 6, 6}, {entries[:1], 9, 6}} {
			result := sender.sendAside(&raft.AppendEntriesRequest{
				RPCHeader: header, Term: followedTerm, PrevLogEntry: 5, PrevLogTerm: 1, Entries: c.entries, LeaderCommitIndex: c.commit,
			})
			rpc := <-receiver.Consumer()
			if got, ok := rpc.Command.(*raft.AppendEntriesRequest); !ok || got.LeaderCommitIndex != c.want {
				t.Errorf("after entry 5, with %d entries and commit index %d: raft sees %+v, wanted %d", len(c.entries), c.commit, rpc.Command, c.want)
			}
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			must(t, <-result)
		}
	})
}

func TestDeposedLeaderSendsNoEntries(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		// The connection is open already, because a dial is followed by a check of its own.
		sent := sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm, PrevLogEntry: 4, PrevLogTerm: 1})
		rpc := <-receiver.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm, Success: true}, nil)
		if err := <-sent; err != nil {
			t.Fatal(err)
		}
		select {
		case <-receiver.Consumer():
			t.Error("a request has arrived from a node that no longer leads in its term")
		case err := <-sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm - 1, PrevLogEntry: 5, PrevLogTerm: 1}):
			if !errors.Is(err, raft.ErrNotLeader) {
				t.Errorf("a node that no longer leads has tried to send a request: %v", err)
			}
		}
	})
}

func TestRefusedEntriesDoNotReachRaft(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, _ := pair(t)
		err := sender.NetworkTransport.AppendEntries("r", "r", &raft.AppendEntriesRequest{ // the receiver refuses entry 666
			RPCHeader: header, Term: 2, PrevLogEntry: 665, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 666, Term: 1}},
		}, &raft.AppendEntriesResponse{})
		if err == nil || !strings.Contains(err.Error(), "refused") {
			t.Errorf("the request was answered with %v", err)
		}
	})
}

// TestHeartbeatsTakeTheMainPath: raft's fast path for heartbeats races its main thread
// (hashicorp/raft#695), so our transport does not use it. The second case checks that raft's own
// transport still has the fast path.
func TestHeartbeatsTakeTheMainPath(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		handler := func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{}, errors.New("beside the main thread")) }
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm}
		for _, c := range []struct {
			transport raft.Transport
			aside     bool
			why       string
		}{
			{receiver, false, "a heartbeat was handled beside raft's main thread"},
			{receiver.NetworkTransport, true, "raft has no fast path for heartbeats any more: the wrapper can go"},
		} {
			c.transport.SetHeartbeatHandler(handler)
			result := sender.sendAside(heartbeat)
			select {
			case _ = <-result:
				if !c.aside {
					t.Error(c.why)
				}
			case rpc := <-receiver.Consumer():
				if c.aside {
					t.Error(c.why)
				}
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
				_ = <-result
			}
		}
	})
}

func TestTransportKeepsPreVote(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		trans := testTransport(t)
		var asRaftSeesIt raft.Transport = trans
		if _, ok := asRaftSeesIt.(raft.WithPreVote); !ok {
			t.Error("raft turns pre-vote off")
		}
		if _, ok := asRaftSeesIt.(raft.WithClose); !ok {
			t.Error("raft does not close the transport")
		}
	})
}

// TestRaftDialsANodeWhereverItLives: the address in raft's configuration may be that of another
// node by now.
func TestRaftDialsANodeWhereverItLives(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		clustertest.NoLeaks(t)
		receiver := testTransport(t)
		sender := testTransport(t)
		sender.knows("moved", receiver)
		go func() {
			rpc := <-receiver.Consumer()
			rpc.Respond(&raft.TimeoutNowResponse{}, nil)
		}()
		old := raft.ServerAddress(sender.stream.inner.Addr().String())
		if err := sender.TimeoutNow("moved", old, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
			t.Errorf("the old address was used: %v", err)
		}
		if err := sender.TimeoutNow("unknown", old, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err == nil {
			t.Error("somebody answered for a node that is not known")
		}
	})
}

// TestConnectionsEndWithTheirStream: raft's transport does not close the connections that it has
// accepted.
func TestConnectionsEndWithTheirStream(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		clustertest.NoLeaks(t)
		layer := clustertest.NewTCPLayer(t, "127.0.0.1:0")
		s := NewStream(layer, "self", &book{nodes: map[string]string{"r": layer.Addr().String()}})
		dial := func() error { _, err := s.Dial("r", time.Second); return err }
		accept := func() error { _, err := s.Accept(); return err }
		out, err := s.Dial("r", 10*time.Second)
		must(t, err)
		in, err := s.Accept()
		must(t, err)
		read := aside(func() error { _, err := in.Read(make([]byte, 1)); return err })
		must(t, s.Close())
		_, write := out.Write([]byte("x"))
		for what, err := range map[string]error{
			"an accepted connection": <-read, "a dialed connection": write, "what accepts": accept(), "what dials": dial(),
		} {
			if err == nil {
				t.Errorf("%s outlives its stream", what)
			}
		}
	})
}

// lateLayer calls a function when a connection has been made.
type lateLayer struct {
	*clustertest.TCPLayer
	made func(net.Conn)
}

func (l *lateLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.TCPLayer.Dial(address, timeout)
	l.made(conn)
	return conn, err
}

// TestConnectionMadeDuringTheShutdownIsClosed: otherwise raft would wait ten seconds for an answer
// on that connection.
func TestConnectionMadeDuringTheShutdownIsClosed(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		clustertest.NoLeaks(t)
		layer := &lateLayer{TCPLayer: clustertest.NewTCPLayer(t, "127.0.0.1:0")}
		s := NewStream(layer, "self", &book{nodes: map[string]string{"r": layer.Addr().String()}})
		var made net.Conn
		layer.made = func(conn net.Conn) { made = conn; _ = s.Close() }
		if _, err := s.Dial("r", time.Second); err == nil {
			t.Error("a closed stream has a connection")
		}
		if _, err := made.Write([]byte("x")); err == nil {
			t.Error("the connection is open still")
		}
	})
}

// bound is a node that may elect nobody now.
type bound struct{ noReplicas }

func (bound) MayElect(string, uint64, uint64) bool { return false }

// TestCandidateKeepsItsPromise: the candidate has promised its leader to elect nobody else, not
// even itself.
func TestCandidateKeepsItsPromise(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		sender.logs = bound{}
		go func() {
			rpc := <-receiver.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}()
		var vote raft.RequestVoteResponse
		req := raft.RequestVoteRequest{RPCHeader: header}
		if err := sender.RequestVote("r", "r", &req, &vote); err != nil || vote.Granted {
			t.Errorf("it takes the vote of another node: %+v, %v", vote, err)
		}
	})
}

// TestSnapshotsAreSentOneAfterTheOther: a second node that needs a snapshot has to wait, and then
// gets one.
func TestSnapshotsAreSentOneAfterTheOther(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, first := pair(t)
		second := testTransport(t)
		sender.knows("s", second)
		install := func(id raft.ServerID) <-chan error {
			return aside(func() error { return sender.send(id, strings.NewReader("x"), 1) })
		}
		one := install("r")
		arrived := <-first.Consumer()
		two := install("s")
		select {
		case <-second.Consumer():
			t.Fatal("two snapshots are on their way at once")
		case <-time.After(50 * time.Millisecond):
		}
		_, err1 := installLikeRaft(arrived, io.Discard)
		_, err2 := installLikeRaft(<-second.Consumer(), io.Discard)
		if err := errors.Join(err1, err2, <-one, <-two); err != nil {
			t.Error(err)
		}
		if len(sender.sending) > 0 {
			t.Error("none is on its way, and the next one has to wait")
		}
	})
}

// TestFirstElectionAfterARestartIsNotLost: a node was restarted. Another node kept its connections
// to the old process. If each request for a vote used one of them and failed, there would be no
// leader for several time-outs. A transfer to that node would fail.
func TestFirstElectionAfterARestartIsNotLost(t *testing.T) {
	for name, ask := range map[string]func(t *Transport) error{
		"pre-vote": func(t *Transport) error {
			return t.RequestPreVote("r", "r", &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{})
		},
		"vote": func(t *Transport) error {
			return t.RequestVote("r", "r", &raft.RequestVoteRequest{RPCHeader: header}, &raft.RequestVoteResponse{})
		},
		"transfer": func(t *Transport) error {
			return t.TimeoutNow("r", "r", &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			sender, receiver := pair(t)
			var answers []<-chan error
			var arrived []raft.RPC
			for range connPool { // all at the same time, each on its own connection
				answers = append(answers, aside(func() error { return ask(sender) }))
				arrived = append(arrived, <-receiver.Consumer())
			}
			for i, rpc := range arrived {
				rpc.Respond(nil, nil)
				_ = <-answers[i]
			}
			receiver.stream.dropAccepted()
			answer := aside(func() error { return ask(sender) })
			select {
			case rpc := <-receiver.Consumer():
				rpc.Respond(nil, nil)
				_ = <-answer
			case err := <-answer:
				t.Errorf("the request is lost: %v", err)
			}
		})
	}
}

// TestNoAnswerTakesTheTerms: raft adopts the term of any answer. After the highest possible term,
// there could be no further election.
func TestNoAnswerTakesTheTerms(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		go func() {
			for range 4 {
				rpc := <-receiver.Consumer()
				var answer any
				switch rpc.Command.(type) {
				case *raft.AppendEntriesRequest:
					answer = &raft.AppendEntriesResponse{Term: math.MaxUint64}
				case *raft.RequestVoteRequest:
					answer = &raft.RequestVoteResponse{Term: math.MaxUint64}
				case *raft.RequestPreVoteRequest:
					answer = &raft.RequestPreVoteResponse{Term: math.MaxUint64}
				case *raft.InstallSnapshotRequest:
					_, _ = io.Copy(io.Discard, io.LimitReader(rpc.Reader, 1))
					answer = &raft.InstallSnapshotResponse{Term: math.MaxUint64}
				}
				rpc.Respond(answer, nil)
			}
		}()
		for what, err := range map[string]error{
			"entries":    <-sender.sendAside(&raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm, PrevLogEntry: 1}),
			"a vote":     sender.RequestVote("r", "r", &raft.RequestVoteRequest{RPCHeader: header}, &raft.RequestVoteResponse{}),
			"a pre-vote": sender.RequestPreVote("r", "r", &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{}),
			"a snapshot": sender.send("r", strings.NewReader("x"), 1),
		} {
			if err == nil || !strings.Contains(err.Error(), "out of reach") {
				t.Errorf("%s: %v", what, err)
			}
		}
		if receiver.Asked.Get().IsZero() {
			t.Error("the other node was asked for a pre-vote, and does not know that somebody misses the leader")
		}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
