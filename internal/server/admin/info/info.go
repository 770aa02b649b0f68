// Package info reports the state and the settings of one node, for INFO, ROLE and CONFIG. Package
// describe lays the reports out for the Redis protocol.
package info

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/server/admin/topology"
	"github.com/raftcask/raftcask/internal/server/admin/view"
	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Reporter reports on one node.
type Reporter struct {
	Node    *cluster.Node
	View    *view.View
	Port    *resp.Server
	Hub     *pubsub.Hub
	GroupID uint32

	Name, Version string
	Zone          string
	RespAddr      string // as advertised
	DataDir       string
	MaxValueBytes int
	Started       time.Time
	FirstIndex    uint64 // what the node had applied at its start
	// Policy says what the node reports of its replicas and of cluster support.
	Policy func() *dispatch.Policy
	// AwaitedKeys counts the keys for which clients wait.
	AwaitedKeys func() int
	// Scripts counts the scripts that SCRIPT LOAD has stored.
	Scripts func() int
	// Libraries counts what FUNCTION LOAD has stored.
	Libraries func() (libraries, functions int)
	Long      func() executor.LongCommand

	inert sync.Map // what CONFIG SET has given the inert settings: int64 by name
}

// freshenTime is how long INFO waits for the entries that this node lacks.
const freshenTime = 100 * time.Millisecond

// Info answers INFO.
func (s *Reporter) Info(ctx context.Context, args [][]byte) command.Reply {
	return describe.Info(args, s.Sections(ctx))
}

func (s *Reporter) freshen(ctx context.Context) {
	if _, _, _, led := s.Node.Group().Leader(); led {
		limited, cancel := context.WithTimeout(ctx, freshenTime)
		_ = wait.Shared(ctx, "counts", func() error { return s.Node.Freshen(limited) })
		cancel()
	}
}

// Sections returns Redis's sections, as far as they mean something here, and one about Raft. They
// count keys and scripts after the writes that came before, unless the leader is slow to answer.
// Clients that look for the leader ask for neither, and do not wait.
func (s *Reporter) Sections(ctx context.Context) []describe.Section {
	fresh := false
	freshly := func(lines func() []describe.Param) func() []describe.Param {
		return func() []describe.Param {
			if !fresh {
				fresh = true
				s.freshen(ctx)
			}
			return lines()
		}
	}
	return slices.Concat([]describe.Section{
		{Title: "Server", Lines: s.serverLines},
		{Title: "Clients", Lines: s.clientLines},
		{Title: "Memory", Lines: freshly(s.memoryLines)},
		{Title: "Persistence", Lines: s.persistenceLines},
		{Title: "Stats", Lines: s.statsLines},
		{Title: "Replication", Lines: s.replicationLines},
		{Title: "CPU", Lines: cpuLines},
		{Title: "Cluster", Lines: s.clusterLines},
		{Title: "Raft", Lines: s.raftLines},
		{Title: "Changes", Lines: s.changesLines},
		{Title: "Long", Lines: s.longLines},
	}, s.Port.Sections(), []describe.Section{{Title: "Keyspace", Lines: freshly(s.keyspaceLines)}})
}

func (s *Reporter) clientLines() []describe.Param {
	port, hub := s.Port.Stats(), s.Hub.Stats()
	return params(
		"connected_clients", number(port.Clients), "maxclients", number(port.MaxClients), "blocked_clients", number(port.Blocked),
		"total_blocking_keys", number(s.AwaitedKeys()), "tracking_clients", number(hub.Trackers), "pubsub_clients", number(hub.Subscribers))
}

func (s *Reporter) persistenceLines() []describe.Param {
	group := s.Node.Group()
	stats := group.Store().Stats()
	return params(
		"loading", "0", "async_loading", "0", "aof_enabled", "1", "aof_last_write_status", "ok",
		"rdb_changes_since_last_save", number(max(group.AppliedIndex(), s.FirstIndex)-s.FirstIndex), // no RDB file is ever saved
		"rdb_bgsave_in_progress", "0", "rdb_last_bgsave_status", "ok",
		"aof_current_size", number(stats.DiskBytes), "segments", number(stats.Segments), "disk_bytes", number(stats.DiskBytes),
		"live_bytes", number(stats.LiveBytes), "dead_bytes", number(stats.DeadBytes), "log_bytes", number(stats.LogBytes),
		"scrub_passes", number(stats.ScrubPasses), "damaged_places", number(len(stats.Damage)))
}

func (s *Reporter) clusterLines() []describe.Param {
	switch p := s.Policy(); {
	case p.ModeUnknown:
		return nil
	case p.NoCluster:
		return params("cluster_enabled", "0")
	}
	return params("cluster_enabled", "1") // redis-py's cluster client requires it
}

// keyspaceLines has a line for each database that has keys.
func (s *Reporter) keyspaceLines() []describe.Param {
	keyCounts := s.Node.Group().Store().KeyCounts()
	var fields []string
	for db, n := range keyCounts.Databases {
		if n.Keys > 0 {
			timed := min(keyCounts.FieldTimers[db], n.Keys) // a flushed hash has its timer until the sweep comes
			fields = append(fields, "db"+number(db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0,subexpiry=%d", n.Keys, n.Expiring, timed))
		}
	}
	return params(fields...)
}

func (s *Reporter) changesLines() []describe.Param {
	stats := s.Node.Group().Feed().Stats()
	return params(
		"changes_oldest_cursor", feed.Cursor(stats.Oldest), "changes_waiters", number(stats.Waiters), "changes_events", number(stats.Events),
		"changes_too_old", number(stats.TooOld), "changes_cut_off", number(stats.CutOff))
}

// params takes names and values in turn.
func params(pairs ...string) []describe.Param {
	all := make([]describe.Param, len(pairs)/2)
	for i := range all {
		all[i] = describe.Param{Name: pairs[2*i], Value: pairs[2*i+1]}
	}
	return all
}

func number[N int | int64 | uint32 | uint64](n N) string {
	if n < 0 {
		return strconv.FormatInt(int64(n), 10)
	}
	return strconv.FormatUint(uint64(n), 10)
}

func (s *Reporter) serverLines() []describe.Param {
	_, port := topology.SplitAddr(s.RespAddr)
	up := time.Since(s.Started)
	return params(
		"redis_version", resp.Version, "redis_mode", "standalone", "raftcask_version", s.Version,
		"os", runtime.GOOS+" "+runtime.GOARCH, "arch_bits", number(strconv.IntSize),
		"go_version", runtime.Version(), "process_id", number(os.Getpid()), "run_id", s.Name, "tcp_port", number(port),
		"server_time_usec", number(time.Now().UnixMicro()),
		"uptime_in_seconds", number(int(up.Seconds())), "uptime_in_days", number(int(up.Hours()/24)),
		"availability_zone", s.Zone)
}

func (s *Reporter) memoryLines() []describe.Param {
	store := s.Node.Group().Store()
	stats, trash := store.Stats(), store.KeyCounts().Trash
	keydirBytes, orderBytes := stats.KeydirBytes, stats.OrderBytes
	heap, index := machine.HeapBytes(), s.Node.Group().Memory()
	used := heap + keydirBytes + orderBytes
	resident, peak := machine.OwnBytes()
	libraries, functions := s.Libraries()
	return params(
		"used_memory", number(used), "used_memory_human", human(used),
		"used_memory_rss", number(resident), "used_memory_rss_human", human(resident),
		"used_memory_peak", number(max(peak, used)), "used_memory_peak_human", human(max(peak, used)),
		"used_memory_peak_perc", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(peak, used, 1))),
		"number_of_cached_scripts", number(s.Scripts()), "number_of_functions", number(functions), "number_of_libraries", number(libraries),
		"mem_fragmentation_ratio", strconv.FormatFloat(float64(resident)/float64(max(used, 1)), 'f', 2, 64),
		"used_memory_heap", number(heap), "used_memory_keydir", number(keydirBytes),
		"used_memory_order", number(orderBytes),
		"mem_clients_normal", number(s.Port.Stats().Memory),
		"used_memory_dataset", number(index.IndexBytes),
		"mem_not_counted_for_evict", number(max(used-index.IndexBytes, 0)),
		"maxmemory", number(index.MaxBytes), "maxmemory_human", human(index.MaxBytes), "maxmemory_policy", "noeviction", "mem_allocator", "go",
		"lazyfree_pending_objects", number(trash))
}

// maxMemory is the setting for --max-memory.
func (s *Reporter) maxMemory() describe.Param {
	group := s.Node.Group()
	return setting.Bytes("maxmemory", group.Memory().MaxBytes, 0, math.MaxInt64, group.SetMaxMemory)
}

// human writes a number of bytes as Redis does: 200B, 1.50K, 11.70M.
func human(bytes int64) string {
	if bytes < 1<<10 {
		return fmt.Sprintf("%dB", bytes)
	}
	value, units := float64(bytes)/(1<<10), "KMGTP"
	for value >= 1<<10 && len(units) > 1 {
		value, units = value/(1<<10), units[1:]
	}
	return fmt.Sprintf("%.2f%c", value, units[0])
}

func cpuLines() []describe.Param {
	system, user := machine.CPUSeconds()
	return params(
		"used_cpu_sys", strconv.FormatFloat(system, 'f', 6, 64), "used_cpu_user", strconv.FormatFloat(user, 'f', 6, 64))
}

func (s *Reporter) statsLines() []describe.Param {
	g := s.Node.Group()
	clients, c, hub := s.Port.StatsSinceReset(), g.Counters(), s.Hub.Stats()
	return params(
		"total_connections_received", number(clients.Accepted), "rejected_connections", number(clients.Rejected), "evicted_clients", number(clients.Evicted),
		"total_commands_processed", number(clients.Commands), "instantaneous_ops_per_sec", number(clients.PerSecond),
		"total_net_input_bytes", number(clients.BytesIn), "total_net_output_bytes", number(clients.BytesOut),
		"total_error_replies", number(clients.Errors), "keyspace_hits", number(clients.Hits), "keyspace_misses", number(clients.Misses),
		"expired_subkeys", number(c.ExpiredFields.Load()), "expired_keys", number(c.ExpiredKeys.Load()), "evicted_keys", "0",
		"raft_operations", number(c.Operations.Load()), "raft_entries", number(c.Entries.Load()), "raft_entry_bytes", number(c.EntryBytes.Load()),
		"raft_restarts", number(c.Restarts.Load()), "raft_snapshots", number(c.Snapshots.Load()),
		"linearizable_reads", number(c.Reads.Load()), "confirmation_rounds", number(c.Rounds.Load()), "confirmation_rounds_failed", number(c.RoundsFailed.Load()),
		"proposer_queue_bytes", number(g.QueueBytes()), "rejected_overloaded", number(c.Overloaded.Load()),
		"pubsub_channels", number(hub.Channels), "pubsub_patterns", number(hub.Patterns), "pubsubshard_channels", number(hub.ShardChannels),
		"pubsub_messages", number(hub.Messages), "pubsub_disconnects", number(hub.Slow+hub.Gap+hub.CutOff),
		"tracking_total_keys", number(hub.TrackedKeys), "tracking_total_items", number(hub.TrackedItems), "tracking_total_prefixes", number(hub.Prefixes))
}

func (s *Reporter) replicationLines() []describe.Param {
	status := s.Node.RaftStatus()
	offset := number(status.Applied)
	if s.Policy().SingleRedis || s.Node.Group().IsLeader() {
		replicas := s.replicas()
		lines := []string{"role", "master", "connected_slaves", number(len(replicas))}
		for i, r := range replicas {
			lines = append(lines, fmt.Sprintf("slave%d", i), fmt.Sprintf("ip=%s,port=%d,state=online,offset=%d,lag=0", r.Host, r.Port, r.Offset))
		}
		return params(append(lines, "master_repl_offset", offset)...)
	}
	id, addr := s.leader()
	host, port := topology.SplitAddr(addr)
	silence := number(max(status.LastContactMS/1000, -1))
	lines := []string{"role", "slave", "master_host", host, "master_port", number(port)}
	if id != "" {
		lines = append(lines, "master_link_status", "up", "master_last_io_seconds_ago", silence)
	} else {
		lines = append(lines, "master_link_status", "down", "master_last_io_seconds_ago", "-1", "master_link_down_since_seconds", silence)
	}
	return params(append(lines, "master_sync_in_progress", "0",
		"slave_read_only", "0", "slave_repl_offset", offset, "connected_slaves", "0", "master_repl_offset", offset)...)
}

func (s *Reporter) raftLines() []describe.Param {
	status := s.Node.RaftStatus()
	id, addr := s.leader()
	lagging := "0"
	if s.Node.Group().Feed().Lagging() {
		lagging = "1"
	}
	return params(
		"raft_cluster_id", status.ClusterID, "raft_recovered_cluster_id", status.Recovered, "raft_node_id", status.ID, "raft_zone", s.Zone, "raft_group", number(s.GroupID),
		"raft_role", string(status.Role), "raft_term", number(status.Term), "raft_feature_level", number(s.Node.Group().Level()),
		"raft_applied", number(status.Applied), "raft_commit", number(status.Commit), "raft_lagging", lagging,
		"raft_leader_id", id, "raft_leader_addr", addr, "raft_nodes", strings.Join(s.View.RespAddrs(), ","))
}

// leader returns the id and the client address of the leader, or "" if none is known.
func (s *Reporter) leader() (id, addr string) {
	id, _, addr, ok := s.Node.Group().Leader()
	if !ok {
		return "", ""
	}
	return datadir.NameOf(id), addr
}

// replicas returns the other nodes that answered when this node last asked.
func (s *Reporter) replicas() []describe.Replica {
	if s.Policy().SingleRedis {
		return nil
	}
	var list []describe.Replica
	for _, n := range s.View.Latest().Nodes {
		if n.ID == s.Name || n.Role == cluster.RoleUnreachable || n.RespAddr == "" {
			continue
		}
		host, port := topology.SplitAddr(n.RespAddr)
		list = append(list, describe.Replica{Host: host, Port: port, Offset: int64(n.Applied)})
	}
	return list
}

// Role answers ROLE.
func (s *Reporter) Role() command.Reply {
	group := s.Node.Group()
	offset := int64(group.AppliedIndex())
	if s.Policy().SingleRedis || group.IsLeader() {
		return describe.RoleMaster(offset, s.replicas())
	}
	id, addr := s.leader()
	state := "connected"
	if id == "" {
		state = "connect"
	}
	host, port := topology.SplitAddr(addr)
	return describe.RoleReplica(host, port, state, offset)
}
