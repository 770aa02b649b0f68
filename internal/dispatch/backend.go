package dispatch

import (
	"context"
	"net"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Backend is all that the dispatcher needs of a node. Many clients call it at the same time.
type Backend interface {
	Basic
	// Try is Exec that does not wait for a leader. If no leader has taken the first command, taken is
	// false, and all commands get the refusal. If the leader is lost later, Try returns the replies
	// so far. It extends the budget by the time with a long command. No command runs after one
	// whose reply command.NeedsSteps.
	Try(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool)
	// Peek evaluates a read on this node's store, however old that is. It asks no other node.
	Peek(call command.Call) command.Reply
	// Feed returns the feed of the node's log. Only a backend from Adapt has none.
	Feed() (f *feed.Feed, ok bool)
	// NeedLevel returns why the cluster has not reached a feature level, or nil if it has. Without a
	// leader it waits until ctx ends. For a command (downgrade.For), it raises the level if it can.
	NeedLevel(ctx context.Context, level int) error
	// LeaderTerm returns the term of a leader that has had a majority since the call began. It
	// waits a few seconds for one at most, and then returns 0.
	LeaderTerm(ctx context.Context) uint64
	// CompareUsers is UsersKnown that relies on no earlier answer of a leader. After true, Users has
	// every change that was acknowledged before the call. It costs as much as a read.
	CompareUsers(ctx context.Context) bool
	// StoredUsers is Users with the hashes of the passwords that all nodes have.
	StoredUsers() *acl.Users
	// Level returns the feature level in this node's data.
	Level() int
	// Removed reports whether the node was removed from its cluster, and so will never have a leader.
	Removed() bool
}

// Basic is the part of Backend that package resp offers to other programs. It must never change.
type Basic interface {
	Accounts
	// Exec runs commands of class Read, ReadAll and Write in the given order, and returns one reply
	// for each. If the replies are long, Exec may run only the first commands. Exec is then
	// called again with the other commands, after the replies were sent. Exec may keep the calls
	// and their arguments, because nobody changes them. The replies, and the values in them, must
	// not change until they are written. The calls have passed command.Check.
	Exec(ctx context.Context, calls []command.Call) []command.Reply
	// ExecStale answers commands of the classes Read and ReadAll from this node's own data. If the
	// data may be older than maxAge, it does what Exec does. A negative maxAge allows any age. If
	// known is true, the data is not older than age.
	ExecStale(ctx context.Context, calls []command.Call, maxAge time.Duration) (replies []command.Reply, age time.Duration, known bool)
	// Server runs one command of class Server.
	Server(ctx context.Context, call command.Call) command.Reply
	// Role returns the node's role for HELLO: "master" or "replica".
	Role() string
	// LeaderElsewhere returns the client address of the leader, if another node leads and serves.
	LeaderElsewhere(ctx context.Context) (addr string, elsewhere bool)
}

// Accounts knows the users and checks their passwords.
type Accounts interface {
	// Users returns the users that this node knows. If it returns the same pointer as before, no
	// user has changed. Users must be fast, because each connection calls it after every read.
	Users() *acl.Users
	// UsersKnown reports whether Users is up to date. A node that was down, or whose disk is full,
	// may have missed changes. UsersKnown waits a short time for them. Every command calls it, so it
	// may rely on what a leader has said a few seconds ago.
	UsersKnown(ctx context.Context) bool
	// Login checks a user's password. It returns the user, or nil if the login fails. It is slow
	// after failures, and gives up when ctx ends. The result shows the user as it was when the
	// check began.
	Login(ctx context.Context, from net.Addr, user, password string) *acl.User
}

// Adapt makes a Backend of one that has neither a log nor a cluster. All commands on data work with
// it, but those that wait have to poll. CHANGES, subscriptions and tracking get an error.
func Adapt(b Basic) Backend { return adapted{b} }

type adapted struct{ Basic }

func (a adapted) Try(ctx context.Context, calls []command.Call, _ *wait.Budget) ([]command.Reply, bool) {
	return a.Exec(ctx, untilSteps(calls)), true
}

func (a adapted) Peek(call command.Call) command.Reply {
	replies, _, _ := a.ExecStale(context.Background(), []command.Call{call}, -1)
	return replies[0]
}

func (a adapted) CompareUsers(ctx context.Context) bool { return a.UsersKnown(ctx) }

func (a adapted) StoredUsers() *acl.Users { return a.Users() }

func (adapted) Level() int                           { return keyspace.KnownLevel }
func (adapted) Feed() (*feed.Feed, bool)             { return nil, false }
func (adapted) NeedLevel(context.Context, int) error { return nil }
func (adapted) LeaderTerm(context.Context) uint64    { return 1 }
func (adapted) Removed() bool                        { return false }
