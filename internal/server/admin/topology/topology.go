// Package topology tells clients where the nodes are, and which one leads. Finder.Nodes has the
// facts. CLUSTER (shard.go) and SENTINEL (sentinel.go) show them as these two kinds of client
// expect. ports.go chooses the addresses that a client can use.
package topology

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Clients send CLUSTER or SENTINEL to learn who leads, often because the old leader has just died.
// For a while, the followers still believe that the dead node leads. So these commands first find a
// leader that answers.

// findPause is the pause between two attempts to find a leader.
const findPause = 30 * time.Millisecond

// Finder finds the nodes of a cluster.
type Finder struct {
	Node     *cluster.Node
	GroupID  uint32
	PeerAddr string // of this node, as advertised

	MasterName func() string // under which clients of Sentinel ask for the leader
	Own        Ports         // of this node
	Log        *slog.Logger  // must limit its lines, because any client can cause one

	ports atomic.Pointer[map[string]Ports] // by Node.ID; see NotePorts
	// These two are nil until Announce has seen a leader.
	watchedPlain, watchedWithTLS atomic.Pointer[watched]
}

// Node is a node as clients of Redis Cluster and Sentinel see it.
type Node struct {
	ID       string // 40 hexadecimal digits, as in Redis
	Host     string
	Port     int
	PeerPort int
	Leads    bool
	Alive    bool
}

// Nodes lists the members that the client can use, the leader first. If ok is false, nobody leads,
// and the first member is the last known leader, if there was one.
func (s *Finder) Nodes(ctx context.Context) (list []Node, ok bool) {
	leader := s.sharedLeader(ctx)
	ok = leader != ""
	if !ok {
		leader, _, _, _ = s.Node.Group().Leader()
	}
	if w := s.watchedFor(dispatch.UsesTLS(ctx)).Load(); w != nil && leader == "" && dispatch.AtSentinel(ctx) {
		leader = w.leader // a Sentinel goes on describing a master that is down
	}
	list = s.usable(s.members(leader, ok), dispatch.UsesTLS(ctx))
	return list, ok && len(list) > 0 && list[0].Leads
}

// sharedLeader returns the id of the leader, or "". The commands of a pipeline share the search.
func (s *Finder) sharedLeader(ctx context.Context) string {
	return wait.Shared(ctx, "leader", func() string {
		id, _, _ := s.findLeader(ctx)
		return id
	})
}

// members is Nodes for a given leader. It asks no other node.
func (s *Finder) members(leader string, leaderAlive bool) (list []Node) {
	for _, m := range s.Node.Places() {
		host, port := SplitAddr(m.RespAddr)
		_, peerPort := SplitAddr(m.PeerAddr)
		p := Node{
			ID: hexID(m.RaftID), Host: host, Port: port, PeerPort: peerPort,
			Leads: m.RaftID == leader, Alive: m.Alive,
		}
		if p.Leads {
			p.Alive = leaderAlive
			list = append([]Node{p}, list...)
		} else {
			list = append(list, p)
		}
	}
	return list
}

// hexID converts an id to the form that Redis uses.
func hexID(id string) string {
	sum := sha1.Sum([]byte(id))
	return hex.EncodeToString(sum[:])
}

// findLeader returns the id and the client address of a leader that a majority has just
// confirmed. It waits for the end of an election, and up to twice as long for a distant leader,
// which may have to dial the voters first.
func (s *Finder) findLeader(ctx context.Context) (id, addr string, ok bool) {
	if s.Node.Removed() {
		return "", "", false
	}
	ctx, cancel := context.WithTimeout(ctx, executor.LeaderWait+min(s.Node.Group().Slack(), executor.LeaderWait))
	defer cancel()
	for {
		id, _, addr, ok = s.Node.Group().Leader()
		if ok && addr != "" && s.confirms(ctx, id) {
			return id, addr, true
		}
		if !wait.For(ctx, findPause) {
			return "", "", false
		}
	}
}

// confirms reports whether a majority confirms this leader. A distant leader answers late, and a
// frozen one never, so the request lasts for as long as this node follows that leader.
func (s *Finder) confirms(ctx context.Context, leader string) bool {
	follows := func() bool {
		id, _, _, _ := s.Node.Group().Leader()
		return id == leader
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // ends with ctx
		s.Node.Group().LeaderChanges.Await(ctx, func() bool { return !follows() })
		cancel()
	}()
	_, err := s.Node.ReadIndex(ctx)
	return err == nil && follows()
}

// LeaderElsewhere returns the client address of the leader, if another node leads, and would serve
// this client there.
func (s *Finder) LeaderElsewhere(ctx context.Context) (addr string, elsewhere bool) {
	if s.Node.Group().IsLeader() {
		return "", false
	}
	id, addr, ok := s.findLeader(ctx)
	return addr, ok && id != s.Node.ID() && !s.portsOf(hexID(id)).refuses(dispatch.UsesTLS(ctx))
}

// SplitAddr splits a valid address. For an empty one, it returns "" and 0.
func SplitAddr(addr string) (host string, port int) {
	host, digits, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(digits) // 0 if the port is no number
	return host, port
}
