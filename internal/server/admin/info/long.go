package info

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command/describe"
)

// longLines describes the long command that runs on this node. Keys are quoted, because they may
// have any bytes.
func (s *Reporter) longLines() []describe.Param {
	c, begun := s.Long(), s.Node.Group().Counters().LongCommands.Load()
	keys := make([]string, len(c.Keys))
	for i, key := range c.Keys {
		keys[i] = strconv.QuoteToASCII(key)
	}
	var held, heldKeys []string
	for _, w := range c.Waiters {
		held, heldKeys = append(held, cmp.Or(w.Client, "?")+"="+w.Name), append(heldKeys, strconv.QuoteToASCII(w.Key))
	}
	return params(
		"long_command", c.Name, "long_command_client", c.Client, "long_command_db", strconv.Itoa(c.Database),
		"long_command_keys", strings.Join(keys, " "), "long_command_ms", strconv.FormatInt(c.Running.Milliseconds(), 10),
		"long_command_held_clients", strconv.Itoa(c.Waiting), "long_command_held", strings.Join(held, " "),
		"long_command_held_keys", strings.Join(heldKeys, " "), "long_commands_queued", strconv.Itoa(c.Queued),
		"total_long_commands", strconv.FormatUint(begun, 10), "total_held_writes", strconv.FormatUint(c.Held, 10))
}
