package dispatch

import (
	"math"
	"strconv"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/describe"
)

// Settings returns the settings that CONFIG SET can change. A change lasts until the node stops.
func (d *Dispatcher) Settings() []describe.Param {
	return []describe.Param{
		Setting("maxmemory-clients", d.memory.limit.Load(), minClientMemory, d.memory.limit.Store),
		Setting("slowlog-log-slower-than", d.slow.slowerThan.Load(), -1, d.slow.slowerThan.Store),
		Setting("slowlog-max-len", d.slow.maxLen.Load(), 0, func(n int64) {
			d.slow.mu.Lock()
			defer d.slow.mu.Unlock()
			d.slow.maxLen.Store(n)
			d.slow.trim()
		}),
	}
}

// minClientMemory has room for one command and its reply.
const minClientMemory = 1 << 20

// Setting describes a number that CONFIG SET can change.
func Setting(name string, value, least int64, set func(int64)) describe.Param {
	return describe.Param{Name: name, Value: strconv.FormatInt(value, 10), Set: func(text string) (apply func(), bad string) {
		n, ok := command.ParseInt([]byte(text))
		switch {
		case !ok:
			return nil, "argument couldn't be parsed into an integer"
		case n < least:
			return nil, "argument must be between " + strconv.FormatInt(least, 10) + " and " +
				strconv.FormatInt(math.MaxInt64, 10) + " inclusive"
		}
		return func() { set(n) }, ""
	}}
}
