package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// DamagedNode is a member whose store or votes cannot be opened. It runs no raft, and
// changes no data. It tells the other nodes what has happened, and asks the leader whether it may
// heal (heal.go).
type DamagedNode struct {
	node       *Node // without a group
	fault      datadir.Fault
	detail     string
	watermarks datadir.Watermarks
	files      string // datadir.Outline at the beginning
	unread     bool   // the disk has failed a read, and may recover
}

// rereadAfter is how long a damaged node waits before it tries its unreadable files again.
const rereadAfter = 30 * time.Second

// OpenDamagedNode starts a DamagedNode in place of a node that Open has refused with the given
// cause. It returns an error if the node cannot heal that. cfg.OnHeal must be set, but is not
// called.
func OpenDamagedNode(cfg Config, cause error) (*DamagedNode, error) {
	n, err := newNode(cfg)
	if err != nil {
		return nil, err
	}
	p := &DamagedNode{node: n, fault: datadir.FaultOf(cause), files: datadir.Outline(n.cfg.Host.Disk(), n.cfg.Dir)}
	p.unread = errors.Is(cause, vfs.ErrUnreadable)
	p.detail, _, _ = strings.Cut(cause.Error(), "; "+datadir.RejoinAdvice)
	if watermarks, err := datadir.ReadWatermarks(n.cfg.Host.Disk(), n.cfg.Dir); err == nil && watermarks.ClusterID == n.ClusterID() {
		p.watermarks = watermarks
	}
	if err = n.CanHeal(p.fault); err == nil {
		err = n.startGossip(false)
	}
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.log.Error("this node cannot use its data, and has changed nothing; it asks the other nodes whether it may heal", "error", p.detail)
	return p, nil
}

// ClusterID returns the id of the node's cluster.
func (p *DamagedNode) ClusterID() string { return p.node.ClusterID() }

// State says what has happened, and what the healing waits for.
func (p *DamagedNode) State() *DiskState {
	side := &quarantineCause{fault: p.fault, detail: p.detail, since: p.node.opened}
	if p.node.identity.Get().LastCopy {
		side.fault, side.detail = datadir.LastCopy, "it had committed entries that the cluster lacks, and "+faultText(p.fault, p.detail)
	}
	return waiting(side, p.node.step.Load())
}

// Wait returns when the leader has agreed. The caller then passes the result to
// datadir.BeginHealing. After datadir.ErrReplaced, the files may have changed, and the caller
// should open them again. Any other error says why the node will not heal.
func (p *DamagedNode) Wait(ctx context.Context) (datadir.Healing, error) {
	n := p.node
	own := p.watermarks.Of[n.ID()]
	for {
		c := triage.Case{Node: triage.Member{Fault: p.fault}}
		if p.fault == datadir.Empty && time.Since(n.opened) < n.cfg.Timing.Replace {
			c.Late = fmt.Sprintf("--replace-after (%s)", n.cfg.Timing.Replace)
		}
		d := n.decide(ctx, c, own.Index, fsm.Point{Term: own.Term, Start: p.watermarks.Start, Committed: true})
		switch {
		case datadir.Outline(n.cfg.Host.Disk(), n.cfg.Dir) != p.files:
			return datadir.Healing{}, datadir.ErrReplaced
		case d.leader.Removed:
			return datadir.Healing{}, errors.New(d.Reason)
		case d.Action == triage.Heal:
			d.KeepFiles = d.KeepFiles || own.Index == 0 // without watermarks, nobody knows what the node has committed
			return n.healingOf(p.fault, p.detail, d), nil
		case p.unread && time.Since(n.opened) > rereadAfter:
			return datadir.Healing{}, datadir.ErrReplaced
		case d.Action == triage.Keep:
			if err := n.identity.Update(func(id *datadir.Identity) error { id.LastCopy = true; return nil }); err != nil {
				return datadir.Healing{}, fmt.Errorf("%s, and that cannot be saved: %w", d.Reason, err)
			}
		}
		n.noteStep(d.Step)
		if !wait.For(ctx, n.cfg.Timing.Reconcile) {
			return datadir.Healing{}, context.Cause(ctx)
		}
	}
}

// HandleControl answers the requests for the node's state.
func (p *DamagedNode) HandleControl(_ context.Context, from string, data []byte) ([]byte, error) {
	req, err := decodeEnvelope(from, data)
	if err != nil {
		return nil, err
	}
	n, disk := p.node, p.State()
	id := n.identity.Get()
	head := answerHead{ClusterID: id.ClusterID, Joined: id.Joined, OK: true, MaxLevel: max(n.cfg.MaxLevel, id.Format)}
	report, impaired := nodeReport{Quarantined: true}, faultText(disk.Fault, disk.Detail)
	switch req.Op {
	case opState:
		return json.Marshal(stateAnswer{answerHead: head, nodeReport: report, Impaired: impaired, Disk: disk})
	case opLog:
		return json.Marshal(logAnswer{answerHead: head, Quarantined: true, Impaired: impaired, Disk: disk})
	case opStatus:
		return json.Marshal(statusAnswer{answerHead: head, nodeReport: report, Floor: keyspace.FloorLevel, Status: &Status{
			ID: id.Name, RaftID: id.ID, Role: RoleCandidate, RespAddr: n.cfg.RespAddr, HTTPAddr: n.cfg.HTTPAddr, PeerAddr: n.cfg.PeerAddr,
			Version: n.cfg.Version, ClusterID: id.ClusterID, LastContactMS: -1, MaxLevel: head.MaxLevel, Problem: disk.String(), Disk: disk,
		}})
	}
	return nil, errors.New(faultText(p.fault, p.detail))
}

// Close leaves gossip.
func (p *DamagedNode) Close() error {
	p.node.cancel()
	return p.node.gossip.Close()
}
