package info

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
	"github.com/raftcask/raftcask/internal/server/admin/topology"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// Settings returns what CONFIG GET shows, under the names that clients and tools expect.
func (s *Reporter) Settings() []describe.Param {
	var hosts []string
	for _, addr := range network.AddrsOf(s.Port.Addr()) {
		host, _ := topology.SplitAddr(addr.String())
		hosts = append(hosts, host)
	}
	_, port := topology.SplitAddr(s.Port.Addr().String())
	immutable := params(
		"availability-zone", s.Zone, "bind", strings.Join(hosts, " "), "cluster-enabled", "no", "databases", strconv.Itoa(keyspace.Databases), "dir", s.DataDir, "io-threads", "1", "port", strconv.Itoa(port))
	const durable, noEviction = "every write is in the log on disk before its reply", "values are on disk, and no key is ever evicted"
	// Any other value would promise something untrue.
	fixed := []describe.Param{
		setting.Fixed("appendfsync", "always", durable),
		setting.Fixed("appendonly", "yes", durable),
		setting.Fixed("latency-tracking", "yes", "the node always measures its commands"),
		setting.Fixed("maxmemory-policy", "noeviction", noEviction),
		setting.Fixed("proto-max-bulk-len", strconv.Itoa(s.MaxValueBytes), "the limit for values is set when the node starts"),
		setting.Fixed("save", "", "there are no RDB files, and "+durable),
		setting.Fixed("tcp-keepalive", "300", "the probes of connections cannot be changed"),
	}
	return slices.Concat(immutable, fixed, s.Port.Settings(), []describe.Param{s.maxMemory()}, s.inertSettings())
}

// inertSettings are those with which Redis trades memory against speed, or tunes work that a node
// does not have. They cannot change a result, and provisioning tools send them. So CONFIG SET
// checks and remembers them, and nothing else reads them. The first values are those of Redis.
func (s *Reporter) inertSettings() (params []describe.Param) {
	// of returns a setting's value, and the function that changes it.
	of := func(name string, first int64) (int64, func(int64)) {
		name = strings.Replace(name, "ziplist", "listpack", 1)
		value, _ := s.inert.LoadOrStore(name, first)
		n, _ := value.(int64)
		return n, func(n int64) { s.inert.Store(name, n) }
	}
	const small, large = math.MaxInt32, math.MaxInt64
	number, bytes := setting.Number, setting.Bytes
	for _, row := range []struct {
		names              string
		kind               func(name string, value, least, most int64, set func(int64)) describe.Param
		first, least, most int64
	}{
		{"hash-max-listpack-entries hash-max-ziplist-entries set-max-intset-entries", number, 512, 0, large},
		{"set-max-listpack-entries zset-max-listpack-entries zset-max-ziplist-entries", number, 128, 0, large},
		{"hash-max-listpack-value hash-max-ziplist-value set-max-listpack-value zset-max-listpack-value zset-max-ziplist-value", bytes, 64, 0, large},
		{"list-max-listpack-size list-max-ziplist-size", number, -2, math.MinInt32, small},
		{"list-compress-depth", number, 0, 0, small},
		{"hll-sparse-max-bytes", bytes, 3000, 0, large},
		{"stream-node-max-bytes", bytes, 4096, 0, large},
		{"stream-node-max-entries", number, 100, 0, large},
		{"latency-monitor-threshold", number, 0, 0, large},
		{"hz lfu-log-factor", number, 10, 0, small},
		{"lfu-decay-time", number, 1, 0, small},
		{"active-expire-effort", number, 1, 1, 10},
		{"maxmemory-samples", number, 5, 1, small},
		{"auto-aof-rewrite-percentage", number, 100, 0, small},
		{"auto-aof-rewrite-min-size", bytes, 64 << 20, 0, large},
		{"repl-backlog-size", bytes, 1 << 20, 1, large},
	} {
		for name := range strings.FieldsSeq(row.names) {
			value, set := of(name, row.first)
			params = append(params, row.kind(name, value, row.least, row.most, set))
		}
	}
	for first, names := range []string{
		0: "activedefrag lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush replica-lazy-flush",
		1: "activerehashing aof-use-rdb-preamble dynamic-hz jemalloc-bg-thread rdbcompression stop-writes-on-bgsave-error",
	} {
		for name := range strings.FieldsSeq(names) {
			value, set := of(name, int64(first))
			params = append(params, setting.Switch(name, value, set))
		}
	}
	return params
}
