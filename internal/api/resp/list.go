package resp

import (
	"cmp"
	"slices"
	"time"
)

// listedNameBytes limits each name in a line of ClientLines.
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
