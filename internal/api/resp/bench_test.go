package resp

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

const pipelineDepth = 16

// pipelineOf is a pipeline of commands as a client sends it: 16-byte keys, 256-byte values.
func pipelineOf(name string) []byte {
	var b strings.Builder
	for i := range pipelineDepth {
		key := fmt.Sprintf("key:%012d", i)
		if name == "SET" {
			b.WriteString(encode("SET", key, strings.Repeat("v", 256)))
		} else {
			b.WriteString(encode("GET", key))
		}
	}
	return []byte(b.String())
}

// okBackend answers immediately, so that only the session is measured.
type okBackend struct {
	*fakeBackend
	replies []command.Reply
}

func (o *okBackend) Exec(_ context.Context, calls []command.Call) []command.Reply {
	return o.replies[:len(calls)]
}

// discardConn is a socket that takes everything.
type discardConn struct {
	net.Conn
	null *os.File
}

func (c discardConn) SyscallConn() (syscall.RawConn, error) { return c.null.SyscallConn() }

// BenchmarkSession measures what the session adds to a command: parse, look up, check, submit,
// render. The replies go to /dev/null. One op is one command.
func BenchmarkSession(b *testing.B) {
	for _, name := range []string{"SET", "GET"} {
		b.Run(fmt.Sprintf("%s×%d", name, pipelineDepth), func(b *testing.B) {
			cfg := Config{}.withDefaults()
			backend := &okBackend{replies: make([]command.Reply, pipelineDepth)}
			for i := range backend.replies {
				backend.replies[i] = command.OK()
			}
			null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
			if err != nil {
				b.Fatal(err)
			}
			defer null.Close()
			srv := newServer(cfg, dispatch.New(cfg.forDispatcher(), dispatchtest.Backend{Store: backend}), nil)
			c := newSession(srv, discardConn{farAway{}, null}, 1, redisPort)
			input := pipelineOf(name)
			b.ReportAllocs()
			b.SetBytes(int64(len(input) / pipelineDepth))
			n := 0
			for b.Loop() {
				if n%pipelineDepth == 0 {
					c.parser.Filled(copy(c.parser.Space(), input))
					c.answer()
					if err := c.out.Flush(); err != nil {
						b.Fatal(err)
					}
				}
				n++
			}
		})
	}
}
