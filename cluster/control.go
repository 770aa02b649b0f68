package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/fsm"
)

// Control messages are rare and small, so they are JSON. Every answer contains the state of the
// answering node.
type controlRequest struct {
	Op        string            `json:"op"`
	From      string            `json:"from"`                 // node id
	ClusterID string            `json:"cluster_id,omitempty"` // opWelcome, opReject, opRemoved
	Node      string            `json:"node,omitempty"`       // opMember
	Addr      string            `json:"addr,omitempty"`       // opTwin: the peer address of From
	Index     uint64            `json:"index,omitempty"`      // opHolds, opExceeds, opCompare, opMember, opLeaderLost
	Term      uint64            `json:"term,omitempty"`       // opHolds, opExceeds, opLeaderLost: of the entry
	Point     fsm.Point         `json:"point,omitzero"`       // opCompare, opMember
	Time      int64             `json:"time,omitempty"`       // opState: if not 0, ask the leader for the time
	Set       *datadir.Founders `json:"set,omitempty"`        // opPrepare
	Reason    string            `json:"reason,omitempty"`     // opRefuse
	Level     int               `json:"level,omitempty"`      // opPromise, opWelcome: the feature level to promise
	Waiting   bool              `json:"waiting,omitempty"`    // opReadIndex: clients wait on the sender, so tell it of commits at once
	Everyone  bool              `json:"everyone,omitempty"`   // opReadIndex: a client waits for all nodes, so tell them too
	Claim     *confirm.Claim    `json:"claim,omitempty"`      // opReadIndex: if this holds, the sender finds the majority itself
	Admin     *AdminRequest     `json:"admin,omitempty"`      // opAdmin
	Trace     *traceRequest     `json:"trace,omitempty"`      // opTrace

	CurrentTerm uint64 `json:"current_term,omitempty"` // opLeaderLost

	// These fields are sent from feature level 3 on.
	Marks   *datadir.Marks   `json:"marks,omitempty"`   // opState, opStatus
	Heal    *healRequest     `json:"heal,omitempty"`    // opHeal
	Healing *datadir.Healing `json:"healing,omitempty"` // opWelcome: the node takes the place of a member
	Disk    *DiskState       `json:"disk,omitempty"`    // opRefuse: it will do so after a wait

	doubt string // opRemoved: the result of doubtRemoval
}

// The operations.
const (
	opState     = "state"
	opStatus    = "status"
	opFresh     = "fresh"      // would you agree to the set of an init?
	opPrepare   = "prepare"    // agree to a bootstrap set
	opReject    = "reject"     // promise never to agree to this bootstrap set
	opWelcome   = "welcome"    // become a member of an existing cluster
	opRefuse    = "refuse"     // the leader does not accept you, for this reason
	opRemoved   = "removed"    // an operator removed you from the cluster
	opMember    = "member"     // is that node a member?
	opReadIndex = "read-index" // confirm your leadership, and tell what you have applied
	opAdmin     = "admin"      // to the leader: carry out an operator's request
	opHolds     = "holds"      // does your log have this entry?
	opExceeds   = "exceeds"    // could you lead, and is your log later than one that ends with this entry?
	opCompare   = "compare"    // what does your log have at this entry?
	opHealth    = "health"     // to the leader: tell how many nodes the cluster can lose
	opPromise   = "promise"    // raise the format of your directory to this feature level
	opTwin      = "twin"       // two processes run as one node: tell where your log ends
	opTrace     = "trace"      // begin or end the trace of a write; needs feature level 1

	opReach      = "reach"       // which voters can you call? Earlier releases answer with an error
	opLeaderLost = "leader-lost" // have you lost the leader too, and where does your log end? Needs feature level 2

	// These need feature level 3.
	opHeal     = "heal"     // to the leader: may I give up my id and my data?
	opLog      = "log"      // where does your log end, and who votes in it?
	opOutdated = "outdated" // your directory is from an earlier life of your node
)

type controlAnswer struct {
	ClusterID string            `json:"cluster_id,omitempty"`
	Prepared  *datadir.Founders `json:"prepared,omitempty"`
	Removed   bool              `json:"removed,omitempty"`
	Joined    bool              `json:"joined,omitempty"` // identity.Joined
	OK        bool              `json:"ok"`
	Never     bool              `json:"never,omitempty"`  // opPrepare: the node has promised never to agree
	Reason    string            `json:"reason,omitempty"` // why OK is false
	LastIndex uint64            `json:"last_index,omitempty"`
	Now       int64             `json:"now,omitempty"`      // opReadIndex: the cluster's time, in ms
	Applied   uint64            `json:"applied,omitempty"`  // opState: unlike LastIndex, it includes what an earlier process of the node has applied
	Run       string            `json:"run,omitempty"`      // opTwin
	Point     fsm.Point         `json:"point,omitzero"`     // opCompare
	Term      uint64            `json:"term,omitempty"`     // opState, opTwin, opHolds, opLeaderLost
	Impaired  string            `json:"impaired,omitempty"` // opState: why the node cannot take part in a write; opLeaderLost: why it cannot lead
	Fullness  bitcask.Fullness  `json:"fullness,omitempty"` // opState, opStatus
	Clocks    clock.Reading     `json:"clocks,omitzero"`    // opState
	Status    *Status           `json:"status,omitempty"`   // opStatus
	Admin     *adminAnswer      `json:"admin,omitempty"`    // opAdmin
	Health    *Health           `json:"health,omitempty"`   // opHealth
	Trace     *traceAnswer      `json:"trace,omitempty"`    // opTrace

	Reached []string           `json:"reached,omitempty"` // opReach
	Syncs   saferaft.SyncTimes `json:"syncs,omitzero"`    // opState, opStatus

	Unconfirmed bool `json:"unconfirmed,omitempty"` // opReadIndex: the claim holds, and the leader has asked nobody
	Electing    bool `json:"electing,omitempty"`    // opLeaderLost: an election that ends the sender's term has begun

	Marks     *datadir.Marks `json:"marks,omitempty"`     // opState, opStatus
	Sidelined bool           `json:"sidelined,omitempty"` // opState, opStatus: the node takes no part in any majority
	Disk      *DiskState     `json:"disk,omitempty"`      // opState, opLog
	Replaces  string         `json:"replaces,omitempty"`  // opState: the id whose place a leader has promised to this node
	Heal      *healAnswer    `json:"heal,omitempty"`      // opHeal; only a leader sends it
	Log       *logReport     `json:"log,omitempty"`       // opLog; nil if the log cannot be read

	// These fields are as in Status. Releases without levels send none of them.
	MaxLevel   int    `json:"max_level,omitempty"`
	Level      int    `json:"level,omitempty"`       // opState
	LevelWaits string `json:"level_waits,omitempty"` // opState
}

// controlTimeout limits one message to one node.
const controlTimeout = time.Second

// HandleControl answers a control message. The parameter from, the id of the sender, appears only
// in an error.
func (n *Node) HandleControl(ctx context.Context, from string, data []byte) ([]byte, error) {
	var req controlRequest
	if err := json.Unmarshal(data, &req); err != nil {
		return nil, fmt.Errorf("control message from %q is not understood: %w", from, err)
	}
	if s := n.group.instance(); s != nil {
		s.callers.note(req.From)
	}
	a, err := n.answer(ctx, &req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// answer answers a control message, which may be from this node itself.
func (n *Node) answer(ctx context.Context, req *controlRequest) (controlAnswer, error) {
	switch { // these operations wait for other nodes, so they must not hold n.serving
	case req.Op == opAdmin:
		return n.members.answerAdmin(ctx, req)
	case req.Op == opReadIndex:
		if req.Waiting {
			n.group.tellCommits(req.From)
		}
		if req.Everyone {
			n.group.tellCommitsToAll()
		}
		return n.answerReadIndex(ctx, req.Claim)
	case req.Op == opTrace:
		return n.answerTrace(ctx, req.Trace)
	case req.Op == opReach:
		return n.answerReach(ctx)
	case req.Op == opHealth:
		return controlAnswer{ClusterID: n.ClusterID(), OK: true, Health: n.members.health(ctx)}, nil
	case req.Op == opHeal:
		return controlAnswer{ClusterID: n.ClusterID(), OK: true, Heal: n.members.answerHeal(ctx, req.From, req.Heal)}, nil
	case req.Op == opRemoved && !n.Removed():
		req.doubt = n.doubtRemoval(ctx)
	case req.Op == opTwin && req.Addr != "":
		n.meetTwin(ctx, req.Addr, "")
	case req.Op == opState && req.Time != 0:
		n.followClock(ctx)
	}
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return controlAnswer{}, ErrClosed
	}
	before := n.identity.Get()
	n.witness.hear(req.From, req.Marks)
	a := controlAnswer{OK: true}
	if err := n.control(req, &a); err != nil {
		return controlAnswer{}, err
	}
	if carriesMarks(req.Op) {
		a.Marks, a.Syncs, a.Sidelined = n.witness.tell(), n.group.watch.Syncs(), n.group.takesPart() != nil
		a.Fullness = n.group.store.Fullness()
	}
	id := n.identity.Get()
	if !reflect.DeepEqual(id, before) {
		n.wake.Notify() // only after a change: otherwise two nodes that ask each other would never rest
	}
	a.ClusterID, a.Prepared, a.Removed, a.Joined = id.ClusterID, id.Prepared, id.Removed, id.Joined
	a.MaxLevel = n.levels.supported()
	return a, nil
}

func carriesMarks(op string) bool { return op == opState || op == opStatus }

func (n *Node) control(req *controlRequest, a *controlAnswer) error {
	switch req.Op {
	case opState:
		a.Impaired, a.Applied = n.group.impaired(), n.group.AppliedIndex()
		if s := n.group.instance(); s != nil {
			a.LastIndex, a.Term = s.raft.AppliedIndex(), s.raft.CurrentTerm()
			a.Impaired = cmp.Or(a.Impaired, s.transport.OutOfTouch(s.raft.State(), n.group.Slack()))
		}
		a.Clocks = n.group.clock.Read()
		a.Level, a.LevelWaits = n.group.Level(), n.levels.waitsFor()
		a.Disk = n.diskState()
		if h := n.identity.Get().Healing; h != nil {
			a.Replaces = h.Replaces
		}
	case opLog:
		a.Impaired, a.Disk, a.Log = n.group.impaired(), n.diskState(), n.group.reportLog()
	case opOutdated:
		return n.outdated(req, a)
	case opPromise:
		return n.levels.promise(req.Level, a)
	case opStatus:
		status := n.status()
		a.Status = &status
	case opFresh:
		a.Reason = n.whyNotFresh()
		a.OK = a.Reason == ""
	case opPrepare:
		return n.boot.prepare(req.Set, a)
	case opReject:
		return n.boot.reject(req.ClusterID, a)
	case opWelcome:
		return n.welcomed(req, a)
	case opRefuse:
		n.setRefusal(req.Reason)
		n.claim.Store(req.Disk)
	case opHolds:
		a.Term = n.group.term()
		if !n.group.hasEntry(req.Index, req.Term) {
			a.refuse("it has no entry %d of term %d", req.Index, req.Term)
		}
	case opExceeds:
		a.OK = n.group.exceeds(req.Index, req.Term)
	case opLeaderLost:
		s := n.group.instance()
		if s == nil {
			return errRestart
		}
		s.failover.answer(req, a)
	case opMember:
		s := n.group.instance()
		if s == nil || n.Removed() {
			return errRestart // this node does not know who is a member
		}
		if n.group.includes(req.Index, req.Point) == triage.More {
			return errors.New("the other node has committed entries that this one lacks")
		}
		if _, isMember := findServer(s.servers(), req.Node); !isMember {
			a.refuse("%s is no member", datadir.NameOf(req.Node))
		}
	case opCompare:
		a.Point = n.group.comparePoint(req)
	case opTwin:
		a.Run = n.run
		a.LastIndex, a.Term = n.group.logEnd()
	case opRemoved:
		return n.removed(req, a)
	default:
		return fmt.Errorf("control operation %q is not known", req.Op)
	}
	return nil
}

func (a *controlAnswer) refuse(format string, args ...any) {
	a.OK, a.Reason = false, fmt.Sprintf(format, args...)
}

// welcomed makes this node a member of the leader's cluster.
func (n *Node) welcomed(req *controlRequest, a *controlAnswer) error {
	if req.ClusterID == "" {
		return fmt.Errorf("welcome from %q without a cluster id", req.From)
	}
	if req.Level > n.levels.supported() {
		a.refuse("it supports only level %d", n.levels.supported())
		return nil
	}
	return n.identity.Update(func(id *datadir.Identity) error {
		switch {
		case id.ClusterID == req.ClusterID:
		case id.ClusterID != "":
			a.refuse("it belongs to cluster %s", id.ClusterID)
		case id.Prepared != nil:
			a.refuse("it takes part in founding cluster %s", id.Prepared.ClusterID)
		default:
			id.ClusterID = req.ClusterID
			n.log.Info("welcomed into a cluster", "cluster_id", req.ClusterID, "by", req.From)
		}
		if a.OK {
			id.Format = max(id.Format, req.Level)
			n.claim.Store(nil)
		}
		if a.OK && req.Healing != nil && id.Healing == nil {
			id.Healing = &datadir.Healing{Fault: datadir.Empty, Replaces: req.Healing.Replaces, Bytes: req.Healing.Bytes, Began: time.Now().UTC()}
		}
		return nil
	})
}

// removed records that an operator removed this node from its cluster.
func (n *Node) removed(req *controlRequest, a *controlAnswer) error {
	if own := n.ClusterID(); own == "" || own != req.ClusterID {
		a.refuse("it belongs to cluster %q", own)
		return nil
	}
	if req.doubt != "" {
		a.refuse("%s", req.doubt)
		return nil
	}
	return n.noteRemoved(req.From)
}

// doubtRemoval returns why this node does not believe that it was removed, or "" if it does. A
// removal is final, and any node can claim that there was one. So this node asks the voters that it
// knows: most of those that answer must confirm the removal. A voter's answer counts only if that
// voter has everything that this node knows to be committed. Otherwise the voter's data may be from
// a time before this node was a member.
func (n *Node) doubtRemoval(ctx context.Context) string {
	servers := n.group.servers()
	if len(servers) == 0 && n.group.instance() == nil {
		return errRestart.Error()
	}
	voters, votes := votersOf(servers, n.ID())
	if len(voters) == 0 && !votes {
		return "" // it has no log yet, so it has nothing to lose
	}
	index := n.group.AppliedIndex()
	req := controlRequest{Op: opMember, Node: n.ID(), Index: index, Point: n.group.logs.Point(index)}
	balance, left := 0, len(voters)
	for a := range askAll(ctx, n.ask, voters, req) {
		switch {
		case a.err != nil:
		case a.OK:
			balance++
		default:
			balance--
		}
		if left--; -balance > left {
			break // the other answers cannot change the result
		}
	}
	if balance < 0 {
		return ""
	}
	return "the voters that it knows do not confirm that it was removed"
}

// followClock takes the time from the leader, not from the request: any node can send a request,
// and a wrong time would expire keys.
func (n *Node) followClock(ctx context.Context) {
	leader, _, _, ok := n.group.Leader()
	if !ok || leader == n.ID() {
		return
	}
	if a, err := n.ask(ctx, leader, controlRequest{Op: opState}); err == nil && a.Clocks.Cluster != 0 {
		n.group.steady.Look()
		n.group.clock.Follow(a.Clocks.Cluster)
	}
}

// asker sends a control message to one node and returns its answer.
type asker func(ctx context.Context, id string, req controlRequest) (controlAnswer, error)

// answerOf is the answer of one of several nodes, or the error that came instead.
type answerOf struct {
	id string
	controlAnswer
	err error
}

// askAll asks several nodes in parallel, and yields their answers as they arrive.
func askAll(ctx context.Context, ask asker, ids []string, req controlRequest) iter.Seq[answerOf] {
	return func(yield func(answerOf) bool) {
		answers := make(chan answerOf, len(ids))
		for _, id := range ids {
			go func() { // ends when the node has answered, or the time is over
				a, err := ask(ctx, id, req)
				answers <- answerOf{id, a, err}
			}()
		}
		for range ids {
			if !yield(<-answers) {
				return
			}
		}
	}
}

// ask sends a control message to a node, which may be this node itself, and returns the answer.
func (n *Node) ask(ctx context.Context, node string, req controlRequest) (controlAnswer, error) {
	return n.askWithin(ctx, controlTimeout, node, req)
}

func (n *Node) askWithin(ctx context.Context, timeout time.Duration, node string, req controlRequest) (controlAnswer, error) {
	if node == n.ID() {
		return n.answer(ctx, &req)
	}
	addr, err := n.addrs.DialAddr(node)
	if err != nil {
		return controlAnswer{}, err
	}
	return n.askAt(ctx, timeout, addr, req)
}

// askAt is askWithin for a node at the given address, id@host:port.
func (n *Node) askAt(ctx context.Context, timeout time.Duration, addr string, req controlRequest) (controlAnswer, error) {
	req.From = n.ID()
	if carriesMarks(req.Op) {
		req.Marks = n.witness.tell()
	}
	data, err := json.Marshal(req)
	if err != nil {
		return controlAnswer{}, fmt.Errorf("encode %s: %w", req.Op, err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sent := time.Now()
	data, err = n.cfg.Peers.Call(ctx, addr, Control, data)
	if err != nil {
		return controlAnswer{}, fmt.Errorf("%s: %w", req.Op, err) // the error contains addr
	}
	var a controlAnswer
	if err := json.Unmarshal(data, &a); err != nil {
		return controlAnswer{}, fmt.Errorf("answer of %s to %s is not understood: %w", addr, req.Op, err)
	}
	from, _, _ := strings.Cut(addr, "@")
	n.witness.hear(from, a.Marks)
	if carriesMarks(req.Op) {
		n.witness.judgeRelease(from, &a)
	}
	if carriesMarks(req.Op) && req.Time == 0 { // these are answered at once
		n.peers.note(from, time.Since(sent), a.Syncs, a.Sidelined || a.Fullness != bitcask.HasRoom)
	}
	return a, nil
}
