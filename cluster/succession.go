package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// This file has the leader's part in healing (heal.go): it lets a node give up its id, and lets a
// new id take the place of the member with the same name.
//
// The new id is added before the old one is removed. So the name of a healed node is a member at
// every moment, and the name of a node that an operator has removed is not. That is how the leader
// tells the two apart when an old directory returns, such as a volume that was mounted late.

// grantTime is how long the leader waits for a node that it has allowed to heal. No other node may
// begin meanwhile.
const grantTime = 30 * time.Second

// succession is what a leader remembers about healings. membership.changing guards it.
type succession struct {
	granted   string // the name of the last node that was allowed to heal, until it has joined
	grantedAt time.Time
	// claims has, for each node that wants the name of a silent member, since when it has waited.
	claims map[string]time.Time
}

// heals reports whether this leader lets nodes heal.
func (m *membership) heals() bool {
	return m.cfg.OnHeal != nil && m.group.identity.Get().Format >= healingLevel
}

// answerHeal answers opHeal. It returns nil if this node does not lead.
func (m *membership) answerHeal(ctx context.Context, id string, req *healRequest) *healAnswer {
	s := m.group.instance()
	if req == nil || s == nil || !m.group.IsLeader() {
		return nil
	}
	if !m.heals() {
		return &healAnswer{Refusal: "the leader runs with --manual-repair"}
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	// From here on this node has applied whatever the other one has committed in this cluster.
	if m.group.ConfirmLeader(ctx) != nil {
		return nil
	}
	if !m.group.includes(req.Index, req.Point) {
		return &healAnswer{LastCopy: true, Refusal: "it may have the last copy of acknowledged writes"}
	}
	c := s.examine(ctx)
	member, found := findServer(c.servers, id)
	if !found {
		member, found = serverNamed(c.servers, datadir.NameOf(id))
	}
	old, bytes := string(member.ID), m.group.store.Stats().DiskBytes
	state, answers := c.answers[old]
	switch {
	case !found:
		return &healAnswer{Removed: true, Refusal: "it was removed from its cluster"}
	case answers && (old != id || !state.Disk.Troubled()):
		return &healAnswer{Refusal: "another process runs as " + datadir.NameOf(id)}
	case old != id && m.group.addrs.Get(old).PeerAddr != req.PeerAddr && !m.waited(id):
		return &healAnswer{Waits: fmt.Sprintf("--replace-after (%s): the present %s has another address, and may return", m.cfg.Timing.Replace, datadir.NameOf(id))}
	case req.FreeBytes >= 0 && req.FreeBytes < bytes+bytes/8:
		return &healAnswer{Refusal: fmt.Sprintf("its disk has no room for a second copy of the data, about %d MiB: enlarge the disk, or empty the data directory", (bytes+bytes/8)/(16*mib)*16+16)}
	}
	if waits := m.healingWaits(c, old, req.Index); waits != "" {
		return &healAnswer{Waits: waits}
	}
	m.granted, m.grantedAt = datadir.NameOf(id), time.Now()
	m.log.Warn("a node cannot rely on its data directory, and gets the data again", "member", id)
	return &healAnswer{Replaces: old, Bytes: bytes}
}

// healingWaits returns what the healing of a member must wait for, or "". The healthy voters must
// have applied the entry with the given index.
func (m *membership) healingWaits(c *census, id string, index uint64) string {
	var unfit []string
	for _, voter := range c.voters(id) {
		if c.unfit(voter) != "" || c.answers[voter].LastIndex < index {
			unfit = append(unfit, datadir.NameOf(voter))
		}
	}
	if len(c.voters(id))-len(unfit) < quorumOf(len(c.voters(""))) || c.unfit(m.self) != "" {
		if len(unfit) == 0 {
			return "more voters: the others are no majority"
		}
		return "a healthy majority, which needs " + strings.Join(unfit, " or ")
	}
	busy := ""
	if time.Since(m.grantedAt) < grantTime {
		busy = m.granted
	}
	for _, server := range c.servers {
		if disk := c.answers[string(server.ID)].Disk; disk != nil && disk.Stage == StageCopying {
			busy = datadir.NameOf(string(server.ID))
		}
	}
	if busy != "" && busy != datadir.NameOf(id) {
		return busy + " to be healed first"
	}
	return ""
}

// waited reports whether a node has wanted the name of a silent member for Timing.Replace.
func (m *membership) waited(id string) bool {
	if _, known := m.claims[id]; !known {
		m.claims[id] = time.Now()
	}
	return time.Since(m.claims[id]) >= m.cfg.Timing.Replace
}

// succeeds decides whether a new node, whose state is a, takes the place of the member with its
// name. If so, the result is the Healing for that node. If it will after a wait, the result is what
// it waits for. If the member runs, both results are empty.
func (m *membership) succeeds(ctx context.Context, s *raftInstance, node gossip.Member, a *controlAnswer, old string) (_ *datadir.Healing, waits string) {
	if !m.heals() || !m.silent(ctx, old) {
		delete(m.claims, node.ID)
		return nil, ""
	}
	h := &datadir.Healing{Fault: datadir.Empty, Replaces: old, Bytes: m.group.store.Stats().DiskBytes}
	if a.Replaces == old {
		return h, "" // a leader has agreed before, and the old id is gone for good
	}
	if !m.waited(node.ID) {
		return nil, fmt.Sprintf("--replace-after (%s), because its volume may only be late", m.cfg.Timing.Replace)
	}
	if waits := m.healingWaits(s.examine(ctx), old, 0); waits != "" {
		return nil, waits
	}
	return h, ""
}

func (m *membership) silent(ctx context.Context, id string) bool {
	_, err := m.group.ask(ctx, id, controlRequest{Op: opState})
	return err != nil && ctx.Err() == nil
}

// superseded reports whether a node that is no member any more may come back, because the member
// that has its name now does not answer.
func (m *membership) superseded(ctx context.Context, s *raftInstance, id string) bool {
	heir, taken := serverNamed(s.servers(), datadir.NameOf(id))
	if !taken || !m.heals() {
		return false
	}
	_, err := m.group.ask(ctx, string(heir.ID), controlRequest{Op: opState})
	return err != nil // also if ctx has ended: to be told of a removal is final
}

// dropNamesake removes one of two members that have the same name. That is the older one, unless it
// has come back before the newer one has got a vote. To remove a voter that does not answer costs
// no majority.
func (m *membership) dropNamesake(ctx context.Context, s *raftInstance) error {
	servers := s.servers()
	for i, newer := range servers { // raft appends new members
		name := datadir.NameOf(string(newer.ID))
		at := slices.IndexFunc(servers[:i], func(older raft.Server) bool { return datadir.NameOf(string(older.ID)) == name })
		if at < 0 {
			continue
		}
		drop := servers[at].ID
		if !m.silent(ctx, string(drop)) {
			if drop = newer.ID; newer.Suffrage == raft.Voter {
				continue // the operator must choose
			}
		}
		m.log.Warn("removing a member whose place another data directory has taken", "member", string(drop))
		return s.change(ctx, func() raft.IndexFuture { return s.raft.RemoveServer(drop, 0, changeTimeout) })
	}
	return nil
}
