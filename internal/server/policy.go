package server

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/transport"
)

// openPolicy gives the parts the settings that the cluster stores. No client may come before that.
func (s *Server) openPolicy(exec func(context.Context, []command.Call) []command.Reply) {
	s.policy = policy.New(policy.Config{
		Own: s.cfg.Policy, Defaults: DefaultPolicy(), Given: s.cfg.Sources.Given,
		Node: s.node.Load(), FS: s.cfg.Host.Disk(), Dir: s.cfg.DataDir, Exec: exec, Ready: s.ready, Apply: s.applyPolicy, Log: s.log, Audit: s.audit,
		Tell: func(ctx context.Context, message []byte) { s.askOthers(ctx, transport.KindPolicy, message) },
	})
}

func (s *Server) applyPolicy(v policy.Values) {
	s.node.Load().Group().SetPolicy(v.Voters, v.ReplaceAfter)
	s.dispatcher.SetPolicy(dispatch.Policy{
		LeaderWait: v.LeaderWait, IdleTimeout: v.IdleTimeout,
		NoCluster: v.RedisMode != policy.Cluster, SingleRedis: v.RedisMode == policy.Single, ModeUnknown: v.RedisMode == "",
		SlowerThanMicros: v.SlowerThanMicros, SlowLogLen: v.SlowLogLen, TrackedKeys: v.TrackedKeys,
	})
	s.scripts.SetBudget(v.ScriptTime, v.ScriptBytes)
	s.redelivery.tracker.SetPatterns(v.Redeliver, v.AtMostOnce)
	if s.etcd.port != nil {
		s.etcd.port.SetLimits(v.EtcdRequestBytes, v.EtcdTxnOps)
	}
}

func (s *Server) leaderWait() time.Duration { return s.dispatcher.Policy().LeaderWait }
