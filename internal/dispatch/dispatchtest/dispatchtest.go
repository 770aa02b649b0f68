// Package dispatchtest makes a dispatch.Backend of a store that has no cluster, for tests and
// examples.
//
//	d := dispatch.New(cfg, dispatchtest.Backend{Store: store})
package dispatchtest

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Store has Exec, which runs commands on data, and the methods of dispatch.Backend that tests vary.
type Store interface {
	Exec(ctx context.Context, calls []command.Call) []command.Reply
	ExecStale(ctx context.Context, calls []command.Call, maxAge time.Duration) ([]command.Reply, time.Duration, bool)
	Server(ctx context.Context, call command.Call) command.Reply
	Role() string
	LeaderElsewhere(ctx context.Context) (addr string, elsewhere bool)
	Users() *acl.Users
	UsersKnown(ctx context.Context) bool
	Login(ctx context.Context, from net.Addr, user, password string) *acl.User
}

// Backend is a node that always leads, and has no log. All commands on data work with it, but those
// that wait have to poll. CHANGES, subscriptions and tracking get an error.
type Backend struct{ Store }

// Try runs the calls up to the first one that may take steps.
func (b Backend) Try(ctx context.Context, calls []command.Call, _ *wait.Budget) ([]command.Reply, bool) {
	if i := slices.IndexFunc(calls, func(c command.Call) bool { return c.MayTakeSteps() }); i >= 0 {
		calls = calls[:i+1]
	}
	return b.Exec(ctx, calls), true
}

// Peek is ExecStale for one call.
func (b Backend) Peek(call command.Call) command.Reply {
	replies, _, _ := b.ExecStale(context.Background(), []command.Call{call}, -1)
	return replies[0]
}

//revive:disable:exported dispatch.Backend describes these.

func (b Backend) CompareUsers(ctx context.Context) bool { return b.UsersKnown(ctx) }
func (b Backend) StoredUsers() *acl.Users               { return b.Users() }
func (Backend) Level() int                              { return keyspace.KnownLevel }
func (Backend) Feed() (*feed.Feed, bool)                { return nil, false }
func (Backend) NeedLevel(context.Context, int) error    { return nil }
func (Backend) LeaderTerm(context.Context) uint64       { return 1 }
func (Backend) Removed() bool                           { return false }
