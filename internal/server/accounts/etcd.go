package accounts

import (
	"context"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// AnswerEtcd runs ETCD AUTH.
func (a *Accounts) AnswerEtcd(ctx context.Context, call command.Call) command.Reply {
	args := make([]string, len(call.Args)-2)
	for i, arg := range call.Args[2:] {
		args[i] = string(arg)
	}
	if err := a.change(ctx, func(users *acl.Users) (*acl.Users, error) { return users.ChangeEtcd(args) }); err != nil {
		return command.Err(err.Error())
	}
	return command.OK()
}
