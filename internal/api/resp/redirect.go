package resp

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/command"
)

// capabilities answers CLIENT CAPA. As in Valkey, unknown capabilities are ignored. A client
// that names REDIRECT is sent to the leader, which is a convention of Valkey too.
func (c *session) capabilities(names [][]byte) command.Reply {
	reply := command.OK()
	for _, name := range names {
		switch {
		case command.IsWord(name, "REDIRECT"):
			c.finishBatch() // the commands before this one are not redirected
			c.mode.Redirect = true
		case command.IsWord(name, "FAREWELL"):
			c.wantsFarewell = true
			c.failFast()
		case command.IsWord(name, "INDEPENDENT"):
			c.independent = true
		case command.IsWord(name, "REDELIVER") && c.deliveries != nil:
			c.client.ConfirmsJobs = true
			reply = command.Simple("REDELIVER")
		case command.IsWord(name, "REDELIVER-SORTED"):
			c.client.ConfirmsSorted = true
		}
	}
	return reply
}

// failFast makes the node refuse the client's commands instead of holding them.
func (c *session) failFast() {
	c.client.FailFast = true
	c.listener.FailFast.Store(true)
}

// sdkGreeting is a part of what the Go SDK sends together with HELLO.
var sdkGreeting = []byte("$6\r\nCLIENT\r\n$4\r\nCAPA\r\n$8\r\nFAREWELL\r\n")

// noticeSDK looks for CLIENT CAPA FAREWELL behind a HELLO. The SDK says who it is only after its
// login, which must not be held either.
func (c *session) noticeSDK() {
	const greetingBytes = 128
	if next := c.parser.Unparsed(); bytes.Contains(next[:min(len(next), greetingBytes)], sdkGreeting) {
		c.failFast()
	}
}
