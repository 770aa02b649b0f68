package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// hopelessTime is how long a Patient goes on when too many voters are damaged. Meanwhile the others
// learn of its damage too, and a leader may still agree.
const hopelessTime = 5 * time.Second

// Patient is a member whose store or votes cannot be opened. It runs no raft, and changes no file.
// It tells the other nodes what has happened, and asks the leader whether it may heal (heal.go).
type Patient struct {
	node   *Node // without a group
	fault  datadir.Fault
	detail string
	marks  datadir.Marks
}

// OpenPatient starts a Patient in place of a node that Open has refused with the given cause. It
// returns an error if the node cannot heal that. cfg.OnHeal must be set, but is not called.
func OpenPatient(cfg Config, cause error) (*Patient, error) {
	n, err := newNode(cfg)
	if err != nil {
		return nil, err
	}
	p := &Patient{node: n, fault: datadir.FaultOf(cause)}
	p.detail, _, _ = strings.Cut(cause.Error(), "; "+datadir.Rejoin)
	if marks, err := datadir.ReadMarks(n.cfg.Host.Disk(), n.cfg.Dir); err == nil && marks.ClusterID == n.ClusterID() {
		p.marks = marks
	}
	if err = n.CanHeal(p.fault); err == nil {
		err = n.gossip.Start(n.gossipOptions(), n.describeSelf(), slices.Concat(n.cfg.Join, n.addrs.Seeds))
	}
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.log.Error("this node cannot use its data, and has changed nothing; it heals as soon as the other nodes are a healthy majority", "error", p.detail)
	return p, nil
}

// ClusterID returns the id of the node's cluster.
func (p *Patient) ClusterID() string { return p.node.ClusterID() }

// State says what has happened, and what the healing waits for.
func (p *Patient) State() *DiskState {
	d := &DiskState{Fault: p.fault, Detail: p.detail, Since: p.node.opened, Stage: StageWaiting, Waits: "a leader"}
	if why := p.node.hindrance.Load(); why != nil {
		d.Stage, d.Waits = why.stage, why.text
	}
	return d
}

// Wait returns when the leader has agreed. The caller then passes the result to
// datadir.BeginHealing. An error says why the node will not heal.
func (p *Patient) Wait(ctx context.Context) (datadir.Healing, error) {
	n := p.node
	own := p.marks.Of[n.ID()]
	for hopeful := time.Now(); ; {
		a := &healAnswer{Waits: fmt.Sprintf("--replace-after (%s), because its volume may only be late", n.cfg.Timing.Replace)}
		if p.fault != datadir.Empty || time.Since(n.opened) >= n.cfg.Timing.Replace {
			a = n.askLeaderToHeal(ctx, own.Index, fsm.Point{Term: own.Term, Start: p.marks.Start, Committed: true})
		}
		why := a.hindrance()
		if why == nil {
			return n.healingOf(p.fault, p.detail, a), nil
		}
		if a.Removed || a.LastCopy {
			return datadir.Healing{}, errors.New(a.Refusal)
		}
		if !p.hopeless(ctx) {
			hopeful = time.Now()
		} else if time.Since(hopeful) >= hopelessTime {
			return datadir.Healing{}, errors.New("the voters without damage are no majority")
		}
		n.hinder(*why)
		if !wait.For(ctx, n.cfg.Timing.Reconcile) {
			return datadir.Healing{}, context.Cause(ctx)
		}
	}
}

// hopeless reports whether so many voters are damaged that the others could never be a majority.
func (p *Patient) hopeless(ctx context.Context) bool {
	n, voters := p.node, p.marks.Voters
	if len(voters) == 0 {
		voters = append(n.others(), n.ID())
	}
	others := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return id == n.ID() })
	left := len(others)
	for a := range askAll(ctx, n.ask, others, controlRequest{Op: opState}) {
		if a.err == nil && a.Disk.Troubled() && a.Disk.Fault == datadir.Damaged && a.Disk.Stage != StageCopying {
			left--
		}
	}
	return left < quorumOf(len(voters))
}

// HandleControl answers the questions for the node's state.
func (p *Patient) HandleControl(_ context.Context, from string, data []byte) ([]byte, error) {
	var req controlRequest
	if err := json.Unmarshal(data, &req); err != nil {
		return nil, fmt.Errorf("control message from %q is not understood: %w", from, err)
	}
	n, disk := p.node, p.State()
	id := n.identity.Get()
	a := controlAnswer{ClusterID: id.ClusterID, Joined: id.Joined, OK: true, MaxLevel: max(n.cfg.MaxLevel, id.Format)}
	switch req.Op {
	case opState:
		a.Impaired, a.Sidelined, a.Disk = faultText(p.fault, p.detail), true, disk
	case opStatus:
		a.Status = &Status{
			ID: id.Name, RaftID: id.ID, Role: RoleCandidate, RespAddr: n.cfg.RespAddr, HTTPAddr: n.cfg.HTTPAddr, PeerAddr: n.cfg.PeerAddr,
			Version: n.cfg.Version, ClusterID: id.ClusterID, LastContactMS: -1, MaxLevel: a.MaxLevel, Problem: disk.String(), Disk: disk,
		}
	default:
		return nil, errors.New(faultText(p.fault, p.detail))
	}
	return json.Marshal(a)
}

// Close leaves gossip.
func (p *Patient) Close() error {
	p.node.cancel()
	return p.node.gossip.Close()
}
