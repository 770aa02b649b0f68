package dispatch

import (
	"math"
	"time"

	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
)

// Settings returns the settings that CONFIG SET can change. A change lasts until the node stops.
func (d *Dispatcher) Settings() []describe.Param {
	return []describe.Param{
		setting.Bytes("maxmemory-clients", d.memory.limit.Load(), minClientMemory, math.MaxInt64, d.memory.limit.Store),
		d.trackingSetting(),
		setting.Number("timeout", d.timeout.Load(), 0, maxTimeout, d.timeout.Store),
		setting.Number("slowlog-log-slower-than", d.slow.slowerThan.Load(), -1, math.MaxInt64, d.slow.slowerThan.Store),
		setting.Number("slowlog-max-len", d.slow.maxLen.Load(), 0, math.MaxInt64, func(n int64) {
			d.slow.mu.Lock()
			defer d.slow.mu.Unlock()
			d.slow.maxLen.Store(n)
			d.slow.trim()
		}),
	}
}

// minClientMemory has room for one command and its reply.
const minClientMemory = 1 << 20

// maxTimeout is that of Redis, in seconds.
const maxTimeout = math.MaxInt32

// IdleTimeout returns the time after which the Redis port closes an idle client, or 0.
func (d *Dispatcher) IdleTimeout() time.Duration {
	return time.Duration(d.timeout.Load()) * time.Second
}

// NoCluster returns Config.NoCluster.
func (d *Dispatcher) NoCluster() bool { return d.cfg.NoCluster }
