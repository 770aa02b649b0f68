package dispatch

import (
	"math"
	"time"

	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Policy has the dispatcher's part of the settings that the cluster stores.
type Policy struct {
	// LeaderWait is how long commands are held while the cluster has no leader; 0 holds none.
	LeaderWait time.Duration
	// IdleTimeout is the time after which the Redis port closes an idle client; 0 closes none.
	// SetPolicy rounds it up to the whole seconds that Redis takes.
	IdleTimeout time.Duration
	// NoCluster makes the Redis port answer as a Redis without cluster support does. SingleRedis
	// also hides the Sentinels and the replicas.
	NoCluster, SingleRedis bool
	// ModeUnknown says that the node has not learned these two from its cluster yet.
	ModeUnknown bool
	// These are slowlog-log-slower-than, slowlog-max-len and tracking-table-max-keys of Redis.
	SlowerThanMicros, SlowLogLen, TrackedKeys int64
}

// Policy returns the settings in effect. The caller must not modify them.
func (d *Dispatcher) Policy() *Policy { return d.policy.Load() }

// SetPolicy changes the settings. A command that waits already may keep the old ones.
func (d *Dispatcher) SetPolicy(p Policy) {
	p.LeaderWait = min(p.LeaderWait, wait.Forever)
	p.IdleTimeout = time.Duration(min(math.Ceil(p.IdleTimeout.Seconds()), math.MaxInt32)) * time.Second
	d.policy.Store(&p)
	d.hub.SetMaxTrackedKeys(p.TrackedKeys)
	d.slow.limit(p.SlowerThanMicros, p.SlowLogLen)
}

// minClientMemory has room for one command and its reply.
const minClientMemory = 1 << 20

// Settings returns those that CONFIG SET changes at one node, until it stops.
func (d *Dispatcher) Settings() []describe.Param {
	return []describe.Param{setting.Bytes("maxmemory-clients", d.memory.limit.Load(), minClientMemory, math.MaxInt64, d.memory.limit.Store)}
}
