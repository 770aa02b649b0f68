package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
)

// Three faults get one cure. A node whose directory is damaged, set back or empty comes back as a
// new node under its old name, and gets the data as a standby does. This file has the node's part,
// and succession.go the leader's.
//
//  1. The node asks the leader (opHeal). The leader agrees only if the other voters are a healthy
//     majority that has all entries which the node has committed. Until then no file changes.
//  2. The node's owner stops it (Config.OnHeal), and starts it again with a new id and an empty
//     store (datadir.BeginHealing). The old files are set aside.
//  3. The leader adds the new id as a standby, removes the old one, and gives the standby a vote
//     when it has caught up.
//  4. The node deletes the old files when it has everything.
//
// An empty directory has a new id already, and begins at step 3.
//
// Why this is safe. To Raft, the old id is a node that has crashed for good, and the new id is a
// new node. So whatever the directory has forgotten does not matter. The old id never votes,
// acknowledges or confirms again, in any term. The new id has no vote in any configuration until a
// majority without it has committed one, and by then it has that majority's log and term. Each step
// is an ordinary change of the membership, so a step at the wrong time costs availability at worst.

// Stage says how far a healing is.
type Stage string

// The stages.
const (
	StageWaiting Stage = "waiting" // it begins by itself when DiskState.Waits is there
	StageCopying Stage = "copying" // the node is getting the data again
	StageHealed  Stage = "healed"
	StageManual  Stage = "manual" // a person must act
)

// DiskState says what has happened to a node's data directory. Tools read the JSON names.
type DiskState struct {
	Fault  datadir.Fault `json:"fault"`
	Detail string        `json:"detail,omitempty"`
	Stage  Stage         `json:"stage"`
	Since  time.Time     `json:"since,omitzero"` // when the stage began
	// Waits is what the healing waits for, or why a person must act.
	Waits string `json:"waits,omitempty"`
	// CopiedBytes and TotalBytes are estimates, for StageCopying.
	CopiedBytes int64 `json:"copied_bytes,omitempty"`
	TotalBytes  int64 `json:"total_bytes,omitempty"`
}

// Troubled reports whether there is a fault that is not healed yet. d may be nil.
func (d *DiskState) Troubled() bool { return d != nil && d.Stage != StageHealed }

func (d *DiskState) String() string {
	switch d.Stage {
	case StageCopying:
		return fmt.Sprintf("it is healing, because its data directory was %s: it has copied about %d of %d MiB", faultWord(d.Fault), d.CopiedBytes/mib, d.TotalBytes/mib)
	case StageHealed:
		return fmt.Sprintf("it was healed at %s, because its data directory was %s", d.Since.Format(time.RFC3339), faultWord(d.Fault))
	case StageWaiting:
		return faultText(d.Fault, d.Detail) + "; the healing waits for " + d.Waits
	}
	return faultText(d.Fault, d.Detail) + "; it does not heal by itself: " + d.Waits
}

func faultWord(fault datadir.Fault) string {
	if fault == datadir.SetBack {
		return "set back"
	}
	return string(fault)
}

func faultText(fault datadir.Fault, detail string) string {
	switch fault {
	case datadir.Damaged:
		return "it has damaged data: " + detail
	case datadir.LastCopy:
		return "acknowledged writes may be lost, and it has the last copy of them: " + detail
	}
	return "its data directory was " + faultWord(fault) + ": " + detail
}

// healedShown is how long the status tells of a healing that has ended.
const healedShown = datadir.DamageMemory

// diskState returns nil if nothing has happened to the directory.
func (n *Node) diskState() *DiskState {
	g, id := n.group, n.identity.Get()
	d := &DiskState{Stage: StageWaiting, Waits: "a leader"}
	if why := n.hindrance.Load(); why != nil {
		d.Stage, d.Waits = why.stage, why.text
	}
	side, damage, h := g.sidelined.Load(), g.damage.Load(), id.Healing
	switch {
	case id.Removed:
		return nil
	case side != nil && side.fault == datadir.LastCopy:
		return &DiskState{Fault: side.fault, Detail: side.detail, Since: side.since, Stage: StageManual, Waits: lastCopyAdvice}
	case side != nil:
		d.Fault, d.Detail, d.Since = side.fault, side.detail, side.since
	case damage != nil:
		d.Fault, d.Detail = datadir.Damaged, (*damage).Error()
	case h == nil:
		return n.claim.Load()
	case h.Ended.IsZero():
		copied := g.store.Stats().DiskBytes
		if s := g.instance(); s != nil {
			copied += s.snapshots.ArrivingBytes()
		}
		return &DiskState{Fault: h.Fault, Detail: h.Detail, Since: h.Began, Stage: StageCopying, CopiedBytes: copied, TotalBytes: max(h.Bytes, copied)}
	case time.Since(h.Ended) < healedShown:
		return &DiskState{Fault: h.Fault, Detail: h.Detail, Since: h.Ended, Stage: StageHealed}
	default:
		return nil
	}
	return d
}

// hindrance is why a healing does not begin.
type hindrance struct {
	stage Stage // StageWaiting or StageManual
	text  string
}

// hinder records why the healing does not begin, and logs it if that is news.
func (n *Node) hinder(why hindrance) {
	if before := n.hindrance.Swap(&why); (before == nil || *before != why) && n.ctx.Err() == nil {
		if why.stage == StageManual {
			n.log.Error("this node does not heal by itself", "reason", why.text)
		} else {
			n.log.Warn("the healing of this node waits", "for", why.text)
		}
	}
}

// CanHeal returns nil if this node may try to heal a fault, and otherwise why not.
func (n *Node) CanHeal(fault datadir.Fault) error {
	switch id := n.identity.Get(); {
	case n.cfg.OnHeal == nil:
		return errors.New("it runs with --manual-repair")
	case id.ClusterID == "" || id.Removed:
		return errors.New("it is in no cluster")
	case id.LastCopy:
		return errors.New("it may have the last copy of acknowledged writes")
	case fault == datadir.SetBack: // only a cluster with healingLevel notices that
	case id.Format < healingLevel:
		return fmt.Errorf("the cluster has not reached feature level %d", healingLevel)
	case len(n.others()) == 0:
		return errors.New("it is the only node")
	case fault == datadir.Damaged && len(id.RecentDamages()) >= datadir.MostDamages:
		return fmt.Errorf("its disk was damaged more than %d times within a day: replace the disk", datadir.MostDamages)
	}
	return nil
}

// others returns the ids of all other nodes that this one knows.
func (n *Node) others() []string {
	ids := n.addrs.IDs()
	if n.group != nil {
		for _, server := range n.group.servers() {
			if id := string(server.ID); id != n.ID() && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// tend takes the next step for this node's directory. Only the membership loop calls it.
func (n *Node) tend(ctx context.Context) {
	g := n.group
	side := g.sidelined.Load()
	if side == nil {
		n.settleDivergence(ctx)
		n.stopIfDamaged(ctx)
		n.lowerFloor(ctx)
		n.endHealing(ctx)
		return
	}
	g.pause()
	if side.fault == datadir.LastCopy {
		return
	}
	if n.identity.Get().LastCopy { // without raft, the node would not find the difference again
		g.noteLastCopy("it had committed entries that the cluster lacked, and " + side.detail)
		return
	}
	index := g.AppliedIndex()
	why := n.askToHeal(ctx, side.fault, side.detail, index, g.logs.Point(index))
	if why == nil || g.sidelined.Load() != side {
		return
	}
	if waits := n.seekPardon(ctx); waits != "" {
		why = &hindrance{StageWaiting, waits}
	}
	if g.takesPart() != nil {
		n.hinder(*why)
	}
}

// healRequest is the content of opHeal.
type healRequest struct {
	Index     uint64    `json:"index"` // an entry that the node has committed, and the healthy majority must have
	Point     fsm.Point `json:"point"`
	PeerAddr  string    `json:"peer_addr"`
	FreeBytes int64     `json:"free_bytes"` // on the node's disk; negative if that is unknown
}

// healAnswer is the leader's answer to opHeal. If Replaces is empty, one of the other fields says
// why the node may not heal.
type healAnswer struct {
	Replaces string `json:"replaces,omitempty"`
	Bytes    int64  `json:"bytes,omitempty"`

	Waits    string `json:"waits,omitempty"`
	Refusal  string `json:"refusal,omitempty"` // a person must act
	Removed  bool   `json:"removed,omitempty"`
	LastCopy bool   `json:"last_copy,omitempty"`
}

// askToHeal takes step 1. If the leader agrees, it calls OnHeal and returns nil.
func (n *Node) askToHeal(ctx context.Context, fault datadir.Fault, detail string, index uint64, point fsm.Point) *hindrance {
	if n.healing {
		return nil
	}
	if err := n.CanHeal(fault); err != nil {
		return &hindrance{StageManual, err.Error()}
	}
	a := n.askLeaderToHeal(ctx, index, point)
	if a.LastCopy {
		n.group.noteLastCopy(fmt.Sprintf("the leader's log lacks its entry %d of term %d", index, point.Term))
	}
	if why := a.hindrance(); why != nil {
		return why
	}
	n.healing = true
	n.cfg.OnHeal(n.healingOf(fault, detail, a))
	return nil
}

func (a *healAnswer) hindrance() *hindrance {
	switch {
	case a.Replaces != "":
		return nil
	case a.Waits != "":
		return &hindrance{StageWaiting, a.Waits}
	}
	return &hindrance{StageManual, a.Refusal}
}

func (n *Node) healingOf(fault datadir.Fault, detail string, a *healAnswer) datadir.Healing {
	n.log.Warn("healing: the other nodes are a healthy majority, so this node starts anew and gets the data from them; its old files stay until then",
		"fault", fault, "old_store", datadir.AsideDir(n.cfg.Dir, n.ID()))
	return datadir.Healing{Fault: fault, Detail: detail, Old: n.ID(), Replaces: a.Replaces, Bytes: a.Bytes}
}

// askLeaderToHeal asks all nodes, because a node without raft does not know which one leads.
func (n *Node) askLeaderToHeal(ctx context.Context, index uint64, point fsm.Point) *healAnswer {
	req := &healRequest{Index: index, Point: point, PeerAddr: n.cfg.PeerAddr, FreeBytes: -1}
	if disk := n.cfg.Host.Space(n.cfg.Dir); disk.Limit > 0 {
		req.FreeBytes = max(disk.Limit-disk.Used, 0)
	}
	patient := func(ctx context.Context, id string, req controlRequest) (controlAnswer, error) {
		return n.askWithin(ctx, adminTimeout, id, req)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for a := range askAll(ctx, patient, n.others(), controlRequest{Op: opHeal, Heal: req}) {
		if a.err == nil && a.Heal != nil && a.ClusterID == n.ClusterID() {
			return a.Heal
		}
	}
	return &healAnswer{Waits: "a leader among the other voters"}
}

// endHealing takes step 4, once this node is a member that has all committed entries. Such a node
// is no last copy either.
func (n *Node) endHealing(ctx context.Context) {
	id := n.identity.Get()
	copying := id.Healing != nil && id.Healing.Ended.IsZero()
	if !copying && !id.LastCopy || !id.Joined || n.group.impaired() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	if n.group.mark().Term != n.group.term() || n.CatchUp(ctx) != nil { // the entries must be the present leader's
		return
	}
	err := n.identity.Update(func(id *datadir.Identity) error { id.LastCopy = false; return nil })
	if copying && err == nil {
		if err = n.identity.EndHealing(); err == nil {
			n.log.Info("healed: this node has all data again", "fault", id.Healing.Fault, "took", time.Since(id.Healing.Began).Round(time.Millisecond))
		}
	}
	if err != nil {
		n.log.Warn("cannot end the healing yet", "error", err)
	}
}
