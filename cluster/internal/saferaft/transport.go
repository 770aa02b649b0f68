package saferaft

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/cluster/internal/trace"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	rpcTimeout = 10 * time.Second // for one raft request, including a full AppendEntries to a slow disk
	// dialTimeout is shorter, because a node that does not answer would otherwise delay a shutdown
	// by rpcTimeout.
	dialTimeout = 2 * time.Second
	connPool    = 3 // per peer: replication, heartbeats, votes
	// snapshotTurn is how long a snapshot waits at most while another one is being sent.
	snapshotTurn = time.Minute
)

// Transport is raft's network transport with guards against raft's open bugs.
type Transport struct {
	*raft.NetworkTransport
	watch  *DiskWatch
	stream *Stream
	addrs  Addresses
	sent   *SnapshotBytes
	logs   Replicas
	log    *disklog.Log

	snapshotIdle time.Duration
	restTime     time.Duration
	turn         chan struct{} // has a token while receive runs and no request is being admitted
	sending      chan struct{} // full while a snapshot is being sent
	incoming     chan raft.RPC // unbuffered
	closing      chan struct{}
	receiving    sync.WaitGroup
	closeOnce    sync.Once

	taken      atomicTime             // when raft's main thread last accepted a request, or read from a snapshot
	calling    atomic.Pointer[string] // see Calling
	Heard      atomicTime             // when the transport last answered a heartbeat from the leader in place of raft
	Replicated atomicTime             // when raft last accepted entries or a new commit index
	Receiving  atomicTime             // when bytes of entries last arrived, also in the middle of a request
	Asked      atomicTime             // when another node last asked whether it would get this node's vote

	// Committed is the highest commit index that a leader has told this node.
	Committed atomic.Uint64

	// Lost is notified when there is new evidence that the leader is lost (Loss).
	Lost wait.Signal
	loss atomic.Pointer[Loss]

	// CountVote, if it is set, decides whether a vote for this node counts, and GiveVote whether a
	// candidate may get this node's. DamagedSnapshot is called when a node has found damage in a
	// snapshot from this one. Set them before raft starts.
	CountVote       func(voter string, term uint64) bool
	GiveVote        func(candidate string, lastIndex, lastTerm uint64) bool
	DamagedSnapshot func()

	// SendSnapshot, if it is set, is called when a snapshot has its turn. It may replace the contents
	// of data and change req to match, and then calls send, which fills resp. Set it before raft
	// starts.
	SendSnapshot func(to string, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader, send func() error) error

	// LeaderChanges gets an announcement when raft's leader, its role, or Calling changes. Set it
	// before raft starts.
	LeaderChanges *leaderchange.Signal

	// TrafficBytes, if it is set, returns how much this node has sent to the others and received from
	// them, on all connections. Set it before WatchSilence.
	TrafficBytes func() uint64

	timeouts *Timeouts
	pulses   pulses
	commits  commits
	wires    wires
}

// Replicas is what the transport needs to know about the logs on both sides.
type Replicas interface {
	// Holds asks a node whether its log has an entry. The second result is that node's current
	// term, or 0 if it is unknown.
	Holds(id string, index, term uint64) (held bool, now uint64)
	// CheckRequest checks a request from another node. It removes entries that this node has
	// already received in a snapshot.
	CheckRequest(command any) error
	// CheckTerm checks the term in an answer.
	CheckTerm(term uint64) error
	// Leads reports whether raft leads in this term.
	Leads(term uint64) bool
	// Follows reports whether raft follows this leader in this term.
	Follows(leader string, term uint64) bool
	// KnownVoter returns an id that makes raft accept the candidate as a voter.
	KnownVoter(candidate []byte) []byte
	// MayElect reports whether this node may help to elect a candidate whose log ends with this
	// entry. If not, a vote that was already given must not count. The candidate is "" if it is
	// this node.
	MayElect(candidate string, lastIndex, lastTerm uint64) bool
	// MayLose reports whether a node may get the change that takes away its vote: the change is
	// committed, or the node has got its vote back since.
	MayLose(id string, change uint64) bool
	// OtherVoters returns the ids of the voters, except this node.
	OtherVoters() []string
	// Far reports whether requests to a node should overlap, because it is distant or disks are slow.
	Far(id string) bool
	// SyncBytes returns how much a node that is behind should store with one sync.
	SyncBytes(id string) int
}

// Addresses knows where the other nodes are.
type Addresses interface {
	// DialAddr returns the address for dialing a node: id@host:port, so that no other node answers.
	DialAddr(id string) (string, error)
}

// SnapshotBytes counts what was sent of snapshots, before and after compression.
type SnapshotBytes struct{ Raw, Wire atomic.Uint64 }

func (b *SnapshotBytes) add(raw, wire int) {
	b.Raw.Add(uint64(raw))
	b.Wire.Add(uint64(wire))
}

// NewTransport returns the transport for raft.NewRaft. Then call Serve, and in the end Close.
func NewTransport(stream *Stream, addrs Addresses, watch *DiskWatch, timeouts *Timeouts, log hclog.Logger, sent *SnapshotBytes, logs Replicas, own *disklog.Log) *Transport {
	t := &Transport{
		watch: watch, timeouts: timeouts, stream: stream, addrs: addrs, sent: sent, logs: logs, log: own, snapshotIdle: snapshotIdle, pulses: pulses{of: map[raft.ServerID]*pulse{}},
		sending: make(chan struct{}, 1), incoming: make(chan raft.RPC), closing: make(chan struct{}), Lost: wait.NewSignal(),
		restTime: restTime, turn: make(chan struct{}, 1), wires: wires{idle: map[raft.ServerID][]*wire{}},
	}
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider:   idAddresses{},
		Logger:                  log,
		Stream:                  wireListener{stream, t.serveWire},
		MaxPool:                 connPool,
		MaxRPCsInFlight:         1, // raft's own pipeline has none of the guards of ours (pipeline.go)
		Timeout:                 rpcTimeout,
		MsgpackUseNewTimeFormat: true,
	})
	t.NetworkTransport.SetHeartbeatHandler(t.heartbeat)
	return t
}

// AppendEntries sends entries and heartbeats. A stalled leader sends neither, so that the others
// elect one that can write.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.watch.Stalled(); err != nil {
		return err
	}
	send := t.sendEntries
	if IsHeartbeat(req) {
		send = t.sendHeartbeat
	}
	seq := t.log.WriteSeq() // covers the entries in req
	took := t.log.Stopwatch()
	if err := send(id, target, req, resp); err != nil {
		return err
	}
	var resting <-chan struct{}
	if resp.Success && !IsHeartbeat(req) {
		resting = t.noteAccepted(id, target, req)
	}
	if err := t.logs.CheckTerm(resp.Term); err != nil || len(req.Entries) == 0 || !resp.Success {
		return err
	}
	took.Note(trace.Replicate, id, req.Entries)
	if resting != nil {
		t.rest(resting)
	}
	return t.log.Await(seq) // raft may commit the entries when this returns, so they must be on this node's disk too
}

// InstallSnapshot sends a snapshot, compressed where that is faster (package codec). Three kinds of
// nodes get none:
//
//   - A node that already has the snapshot's last entry. If its disk is full, it refuses new
//     entries. raft then assumes that it lacks earlier ones, too, and in the end sends the
//     snapshot. The node would refuse the snapshot for ever, because it must keep the later entries
//     that it has acknowledged.
//   - A node in a newer term. It would close the connection because it does not want the snapshot,
//     and this leader would not learn of the newer term.
//   - A node that does not answer. raft tries it again and again, and to prepare a snapshot takes a
//     walk over all keys.
//
// Snapshots are sent one at a time, unless one takes very long. Several at the same time would all
// arrive late, and no node can store entries before it has its whole snapshot.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	held, term := t.logs.Holds(string(id), req.LastLogIndex, req.LastLogTerm)
	if held || term > req.Term {
		resp.Term, resp.Success = max(term, req.Term), held
		return t.logs.CheckTerm(term)
	}
	if term == 0 && t.SendSnapshot != nil && !t.AnswersHeartbeats(string(id)) {
		return errors.New("the node does not answer")
	}
	select {
	case t.sending <- struct{}{}:
		defer func() { <-t.sending }()
	case <-time.After(snapshotTurn):
	case <-t.closing:
		return net.ErrClosed
	}
	send := func() error {
		return t.NetworkTransport.InstallSnapshot(id, target, codec.Compress(req), resp, codec.NewCompressor(data, req.Size, t.sent.add))
	}
	var err error
	if t.SendSnapshot == nil {
		err = send()
	} else {
		err = t.SendSnapshot(string(id), req, resp, data, send)
	}
	if err != nil && t.DamagedSnapshot != nil && strings.Contains(err.Error(), engine.ErrCorrupt.Error()) { // raft sends errors as text
		t.DamagedSnapshot()
	}
	return errors.Join(err, t.logs.CheckTerm(resp.Term))
}
