// Package demo serves the Redis protocol from memory, for tests and examples of the SDK. Commands,
// transactions and scripts work as on a node, but there is no cluster.
//
//	c, err := client.New(client.Options{Addrs: []string{demo.Start()}})
package demo

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// Start starts a server that lives as long as the process, and returns its address.
func Start() string {
	mem := commandtest.New()
	mem.Scripts = eval.New(eval.Limits{Time: time.Minute})
	srv, err := resp.Listen(resp.Config{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)},
		dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: backend{mem}}))
	if err != nil {
		panic(err) // examples have no testing.T
	}
	go func() { _ = srv.Serve() }() // runs until the process ends
	return srv.Addr().String()
}

type backend struct{ mem *commandtest.Memory }

// Exec polls for a command that waits, because there is no log to follow.
func (b backend) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	for begin := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		replies := b.mem.Exec(calls)
		if len(calls) != 1 || replies[0].Kind() != command.KindNil && replies[0].Kind() != command.KindNilArray {
			return replies
		}
		if wait := calls[0].Wait(); wait == nil || wait.Timeout > 0 && time.Since(begin) >= wait.Timeout || ctx.Err() != nil {
			return replies
		}
	}
}

func (b backend) ExecStale(ctx context.Context, calls []command.Call, _ time.Duration) ([]command.Reply, time.Duration, bool) {
	return b.Exec(ctx, calls), 0, true
}

func (backend) Role() string                                   { return "master" }
func (backend) LeaderElsewhere(context.Context) (string, bool) { return "", false }

// The variable everybody holds only the default user, who needs no password.
var everybody = acl.New("")

func (backend) Users() *acl.Users               { return everybody }
func (backend) UsersKnown(context.Context) bool { return true }
func (backend) Login(_ context.Context, _ net.Addr, user, _ string) *acl.User {
	return everybody.Find(user)
}

func (backend) Server(_ context.Context, call command.Call) command.Reply {
	switch call.Spec.Name {
	case "role":
		return describe.RoleMaster(0, nil)
	case "info":
		return describe.Info(call.Args, nil)
	default:
		return command.Time(time.Now())
	}
}
