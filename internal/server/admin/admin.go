// Package admin answers the commands about a node and its cluster: those of class command.Server.
// The dispatcher has checked the client's rights before a command arrives here.
//
// Each part first finds a Go value, and then lays it out as a reply: package info for INFO, ROLE
// and CONFIG, package topology for CLUSTER and SENTINEL, raftcask.go for RAFTCASK, wait.go for WAIT.
package admin

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/server/accounts"
	"github.com/raftcask/raftcask/internal/server/admin/backups"
	"github.com/raftcask/raftcask/internal/server/admin/info"
	"github.com/raftcask/raftcask/internal/server/admin/timeline"
	"github.com/raftcask/raftcask/internal/server/admin/topology"
	"github.com/raftcask/raftcask/internal/server/admin/view"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/server/secrets"
)

// Commands has the parts of a node that the commands need.
type Commands struct {
	Settings *policy.Keeper
	Node     *cluster.Node
	View     *view.View
	Timeline *timeline.Timeline
	Info     *info.Reporter
	Topology *topology.Finder
	Secrets  *secrets.Rotator
	Backups  *backups.Keeper
	Accounts *accounts.Accounts
	Executor *executor.Executor

	LastBackup *backups.Recorder

	MaxValueBytes int
	Stopping      func() bool   // reports whether the node has begun to stop
	Obstacle      func() string // returns why other nodes cannot reach this one, or ""

	following sync.Map     // the connections that have sent RAFTCASK BACKUP-FOLLOW; true after BACKUP-DONE
	profiling atomic.Bool  // a profile is being made
	leavesBy  atomic.Int64 // when the last LEAVE SOON ends, in Unix milliseconds
}

// Server answers one command of class Server.
func (s *Commands) Server(ctx context.Context, call command.Call) command.Reply {
	switch name, _, _ := strings.Cut(call.Spec.Name, "|"); name {
	case "cluster":
		return s.Topology.Cluster(ctx, call)
	case "sentinel":
		return s.Topology.Sentinel(ctx, call)
	case "info":
		if dispatch.AtSentinel(ctx) {
			return s.Topology.SentinelInfo(ctx, call.Args, s.Info.Sections(ctx))
		}
		return s.Info.Info(ctx, call.Args)
	case "memory":
		return s.Info.Memory(ctx, call.Spec.Name)
	case "role":
		if dispatch.AtSentinel(ctx) {
			return s.Topology.SentinelRole()
		}
		return s.Info.Role()
	case "config":
		return s.config(ctx, call.Args)
	case "time":
		return command.Time(s.Node.Group().Now())
	case "wait":
		return s.wait(ctx, call.Args)
	case "waitaof":
		return s.waitAOF(ctx, call.Args)
	case "acl":
		return s.Accounts.Answer(ctx, call.Args)
	case "etcd":
		return s.Accounts.AnswerEtcd(ctx, call)
	case "raftcask":
		return s.raftcask(ctx, call)
	}
	return command.Err("ERR " + call.Spec.Name + " is not answered by this node")
}

// Role returns the node's role for HELLO.
func (s *Commands) Role() string {
	if s.Node.Group().IsLeader() {
		return "master"
	}
	return "replica"
}

// LeaderElsewhere returns the client address of the leader, if another node leads and serves.
func (s *Commands) LeaderElsewhere(ctx context.Context) (addr string, elsewhere bool) {
	return s.Topology.LeaderElsewhere(ctx)
}
