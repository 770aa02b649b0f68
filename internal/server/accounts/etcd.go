package accounts

import (
	"context"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/downgrade"
)

// AnswerEtcd runs ETCD AUTH. Earlier versions cannot read users with roles.
func (a *Accounts) AnswerEtcd(ctx context.Context, call command.Call) command.Reply {
	if err := a.node.NeedLevel(downgrade.For(ctx, "a change of etcd's users"), call.Spec.Level); err != nil {
		if ctx.Err() != nil { // no leader has answered
			return command.NoLeader()
		}
		return *command.LevelTooLow(call.Spec, err.Error())
	}
	args := make([]string, len(call.Args)-2)
	for i, arg := range call.Args[2:] {
		args[i] = string(arg)
	}
	if err := a.change(ctx, func(users *acl.Users) (*acl.Users, error) { return users.ChangeEtcd(args) }); err != nil {
		return command.Err(err.Error())
	}
	return command.OK()
}
