// Package info reports the state and the settings of one node, for INFO, ROLE and CONFIG. Package
// describe lays the reports out for the Redis protocol.
package info

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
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
	"github.com/raftcask/raftcask/internal/data/keyspace"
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
	// SingleRedis makes the node report itself as a master without replicas and cluster support.
	SingleRedis bool
	NoCluster   bool // it reports no cluster support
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

// Info answers INFO. It counts keys and scripts after the writes that came before it, unless the
// leader is slow to answer. Clients that look for the leader ask for neither, and do not wait.
func (s *Reporter) Info(ctx context.Context, args [][]byte) command.Reply {
	if len(args) == 2 && command.IsWord(args[1], "RAFT") { // each SDK asks this 20 times a second in an election
		return describe.Info(args, []describe.Section{s.raftSection(s.Node.Status(ctx))})
	}
	if describe.Info(args, []describe.Section{{Title: "Memory"}, {Title: "Keyspace"}}).Text() != "" {
		s.freshen(ctx)
	}
	return describe.Info(args, s.Sections(ctx))
}

func (s *Reporter) freshen(ctx context.Context) {
	if _, _, _, led := s.Node.Group().Leader(); led {
		limited, cancel := context.WithTimeout(ctx, freshenTime)
		_ = wait.Shared(ctx, "counts", func() error { return s.Node.Freshen(limited) })
		cancel()
	}
}

// Sections returns Redis's sections, as far as they mean something here, and one about Raft.
func (s *Reporter) Sections(ctx context.Context) []describe.Section {
	node := s.Node
	status := node.Status(ctx)
	stats, keyCounts := node.Group().Store().Stats(), node.Group().Store().KeyCounts()
	clusterEnabled := "1" // redis-py's cluster client requires it
	if s.SingleRedis || s.NoCluster {
		clusterEnabled = "0"
	}
	sections := []describe.Section{
		s.serverSection(),
		section("Clients",
			"connected_clients", strconv.Itoa(s.Port.Clients()), "maxclients", strconv.Itoa(s.Port.Stats().MaxClients), "blocked_clients", strconv.Itoa(s.Port.Stats().Blocked),
			"total_blocking_keys", strconv.Itoa(s.AwaitedKeys())),
		s.memorySection(stats.KeydirBytes, stats.OrderBytes, keyCounts.Trash),
		section("Persistence",
			"loading", "0", "async_loading", "0", "aof_enabled", "1", "aof_last_write_status", "ok",
			"rdb_changes_since_last_save", fmt.Sprint(max(status.Applied, s.FirstIndex)-s.FirstIndex), // no RDB file is ever saved
			"rdb_bgsave_in_progress", "0", "rdb_last_bgsave_status", "ok",
			"aof_current_size", fmt.Sprint(stats.DiskBytes), "segments", fmt.Sprint(stats.Segments), "disk_bytes", fmt.Sprint(stats.DiskBytes),
			"live_bytes", fmt.Sprint(stats.LiveBytes), "dead_bytes", fmt.Sprint(stats.DeadBytes), "log_bytes", fmt.Sprint(stats.LogBytes),
			"scrub_passes", fmt.Sprint(stats.ScrubPasses), "damaged_places", fmt.Sprint(len(stats.Damage))),
		s.statsSection(node.Group()),
		s.replicationSection(status),
		cpuSection(),
		section("Cluster", "cluster_enabled", clusterEnabled),
		s.raftSection(status),
		changesSection(node.Group().Feed().Stats()),
		longSection(s.Long(), node.Group().Counters().LongCommands.Load()),
	}
	sections = append(withListeners(sections, s.Hub.Stats()), s.Port.Sections()...)
	return append(sections, keyspaceSection(keyCounts))
}

// keyspaceSection has a line for each database that has keys.
func keyspaceSection(keyCounts keyspace.KeyCounts) describe.Section {
	var fields []string
	for db, n := range keyCounts.Databases {
		if n.Keys > 0 {
			timed := min(keyCounts.FieldTimers[db], n.Keys) // a flushed hash has its timer until the sweep comes
			fields = append(fields, fmt.Sprint("db", db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0,subexpiry=%d", n.Keys, n.Expiring, timed))
		}
	}
	return section("Keyspace", fields...)
}

func changesSection(stats feed.Stats) describe.Section {
	return section("Changes",
		"changes_oldest_cursor", feed.Cursor(stats.Oldest), "changes_waiters", strconv.Itoa(stats.Waiters), "changes_events", fmt.Sprint(stats.Events),
		"changes_too_old", fmt.Sprint(stats.TooOld), "changes_cut_off", fmt.Sprint(stats.CutOff))
}

func section(title string, pairs ...string) describe.Section {
	s := describe.Section{Title: title}
	for i := 0; i+1 < len(pairs); i += 2 {
		s.Lines = append(s.Lines, describe.Param{Name: pairs[i], Value: pairs[i+1]})
	}
	return s
}

func (s *Reporter) serverSection() describe.Section {
	_, port := topology.SplitAddr(s.RespAddr)
	up := time.Since(s.Started)
	return section("Server",
		"redis_version", resp.Version, "redis_mode", "standalone", "raftcask_version", s.Version,
		"os", runtime.GOOS+" "+runtime.GOARCH, "arch_bits", strconv.Itoa(strconv.IntSize),
		"go_version", runtime.Version(), "process_id", strconv.Itoa(os.Getpid()), "run_id", s.Name, "tcp_port", strconv.Itoa(port),
		"server_time_usec", strconv.FormatInt(time.Now().UnixMicro(), 10),
		"uptime_in_seconds", strconv.Itoa(int(up.Seconds())), "uptime_in_days", strconv.Itoa(int(up.Hours()/24)),
		"availability_zone", s.Zone)
}

func (s *Reporter) memorySection(keydirBytes, orderBytes int64, trash int) describe.Section {
	heap, index := machine.HeapBytes(), s.Node.Group().Memory()
	used := heap + keydirBytes + orderBytes
	resident, peak := machine.OwnBytes()
	libraries, functions := s.Libraries()
	return section("Memory",
		"used_memory", strconv.FormatInt(used, 10), "used_memory_human", human(used),
		"used_memory_rss", strconv.FormatInt(resident, 10), "used_memory_rss_human", human(resident),
		"used_memory_peak", strconv.FormatInt(max(peak, used), 10), "used_memory_peak_human", human(max(peak, used)),
		"used_memory_peak_perc", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(peak, used, 1))),
		"number_of_cached_scripts", strconv.Itoa(s.Scripts()), "number_of_functions", strconv.Itoa(functions), "number_of_libraries", strconv.Itoa(libraries),
		"mem_fragmentation_ratio", strconv.FormatFloat(float64(resident)/float64(max(used, 1)), 'f', 2, 64),
		"used_memory_heap", strconv.FormatInt(heap, 10), "used_memory_keydir", strconv.FormatInt(keydirBytes, 10),
		"used_memory_order", strconv.FormatInt(orderBytes, 10),
		"mem_clients_normal", strconv.FormatInt(s.Port.Stats().Memory, 10),
		"used_memory_dataset", strconv.FormatInt(index.IndexBytes, 10),
		"mem_not_counted_for_evict", strconv.FormatInt(max(used-index.IndexBytes, 0), 10),
		"maxmemory", strconv.FormatInt(index.MaxBytes, 10), "maxmemory_human", human(index.MaxBytes), "maxmemory_policy", "noeviction", "mem_allocator", "go",
		"lazyfree_pending_objects", strconv.Itoa(trash))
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

func cpuSection() describe.Section {
	system, user := machine.CPUSeconds()
	return section("CPU",
		"used_cpu_sys", strconv.FormatFloat(system, 'f', 6, 64), "used_cpu_user", strconv.FormatFloat(user, 'f', 6, 64))
}

func (s *Reporter) statsSection(g *cluster.Group) describe.Section {
	clients, c := s.Port.StatsSinceReset(), g.Counters()
	return section("Stats",
		"total_connections_received", fmt.Sprint(clients.Accepted), "rejected_connections", fmt.Sprint(clients.Rejected), "evicted_clients", fmt.Sprint(clients.Evicted),
		"total_commands_processed", fmt.Sprint(clients.Commands), "instantaneous_ops_per_sec", fmt.Sprint(clients.PerSecond),
		"total_net_input_bytes", fmt.Sprint(clients.BytesIn), "total_net_output_bytes", fmt.Sprint(clients.BytesOut),
		"total_error_replies", fmt.Sprint(clients.Errors), "keyspace_hits", fmt.Sprint(clients.Hits), "keyspace_misses", fmt.Sprint(clients.Misses),
		"expired_subkeys", fmt.Sprint(c.ExpiredFields.Load()), "expired_keys", fmt.Sprint(c.ExpiredKeys.Load()), "evicted_keys", "0",
		"raft_operations", fmt.Sprint(c.Operations.Load()), "raft_entries", fmt.Sprint(c.Entries.Load()), "raft_entry_bytes", fmt.Sprint(c.EntryBytes.Load()),
		"raft_restarts", fmt.Sprint(c.Restarts.Load()), "raft_snapshots", fmt.Sprint(c.Snapshots.Load()),
		"linearizable_reads", fmt.Sprint(c.Reads.Load()), "confirmation_rounds", fmt.Sprint(c.Rounds.Load()), "confirmation_rounds_failed", fmt.Sprint(c.RoundsFailed.Load()),
		"proposer_queue_bytes", fmt.Sprint(g.QueueBytes()), "rejected_overloaded", fmt.Sprint(c.Overloaded.Load()))
}

func (s *Reporter) replicationSection(status cluster.Status) describe.Section {
	offset := fmt.Sprint(status.Applied)
	if s.SingleRedis || s.Node.Group().IsLeader() {
		replicas := s.replicas()
		lines := []string{"role", "master", "connected_slaves", strconv.Itoa(len(replicas))}
		for i, r := range replicas {
			lines = append(lines, fmt.Sprintf("slave%d", i), fmt.Sprintf("ip=%s,port=%d,state=online,offset=%d,lag=0", r.Host, r.Port, r.Offset))
		}
		return section("Replication", append(lines, "master_repl_offset", offset)...)
	}
	id, addr := s.leader()
	host, port := topology.SplitAddr(addr)
	silence := strconv.FormatInt(max(status.LastContactMS/1000, -1), 10)
	lines := []string{"role", "slave", "master_host", host, "master_port", strconv.Itoa(port)}
	if id != "" {
		lines = append(lines, "master_link_status", "up", "master_last_io_seconds_ago", silence)
	} else {
		lines = append(lines, "master_link_status", "down", "master_last_io_seconds_ago", "-1", "master_link_down_since_seconds", silence)
	}
	return section("Replication", append(lines, "master_sync_in_progress", "0",
		"slave_read_only", "0", "slave_repl_offset", offset, "connected_slaves", "0", "master_repl_offset", offset)...)
}

func (s *Reporter) raftSection(status cluster.Status) describe.Section {
	id, addr := s.leader()
	lagging := "0"
	if s.Node.Group().Feed().Lagging() {
		lagging = "1"
	}
	return section("Raft",
		"raft_cluster_id", status.ClusterID, "raft_recovered_cluster_id", status.Recovered, "raft_node_id", status.ID, "raft_zone", s.Zone, "raft_group", fmt.Sprint(s.GroupID),
		"raft_role", string(status.Role), "raft_term", fmt.Sprint(status.Term), "raft_feature_level", strconv.Itoa(s.Node.Group().Level()),
		"raft_applied", fmt.Sprint(status.Applied), "raft_commit", fmt.Sprint(status.Commit), "raft_lagging", lagging,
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
	if s.SingleRedis {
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
	if s.SingleRedis || group.IsLeader() {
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
