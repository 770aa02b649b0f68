package info

import (
	"context"
	"fmt"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/machine"
)

// Memory answers MEMORY STATS and MEMORY DOCTOR, with the figures of INFO memory.
func (s *Reporter) Memory(ctx context.Context, name string) command.Reply {
	s.freshen(ctx)
	status := s.Node.Status(ctx)
	stats, index, clients := s.Node.Group().Store().Stats(), s.Node.Group().Memory(), s.Port.Stats().Memory
	used := machine.HeapBytes() + stats.KeydirBytes + stats.OrderBytes
	resident, peak := machine.OwnBytes()
	if name == "memory|doctor" {
		verdict := "No problem with the memory is known."
		problem, remedy := index.Warning(status.Role)
		if problem == "" {
			problem, remedy = status.Vitals.MemoryShortage()
		}
		if problem != "" {
			verdict = "Warning: " + problem + ". " + remedy
		}
		return command.Verbatim(fmt.Sprintf("%s\nThe process takes %s, of which the keys take %s and the clients %s. Values are on disk.\n"+
			"\"raftcask doctor\" checks all nodes.\n", verdict, human(resident), human(index.IndexBytes), human(clients)))
	}
	var fields []command.Reply
	add := func(name string, value command.Reply) { fields = append(fields, command.BulkString(name), value) }
	ratio := func(a, b int64) command.Reply { return command.Double(float64(a) / float64(max(b, 1))) }
	keys := int64(status.Keys)
	add("peak.allocated", command.Int(max(peak, used)))
	add("total.allocated", command.Int(used))
	add("clients.normal", command.Int(clients))
	add("overhead.total", command.Int(max(used-index.IndexBytes, 0)))
	add("keys.count", command.Int(keys))
	add("keys.bytes-per-key", command.Int(index.IndexBytes/max(keys, 1)*min(keys, 1)))
	add("dataset.bytes", command.Int(index.IndexBytes))
	add("dataset.percentage", ratio(100*index.IndexBytes, max(used, index.IndexBytes)))
	add("peak.percentage", ratio(100*used, max(peak, used)))
	add("fragmentation", ratio(resident, used))
	add("fragmentation.bytes", command.Int(resident-used))
	return command.Map(fields...)
}
