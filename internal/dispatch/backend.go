package dispatch

import (
	"context"
	"net"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Backend is all that the dispatcher needs of a node. Many clients call it at the same time.
type Backend interface {
	Accounts
	// Try runs commands of class Read, ReadAll and Write in the given order, and returns one reply
	// for each. If the replies are long, it may run only the first commands, and is called again
	// with the others after the replies were sent. It may keep the calls and their arguments,
	// because nobody changes them. The replies must not change until they are written. The calls
	// have passed command.Check.
	//
	// Try does not wait for a leader. If no leader has taken the first command, taken is false, and
	// all commands get the refusal. If the leader is lost later, Try returns the replies so far. It
	// extends the budget by the time with a long command. No command runs after one whose reply
	// command.NeedsSteps.
	Try(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool)
	// Peek evaluates a read on this node's store, however old that is. It asks no other node.
	Peek(call command.Call) command.Reply
	// Feed returns the feed of the node's log. Only a dispatchtest.Backend has none.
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
	// ExecStale answers commands of the classes Read and ReadAll from this node's own data. If the
	// data may be older than maxAge, it reads as Try does. A negative maxAge allows any age. If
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
