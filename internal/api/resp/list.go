package resp

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// listedNameBytes limits each name in a line of ClientLines, and of CLIENT LIST COUNTS.
const listedNameBytes = 128

// ClientLines returns the lines of CLIENT LIST for the n clients that were active last, and the
// number of all clients. The caller must check that its user may run that command.
func (s *Server) ClientLines(n int) (lines []string, all int) {
	type client struct {
		*session
		active int64 // a copy, because the order must not change while it is sorted
	}
	var clients []client
	for _, c := range s.list() {
		clients = append(clients, client{c, c.lastActive.Load()})
	}
	slices.SortFunc(clients, func(a, b client) int { return cmp.Compare(b.active, a.active) })
	now := time.Now()
	for _, c := range clients[:min(n, len(clients))] {
		lines = append(lines, c.describe(now, listedNameBytes))
	}
	return lines, len(clients)
}

func (c *session) countCommands(n int) {
	c.commands.Add(uint64(n))
	c.srv.commands.Add(uint64(n))
}

// describeCounts returns the line of CLIENT LIST COUNTS. The usual line cannot have tot-cmds,
// because some clients refuse a field that Redis 7.4 lacks.
func (c *session) describeCounts(_ time.Time, nameBytes int) string {
	info := c.profile.get()
	return fmt.Sprintf("id=%d addr=%s name=%.*s user=%.*s cmd=%s tot-cmds=%d\n",
		c.id, c.conn.RemoteAddr(), nameBytes, info.name, nameBytes, info.user, c.lastCommand(), c.commands.Load())
}

func (c *session) lastCommand() string {
	if spec := c.lastSpec.Load(); spec != nil {
		return spec.Name
	}
	return "NULL"
}
