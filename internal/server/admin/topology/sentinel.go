package topology

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// leaderAnswersLate is how long a leader waits before it tells a client who leads, so that another
// node answers first. Some clients ask all Sentinels and stay with the first one that answers. If
// that Sentinel is the leader and fails, go-redis needs four seconds to switch to another Sentinel.
const leaderAnswersLate = 50 * time.Millisecond

var errNoMaster = command.Err("ERR No such master with that name")

// Sentinel answers SENTINEL. Every node also acts as a Sentinel, which watches one master: the
// leader.
func (s *Finder) Sentinel(ctx context.Context, call command.Call) command.Reply {
	sub := strings.TrimPrefix(call.Spec.Name, "sentinel|")
	switch sub {
	case "myid":
		return command.BulkString(hexID(s.Node.ID()))
	case "masters":
	default:
		if string(call.Args[2]) == s.MasterName() {
			break
		}
		s.Log.Warn("a client of Sentinel asks for an unknown master: change the name in the client, or set --sentinel-name on all nodes",
			"asked", command.Quote(call.Args[2]), "sentinel_name", s.MasterName())
		if sub == "get-master-addr-by-name" {
			return command.NilArray()
		}
		return errNoMaster
	}
	nodes, ok := s.sentinelNodes(ctx)
	if len(nodes) == 0 || !nodes[0].Leads { // no leader was ever known
		if sub == "masters" {
			return command.Array()
		}
		return command.NoLeader()
	}
	master, others := nodes[0], s.otherSentinels(ctx, nodes)
	switch sub {
	case "masters":
		return command.Array(s.describeMaster(nodes, len(others), ok))
	case "master":
		return s.describeMaster(nodes, len(others), ok)
	case "get-master-addr-by-name":
		if !ok {
			return command.NilArray() // clients then ask another Sentinel
		}
		if s.Node.Group().IsLeader() && len(nodes) > 1 {
			wait.For(ctx, leaderAnswersLate)
		}
		return command.Array(command.BulkString(master.Host), command.BulkString(strconv.Itoa(master.Port)))
	case "ckquorum":
		return quorum(nodes, ok)
	case "sentinels":
		return describeSentinels(others)
	}
	return describeReplicas(master, nodes[1:], ok)
}

// sentinelNodes is Nodes for SENTINEL. Some libraries check that the master really leads, so a
// client of --plain-addr is sent to the leader's if it can get there.
func (s *Finder) sentinelNodes(ctx context.Context) (list []Node, ok bool) {
	if s.reachesOnlyThisNode(dispatch.PlainAddr(ctx)) {
		return s.alone(ctx)
	}
	return s.Nodes(ctx)
}

func quorum(nodes []Node, ok bool) command.Reply {
	usable := 0
	for _, p := range nodes {
		if p.Alive {
			usable++
		}
	}
	if !ok {
		return command.Err(fmt.Sprintf("NOQUORUM %d usable Sentinels. "+
			"Not enough available Sentinels to reach the majority and authorize a failover", usable))
	}
	return command.Simple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", usable))
}

// describeMaster, describeReplicas and describeSentinels return all fields that Redis has. Fields
// without a meaning here have the values of an idle Redis.
func (s *Finder) describeMaster(nodes []Node, otherSentinels int, ok bool) command.Reply {
	return describeNode(nodes[0], s.MasterName(), "master", ok,
		"info-refresh", "0", "role-reported", "master", "role-reported-time", "0",
		"config-epoch", strconv.FormatUint(s.term(), 10),
		"num-slaves", strconv.Itoa(len(nodes)-1), "num-other-sentinels", strconv.Itoa(otherSentinels),
		"quorum", strconv.Itoa(len(nodes)/2+1), "failover-timeout", "180000", "parallel-syncs", "1")
}

func describeReplicas(master Node, replicas []Node, ok bool) command.Reply {
	link := "ok"
	if !ok {
		link = "err"
	}
	list := make([]command.Reply, 0, len(replicas))
	for _, r := range replicas {
		list = append(list, describeNode(r, r.addr(), "slave", r.Alive,
			"info-refresh", "0", "role-reported", "slave", "role-reported-time", "0",
			"master-link-down-time", "0", "master-link-status", link,
			"master-host", master.Host, "master-port", strconv.Itoa(master.Port),
			"slave-priority", "100", "slave-repl-offset", "0", "replica-announced", "1"))
	}
	return command.Array(list...)
}

func describeSentinels(nodes []Node) command.Reply {
	var list []command.Reply
	for _, p := range nodes {
		list = append(list, describeNode(p, p.ID, "sentinel", p.Alive,
			"last-hello-message", "0", "voted-leader", "?", "voted-leader-epoch", "0"))
	}
	return command.Array(list...)
}

// describeNode returns the fields that Sentinel has for every node, followed by those that the
// caller passes.
func describeNode(p Node, name, kind string, up bool, more ...string) command.Reply {
	fields := []string{
		"name", name, "ip", p.Host, "port", strconv.Itoa(p.Port), "runid", p.ID, "flags", kind,
		"link-pending-commands", "0", "link-refcount", "1",
		"last-ping-sent", "0", "last-ok-ping-reply", "0", "last-ping-reply", "0",
	}
	if !up {
		fields[9] = "s_down," + kind
		if kind == "master" {
			fields[9] = "s_down,o_down," + kind
		}
		fields = append(fields, "s-down-time", "0")
	}
	fields = append(append(fields, "down-after-milliseconds", fmt.Sprint(downAfter.Milliseconds())), more...)
	pairs := make([]command.Reply, len(fields))
	for i, field := range fields {
		pairs[i] = command.BulkString(field)
	}
	return command.Map(pairs...)
}

func (p *Node) addr() string { return net.JoinHostPort(p.Host, strconv.Itoa(p.Port)) }

func (s *Finder) term() uint64 { return s.Node.Status(context.Background()).Term }
