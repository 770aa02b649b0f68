package command

import (
	"slices"
	"strings"
)

// absent has the commands of Redis 7.4 and its Sentinel that the table lacks: why, and what to use
// instead.
var absent = []struct{ names, reason string }{
	{"bgrewriteaof bgsave lastsave save", "every write is on disk before its reply; for a copy, run raftcask backup"},
	{"acl|load acl|save", "the cluster stores its users at each ACL SETUSER; raftcask import reads an ACL file"},
	{"config|rewrite", "CONFIG SET stores the cluster's settings by itself; for those of one node, edit the file that --config names"},
	{"failover cluster|failover sentinel|failover", "Raft elects the leader; raftcask cluster transfer lets another node lead"},
	{"psync replconf sync", "Raft replicates, in a form of its own; for a copy in Redis, run raftcask export"},
	{"replicaof slaveof cluster|forget cluster|meet cluster|replicate cluster|reset sentinel|monitor sentinel|remove sentinel|reset",
		"Raft manages the members; use --join and raftcask cluster remove, and raftcask import to follow a Redis"},
	{"cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|delslots cluster|delslotsrange cluster|flushslots cluster|saveconfig " +
		"cluster|set-config-epoch cluster|setslot migrate restore-asking", "there is one shard, so no slot moves; move keys with DUMP and RESTORE, or with raftcask export"},
	{"cluster|count-failure-reports cluster|links sentinel|config sentinel|debug sentinel|flushconfig sentinel|info-cache sentinel|is-master-down-by-addr " +
		"sentinel|pending-scripts sentinel|set sentinel|simulate-failure", "Raft watches the nodes; raftcask cluster status shows what it sees"},
	{"swapdb", "leases and the HTTP API are bound to database 0; use MOVE, or RENAME in a transaction"},
	{"module|load module|loadex module|unload", "there are no modules; FUNCTION LOAD adds code in Lua"},
	{"object|freq object|idletime", "nothing is evicted, so reads leave no trace; give keys an EXPIRE that each use renews, and find large ones with raftcask list --largest"},
	{"latency|doctor latency|graph", "the node records no spikes; see LATENCY HISTOGRAM, SLOWLOG and raftcask doctor"},
	{"memory|malloc-stats memory|purge", "there is no jemalloc, and free memory is returned by itself; see MEMORY STATS"},
	{"script|debug", "a script cannot be halted in a replicated write; use redis.log"},
	{"debug lolwut pfdebug pfselftest", "it shows or tests the insides of Redis; see INFO and raftcask doctor"},
	{"shutdown", "a client cannot stop a node; send it SIGTERM, or run raftcask cluster leave"},
}

// refuseAbsent returns the reply to a command in absent, whose name is written as in Spec.Name.
func refuseAbsent(name string) (_ Reply, ok bool) {
	name = strings.ToLower(name)
	for _, group := range absent {
		if strings.Contains(group.names, name) && slices.Contains(strings.Fields(group.names), name) {
			return Err("ERR " + strings.ToUpper(strings.Replace(name, "|", " ", 1)) + " is not supported: " + group.reason), true
		}
	}
	return Reply{}, false
}
