package resp

import (
	"context"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// PlainAddr returns the address to which the client has connected, if it is Config.PlainAddr, and
// otherwise "". A client of Config.PlainAddr must not be sent to other nodes, because they may
// require TLS. The argument ctx is the context that Backend.Server gets.
func PlainAddr(ctx context.Context) string { return dispatch.PlainAddr(ctx) }

// capabilities answers CLIENT CAPA. As in Valkey, unknown capabilities are ignored. A client
// that names REDIRECT is sent to the leader, which is a convention of Valkey too.
func (c *session) capabilities(names [][]byte) {
	for _, name := range names {
		switch {
		case command.IsWord(name, "REDIRECT"):
			c.settle() // the commands before this one are not redirected
			c.mode.Redirect = true
		case command.IsWord(name, "FAREWELL"):
			c.wantsFarewell = true
		case command.IsWord(name, "INDEPENDENT"):
			c.independent = true
		}
	}
}
