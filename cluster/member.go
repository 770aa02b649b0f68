package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// Vote says whether a node votes, as `cluster members` prints it.
type Vote string

// The roles.
const (
	Voter     Vote = "voter"
	Standby   Vote = "standby"      // becomes a voter when the cluster needs one (package placement)
	NonVoter  Vote = "non-voter"    // a read replica, which never votes
	NotMember Vote = "not-a-member" // known by gossip only: about to join, or refused
)

// Members is the configuration as one node knows it, with the state of its members.
type Members struct {
	ClusterID string `json:"cluster_id"`
	Leader    string `json:"leader"`
	// Voters is the number of voters. Quorum is how many of them must answer.
	Voters int `json:"voters"`
	Quorum int `json:"quorum"`
	Verdict
	Zones
	Members []Status `json:"members"` // with their votes
}

// Members lists the members of the cluster, and the nodes that want to join.
func (n *Node) Members(ctx context.Context) Members {
	status := n.ClusterStatus(ctx)
	return n.MembersOf(&status)
}

// MembersOf adds the votes to a status. It asks no other node.
func (n *Node) MembersOf(status *ClusterStatus) Members {
	servers := n.group.servers()
	out := Members{ClusterID: status.ClusterID, Leader: status.Leader, Verdict: status.Verdict, Zones: status.Zones, Members: slices.Clone(status.Nodes)}
	for i := range out.Members {
		m := &out.Members[i]
		server, ok := findServer(servers, m.RaftID)
		switch {
		case !ok:
			m.Vote = NotMember
		case server.Suffrage == raft.Voter:
			m.Vote = Voter
			if m.Role == RoleNonVoter {
				m.Role = RoleFollower // it has not been told yet that it may vote
			}
			out.Voters++
		case n.group.neverVotes(m.RaftID):
			m.Vote = NonVoter
		default:
			m.Vote = Standby
		}
	}
	out.Quorum = quorumOf(out.Voters)
	return out
}

// neverVotes reports whether a node was started as a read replica.
func (g *Group) neverVotes(id string) bool {
	if id == g.nodeID {
		return g.cfg.NonVoter
	}
	return g.addrs.Get(id).NonVoter
}

// Place is a member with its addresses, as far as this node knows them without asking anybody.
type Place struct {
	RaftID             string
	RespAddr, PeerAddr string
	Alive              bool // according to gossip; a killed node still counts as alive for some seconds
}

// MemberIDs returns the ids of all members, including this node. It asks no other node.
func (n *Node) MemberIDs() (ids []string) {
	for _, server := range n.group.servers() {
		ids = append(ids, string(server.ID))
	}
	return ids
}

// Places lists the members whose client address is known, including this node, sorted by id.
func (n *Node) Places() []Place {
	s := n.group.instance()
	if s == nil {
		return nil
	}
	var out []Place
	for _, server := range s.servers() {
		id := string(server.ID)
		p := Place{RaftID: id, RespAddr: n.cfg.RespAddr, PeerAddr: n.cfg.PeerAddr, Alive: true}
		if id != n.ID() {
			var m gossip.Member
			m, p.Alive = n.addrs.Look(id)
			p.Alive = p.Alive && !m.Loading
			p.RespAddr, p.PeerAddr = m.RespAddr, m.PeerAddr
		}
		if p.RespAddr != "" {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b Place) int { return strings.Compare(a.RaftID, b.RaftID) })
	return out
}
