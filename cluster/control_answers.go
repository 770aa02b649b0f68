package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/triage"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// This file has the method answer of each control request, in the order of control_messages.go.

// answerLocally runs fill while the node cannot close, and adds the node's identity to the answer.
// The answer is OK unless fill refuses. It holds n.serving, so fill must not wait for another node.
func (n *Node) answerLocally(a *answerHead, fill func() error) error {
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return ErrClosed
	}
	before := n.identity.Get()
	a.OK = true
	if err := fill(); err != nil {
		return err
	}
	id := n.identity.Get()
	if !reflect.DeepEqual(id, before) {
		n.wake.Notify() // only after a change: otherwise two nodes that ask each other would never rest
	}
	a.ClusterID, a.Prepared, a.Removed, a.Joined = id.ClusterID, id.Prepared, id.Removed, id.Joined
	a.MaxLevel = n.levels.supported()
	return nil
}

// accepted begins an answer that involves other nodes.
func (n *Node) accepted() answerHead { return answerHead{ClusterID: n.ClusterID(), OK: true} }

func (n *Node) report() nodeReport {
	return nodeReport{
		delayReport: n.group.monitor.report(),
		Watermarks:  n.watermarks.tell(),
		Syncs:       n.group.watch.Syncs(),
		Quarantined: n.group.quarantine.takesPart() != nil,
		Fullness:    n.group.store.Fullness(),
		ReserveUse:  n.group.store.ReserveUse(),
		Backlog:     n.group.ownBacklog(),
		SlowCommits: n.group.pace.hasSlowCommits(),
		Memory:      n.group.memory.own(),
	}
}

func (req stateRequest) answer(ctx context.Context, n *Node, _ string, a *stateAnswer) error {
	if req.Time != 0 {
		n.followClock(ctx)
	}
	return n.answerLocally(&a.answerHead, func() error {
		a.Impaired, a.Applied = n.group.impaired(), n.group.AppliedIndex()
		if o, hindered := errors.AsType[*obstacle](n.group.snapshotObstacle()); hindered {
			a.Impaired, a.NoRoom = cmp.Or(a.Impaired, o.text), n.group.declinesSnapshot()
		}
		if s := n.group.instance(); s != nil {
			a.LastIndex, a.Term = s.raft.AppliedIndex(), s.raft.CurrentTerm()
			a.Impaired = cmp.Or(a.Impaired, s.outOfTouch())
		}
		a.Clocks = n.group.clock.Read()
		a.Sorting = !n.group.store.InOrder()
		id := n.identity.Get()
		a.Level, a.Promised = n.group.Level(), id.Format
		if a.Level < n.levels.supported() {
			a.Upgrade = &id.Upgrade
		}
		a.LevelWaits = n.levels.ask(*cmp.Or(req.Need, &downgrade.Need{Level: a.Level + 1}))
		a.Disk, a.NewVolume = n.diskState(), n.cfg.Host.NewVolume
		if h := id.Healing; h != nil {
			a.Replaces = h.Replaces
		}
		a.nodeReport = n.report()
		a.SkipDue = n.group.skips.due.Load() // last: it is set before a quarantine ends
		return nil
	})
}

func (statusRequest) answer(_ context.Context, n *Node, _ string, a *statusAnswer) error {
	return n.answerLocally(&a.answerHead, func() error {
		a.Status, a.Floor = new(n.status()), keyspace.FloorLevel
		a.nodeReport = n.report()
		return nil
	})
}

func (healthRequest) answer(ctx context.Context, n *Node, _ string, a *healthAnswer) error {
	a.answerHead = n.accepted()
	a.Health = n.members.health(ctx)
	return nil
}

func (req reachRequest) answer(ctx context.Context, n *Node, from string, a *reachAnswer) error {
	s := n.group.instance()
	if s == nil {
		return errRestart
	}
	a.answerHead = n.accepted()
	a.Impaired = s.failover.cannotLead()
	s.tryLinks(ctx, from, req, a)
	return nil
}

func (req readIndexRequest) answer(ctx context.Context, n *Node, from string, a *readIndexAnswer) error {
	if req.Waiting {
		n.group.tellCommits(from)
	}
	if req.Everyone {
		n.group.tellCommitsToAll()
	}
	a.answerHead = n.accepted()
	return n.answerReadIndex(ctx, req.Claim, a)
}

func (req holdsRequest) answer(_ context.Context, n *Node, _ string, a *holdsAnswer) error {
	return n.answerLocally(&a.answerHead, func() error {
		a.Term, a.Sorting = n.group.term(), !n.group.store.InOrder()
		if !n.group.hasEntry(req.Index, req.Term) {
			a.refuse("it has no entry %d of term %d", req.Index, req.Term)
		}
		return nil
	})
}

func (req exceedsRequest) answer(_ context.Context, n *Node, _ string, a *exceedsAnswer) error {
	return n.answerLocally(&a.answerHead, func() error {
		a.OK, a.Voters = n.group.exceeds(req.Index, req.Term), map[string]string{}
		for _, id := range (replicas{n.group}).OtherVoters() {
			if addr := n.addrs.Get(id).PeerAddr; addr != "" {
				a.Voters[id] = addr
			}
		}
		return nil
	})
}

func (req leaderLostRequest) answer(_ context.Context, n *Node, from string, a *leaderLostAnswer) error {
	return n.answerLocally(&a.answerHead, func() error {
		s := n.group.instance()
		if s == nil {
			return errRestart
		}
		s.failover.answer(from, req, a)
		return nil
	})
}

func (freshRequest) answer(_ context.Context, n *Node, _ string, a *answerHead) error {
	return n.answerLocally(a, func() error {
		a.Reason = n.whyNotFresh()
		a.OK = a.Reason == ""
		return nil
	})
}

func (req prepareRequest) answer(_ context.Context, n *Node, _ string, a *prepareAnswer) error {
	return n.answerLocally(&a.answerHead, func() error { return n.boot.prepare(req.Set, a) })
}

func (req rejectRequest) answer(_ context.Context, n *Node, _ string, a *answerHead) error {
	return n.answerLocally(a, func() error { return n.boot.reject(req.ClusterID, a) })
}

func (req welcomeRequest) answer(_ context.Context, n *Node, from string, a *answerHead) error {
	return n.answerLocally(a, func() error { return n.welcomed(from, req, a) })
}

func (req refuseRequest) answer(_ context.Context, n *Node, _ string, a *answerHead) error {
	return n.answerLocally(a, func() error {
		n.setRefusal(req.Reason)
		n.claim.Store(req.Disk)
		return nil
	})
}

func (drainRequest) answer(ctx context.Context, n *Node, _ string, a *answerHead) error {
	*a = n.accepted()
	a.OK = n.cfg.Host.Drain != nil
	if a.OK {
		ctx, cancel := context.WithTimeout(ctx, n.group.drainTime())
		defer cancel()
		n.cfg.Host.Drain(ctx)
	}
	return nil
}

func (req removedRequest) answer(ctx context.Context, n *Node, from string, a *answerHead) error {
	doubt := ""
	if !n.Removed() {
		doubt = n.doubtRemoval(ctx)
	}
	return n.answerLocally(a, func() error {
		switch own := n.ClusterID(); {
		case own == "" || own != req.ClusterID:
			a.refuse("it belongs to cluster %q", own)
		case doubt != "":
			a.refuse("%s", doubt)
		default:
			return n.noteRemoved(from)
		}
		return nil
	})
}

func (req memberRequest) answer(_ context.Context, n *Node, _ string, a *answerHead) error {
	return n.answerLocally(a, func() error {
		s := n.group.instance()
		if s == nil || n.Removed() {
			return errRestart // this node does not know who is a member
		}
		if n.group.divergence.includes(req.Index, req.Point) == triage.More {
			return errors.New("the other node has committed entries that this one lacks")
		}
		if _, isMember := findServer(s.servers(), req.Node); !isMember {
			a.refuse("%s is no member", datadir.NameOf(req.Node))
		}
		return nil
	})
}

func (req promiseRequest) answer(_ context.Context, n *Node, _ string, a *answerHead) error {
	return n.answerLocally(a, func() error { return n.levels.promise(req.Level, a) })
}

func (req twinRequest) answer(ctx context.Context, n *Node, _ string, a *twinAnswer) error {
	if req.Addr != "" {
		n.meetTwin(ctx, req.Addr, "")
	}
	return n.answerLocally(&a.answerHead, func() error {
		a.Run = n.run
		a.LastIndex, a.Term = n.group.logEnd()
		return nil
	})
}

func (req compareRequest) answer(_ context.Context, n *Node, _ string, a *compareAnswer) error {
	return n.answerLocally(&a.answerHead, func() error {
		a.Point = n.group.divergence.comparePoint(req)
		return nil
	})
}

func (req logRequest) answer(_ context.Context, n *Node, from string, a *logAnswer) error {
	return n.answerLocally(&a.answerHead, func() (err error) {
		if req.Piece != nil {
			a.Piece, err = n.exports.read(n, from, *req.Piece)
			return err
		}
		a.Impaired, a.Disk, a.Log = n.group.impaired(), n.diskState(), n.group.reportLog()
		return nil
	})
}

func (req outdatedRequest) answer(_ context.Context, n *Node, from string, a *answerHead) error {
	return n.answerLocally(a, func() error { return n.outdated(from, req, a) })
}

func (req healRequest) answer(ctx context.Context, n *Node, from string, a *healAnswer) error {
	a.answerHead = n.accepted()
	a.Heal = n.members.answerHeal(ctx, from, req.Heal)
	return nil
}

func (req adminRequest) answer(ctx context.Context, n *Node, _ string, a *adminAnswer) error {
	if req.Admin == nil {
		return errors.New("an administrative request is empty")
	}
	a.answerHead = n.accepted()
	a.Admin = packAdmin(n.members.administer(ctx, *req.Admin))
	return nil
}

func (req traceRequest) answer(ctx context.Context, n *Node, _ string, a *traceAnswer) error {
	if req.Trace == nil {
		return errors.New("a request for a trace is empty")
	}
	a.answerHead = n.accepted()
	a.Trace = n.answerTrace(ctx, req.Trace)
	return nil
}

// welcomed makes this node a member of the leader's cluster.
func (n *Node) welcomed(from string, req welcomeRequest, a *answerHead) error {
	if req.ClusterID == "" {
		return fmt.Errorf("welcome from %q without a cluster id", from)
	}
	if n.cfg.Alone {
		a.refuse("%s", standsAlone(n.ID(), n.addrs.Alive()))
		n.setRefusal(a.Reason)
		return nil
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
			a.refuse("it is bootstrapping cluster %s", id.Prepared.ClusterID)
		default:
			id.ClusterID = req.ClusterID
			n.log.Info("joined a cluster: its leader has accepted this node, and sends it the data", "cluster_id", req.ClusterID, "by", from)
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
	req := memberRequest{Node: n.ID(), Index: index, Point: n.group.logs.Point(index)}
	balance, left := 0, len(voters)
	for r := range askAll(ctx, n.send, voters, req) {
		switch {
		case r.err != nil:
		case r.answer.OK:
			balance++
		default:
			balance--
		}
		left--
		if -balance > left {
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
	if a, err := ask(ctx, n.send, leader, stateRequest{}); err == nil && a.Clocks.Cluster != 0 {
		n.group.steady.Look()
		n.group.clock.Follow(a.Clocks.Cluster)
	}
}
