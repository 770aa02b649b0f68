package topology

import (
	"context"
	"fmt"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// Cluster answers CLUSTER. The nodes are one shard with all slots, the leader is its master, and
// the others are its replicas. Every node answers everything, so none sends MOVED.
func (s *Finder) Cluster(ctx context.Context, call command.Call) command.Reply {
	switch sub := strings.TrimPrefix(call.Spec.Name, "cluster|"); sub {
	case "myid":
		return command.BulkString(hexID(s.Node.ID()))
	case "myshardid":
		return command.BulkString(s.shardID())
	case "keyslot":
		return command.Int(int64(command.KeySlot(call.Args[2])))
	case "info":
		nodes, ok := s.shardNodes(ctx)
		return s.clusterInfo(nodes, ok)
	default:
		nodes, ok := s.shardNodes(ctx)
		if !ok {
			return command.NoLeader() // clients then ask another node
		}
		return s.describeShard(sub, nodes, call.Args)
	}
}

// shardNodes is Nodes for CLUSTER. To a client of --plain-addr, each node is a cluster of its own.
func (s *Finder) shardNodes(ctx context.Context) (list []Node, ok bool) {
	if dispatch.PlainAddr(ctx) != "" {
		return s.alone(ctx)
	}
	return s.Nodes(ctx)
}

func (s *Finder) describeShard(sub string, nodes []Node, args [][]byte) command.Reply {
	switch sub {
	case "slots":
		return clusterSlots(nodes)
	case "shards":
		return s.clusterShards(nodes)
	case "nodes":
		return command.Verbatim(strings.Join(s.clusterNodes(nodes), ""))
	}
	return s.clusterReplicas(nodes, string(args[2]))
}

// shardID returns an id for the Raft group.
func (s *Finder) shardID() string {
	return hexID(s.Node.ClusterID() + "/" + fmt.Sprint(s.GroupID))
}

// clusterSlots omits replicas that are down, as Redis does.
func clusterSlots(nodes []Node) command.Reply {
	shard := []command.Reply{command.Int(0), command.Int(command.Slots - 1)}
	for _, p := range nodes {
		if p.Alive {
			shard = append(shard, command.Array(
				command.BulkString(p.Host), command.Int(int64(p.Port)), command.BulkString(p.ID), command.Map()))
		}
	}
	return command.Array(command.Array(shard...))
}

func (s *Finder) clusterShards(nodes []Node) command.Reply {
	offset := int64(s.Node.Group().AppliedIndex())
	described := make([]command.Reply, 0, len(nodes))
	for _, p := range nodes {
		role, health := "replica", "online"
		if p.Leads {
			role = "master"
		}
		if !p.Alive {
			health = "fail"
		}
		described = append(described, command.Map(
			command.BulkString("id"), command.BulkString(p.ID),
			command.BulkString("port"), command.Int(int64(p.Port)),
			command.BulkString("ip"), command.BulkString(p.Host),
			command.BulkString("endpoint"), command.BulkString(p.Host),
			command.BulkString("role"), command.BulkString(role),
			command.BulkString("replication-offset"), command.Int(offset),
			command.BulkString("health"), command.BulkString(health)))
	}
	return command.Array(command.Map(
		command.BulkString("slots"), command.Array(command.Int(0), command.Int(command.Slots-1)),
		command.BulkString("nodes"), command.Array(described...)))
}

// clusterNodes returns a line for each node: id, address@bus port, flags, master, ping, pong,
// epoch, link, slots.
func (s *Finder) clusterNodes(nodes []Node) []string {
	lines := make([]string, 0, len(nodes))
	for _, p := range nodes {
		flags, master, link, slots := "slave", nodes[0].ID, "connected", ""
		if p.Leads {
			flags, master, slots = "master", "-", fmt.Sprintf(" 0-%d", command.Slots-1)
		}
		if p.ID == hexID(s.Node.ID()) {
			flags = "myself," + flags
		}
		if !p.Alive {
			flags, link = flags+",fail", "disconnected"
		}
		lines = append(lines, fmt.Sprintf("%s %s:%d@%d %s %s 0 0 %d %s%s\n",
			p.ID, p.Host, p.Port, p.PeerPort, flags, master, s.term(), link, slots))
	}
	return lines
}

func (s *Finder) clusterReplicas(nodes []Node, id string) command.Reply {
	for _, p := range nodes {
		switch {
		case !strings.EqualFold(p.ID, id):
		case !p.Leads:
			return command.Err("ERR The specified node is not a master")
		default:
			var list command.Strings
			for _, line := range s.clusterNodes(nodes)[1:] {
				list.Add([]byte(strings.TrimSuffix(line, "\n")))
			}
			return list.Reply()
		}
	}
	return command.Err("ERR Unknown node " + id[:min(len(id), 128)])
}

func (s *Finder) clusterInfo(nodes []Node, ok bool) command.Reply {
	state, served, failed := "ok", command.Slots, 0
	if !ok {
		state, served, failed = "fail", 0, command.Slots
	}
	term := s.term()
	return command.Verbatim(fmt.Sprintf("cluster_state:%s\r\n"+
		"cluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:%d\r\n"+
		"cluster_known_nodes:%d\r\ncluster_size:1\r\ncluster_current_epoch:%d\r\ncluster_my_epoch:%d\r\n",
		state, command.Slots, served, failed, len(nodes), term, term))
}
