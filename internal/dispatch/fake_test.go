package dispatch

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// fake is a backend with its data in a map. ACL changes its users.
type fake struct {
	mem   *commandtest.Memory
	users atomic.Pointer[acl.Users]
	// meanwhile is called with the name of each method that may wait. It may be nil.
	meanwhile func(method string)
}

func newFake(password string) *fake {
	b := &fake{mem: commandtest.New()}
	b.users.Store(acl.New(password))
	return b
}

func (b *fake) wait(method string) {
	if b.meanwhile != nil {
		b.meanwhile(method)
	}
}

func (b *fake) Exec(_ context.Context, calls []command.Call) []command.Reply {
	return b.mem.Exec(calls)
}

func (b *fake) ExecStale(_ context.Context, calls []command.Call, _ time.Duration) ([]command.Reply, time.Duration, bool) {
	b.wait("ExecStale")
	return b.mem.Exec(calls), 0, true
}

func (*fake) Role() string                                   { return "master" }
func (*fake) LeaderElsewhere(context.Context) (string, bool) { return "", false }
func (b *fake) Users() *acl.Users                            { return b.users.Load() }

func (b *fake) UsersKnown(context.Context) bool {
	b.wait("UsersKnown")
	return true
}

func (b *fake) Login(_ context.Context, _ net.Addr, name, password string) *acl.User {
	defer b.wait("Login")
	if user := b.Users().Find(name); user.Accepts(password) {
		return user
	}
	return nil
}

func (b *fake) Server(_ context.Context, call command.Call) command.Reply {
	sub, ok := strings.CutPrefix(call.Spec.Name, "acl|")
	if !ok {
		b.wait("Server")
		return command.OK()
	}
	var words []string
	for _, arg := range call.Args[2:] {
		words = append(words, string(arg))
	}
	next, reply := b.Users(), command.OK()
	var err error
	switch sub {
	case "setuser":
		next, err = next.Set(words[0], words[1:])
	case "deluser":
		var n int
		next, n, err = next.Delete(words)
		reply = command.Int(int64(n))
	default:
		return next.Describe(sub, call.Args)
	}
	if err != nil {
		return command.Err("ERR " + err.Error())
	}
	b.users.Store(next)
	return reply
}

// change runs an ACL command that has arrived at another node.
func (b *fake) change(line string) {
	args := words(line)
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	if reply := b.Server(context.Background(), command.Call{Spec: spec, Args: args}); reply.IsErr() {
		panic(reply.Text())
	}
}

func words(line string) [][]byte { return bytes.Fields([]byte(line)) }

func newDispatcher(cfg Config, b dispatchtest.Store) *Dispatcher {
	return dispatcherOf(cfg, dispatchtest.Backend{Store: b})
}

func dispatcherOf(cfg Config, b Backend) *Dispatcher {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return New(cfg, b)
}

var somewhere = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1}

// tester is a front end without a socket.
type tester struct {
	*Client
	t    *testing.T
	mode Mode
}

func connect(t *testing.T, d *Dispatcher) *tester { return connectFrom(t, d, Origin{Addr: somewhere}) }

func connectFrom(t *testing.T, d *Dispatcher, from Origin) *tester {
	c := d.NewClient(t.Context(), from)
	t.Cleanup(c.Close)
	c.Look()
	return &tester{Client: c, t: t}
}

// ask runs a command, or a login for AUTH user password. The reply must begin with want, as
// redis-cli shows it.
func (c *tester) ask(line, want string) string {
	c.t.Helper()
	reply := command.OK()
	if w := strings.Fields(line); w[0] != "AUTH" {
		reply = c.Do(c.mode, words(line))
	} else if refused := c.Login(w[0], w[1], w[2]); refused != nil {
		reply = *refused
	}
	if !strings.HasPrefix(reply.String(), want) {
		c.t.Errorf("%.100q: got %.300s, want %s", line, reply, want)
	}
	return reply.String()
}

func (c *tester) admit(line string) Request {
	c.t.Helper()
	r, refused := c.Admit(words(line))
	if refused != nil {
		c.t.Fatalf("%s: %s", line, refused)
	}
	return r
}
