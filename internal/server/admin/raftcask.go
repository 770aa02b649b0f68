package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/server/secrets"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// subcommand answers one subcommand of RAFTCASK.
type subcommand struct {
	budget time.Duration // ctx ends after this time
	// run gets the arguments after the subcommand's name. The client gets the result as JSON.
	run func(s *Commands, ctx context.Context, args [][]byte) (any, error)
}

// subcommands are those of RAFTCASK for administrators. Each one also has a row in package command,
// which says who may use it, and whether it is audited.
var subcommands = map[string]subcommand{
	"status":        {reportBudget, (*Commands).status},
	"members":       {reportBudget, (*Commands).members},
	"overview":      {reportBudget, (*Commands).overview},
	"trace":         {changeBudget, (*Commands).trace},
	"digest":        {changeBudget, (*Commands).digest},
	"backup":        {changeBudget, (*Commands).backup},
	"backup-follow": {changeBudget, (*Commands).backupFollow},
	"backup-done":   {reportBudget, (*Commands).backupDone},
	"init":          {changeBudget, (*Commands).initCluster},
	"leave":         {changeBudget, (*Commands).leave},
	"remove":        {changeBudget, (*Commands).remove},
	"transfer":      {changeBudget, (*Commands).transfer},
	"prefer":        {changeBudget, (*Commands).prefer},
	"finalize":      {changeBudget, (*Commands).finalize},
	"replace":       {changeBudget, (*Commands).replace},
	"rotate-secret": {changeBudget, (*Commands).rotateSecret},
}

const (
	// reportBudget is how long a node that is down may delay a report.
	reportBudget = executor.RequestBudget
	// changeBudget is how long a change of the membership may take. It may have to wait for an
	// election, transfer the leadership, and wait for two changes of the configuration.
	changeBudget = 8 * time.Second
)

// raftcask answers RAFTCASK. Every client may use READ, and readers may use QUEUES. The other
// subcommands here are for administrators.
func (s *Commands) raftcask(ctx context.Context, call command.Call) command.Reply {
	if call.Spec.Name == "raftcask|profile" {
		return s.profile(ctx, call.Args[2:])
	}
	if s.Node.Removed() {
		return executor.RemovedReply() // a removed node no longer learns how the cluster changes
	}
	name := strings.TrimPrefix(call.Spec.Name, "raftcask|")
	if name == "read" {
		return s.readStale(ctx, call)
	}
	if name == "queues" {
		return listQueues(s.Node.Group().Store(), call.DB, call.Args[2:])
	}
	if name == "backup-log" {
		return s.backupLog(ctx, call.Args[2:])
	}
	if name == "backup-read" {
		return s.backupRead(ctx, call.Args[2:])
	}
	sub, known := subcommands[name]
	if !known {
		return command.WrongArgs(call.Spec.Name)
	}
	if sub.budget == changeBudget {
		sub.budget += 3 * s.Node.Group().Slack()
	}
	ctx, cancel := context.WithTimeout(ctx, sub.budget)
	defer cancel()
	result, err := sub.run(s, ctx, call.Args[2:])
	switch {
	case errors.Is(err, errArgs):
		return command.WrongArgs(call.Spec.Name)
	case err != nil:
		return refusal(err)
	}
	text, err := json.Marshal(result)
	if err != nil {
		return command.Err("ERR encode the answer: " + err.Error())
	}
	return command.Bulk(text)
}

// errArgs means that a subcommand does not take these arguments.
var errArgs = errors.New("wrong arguments")

// replyError is an error that has its own reply. Any other error gets the code ERR.
type replyError struct{ reply command.Reply }

func (e replyError) Error() string { return e.reply.Text() }

func refusal(err error) command.Reply {
	if own, ok := errors.AsType[replyError](err); ok {
		return own.reply
	}
	return command.Err("ERR " + err.Error())
}

// changeError tells the client whether a change of the cluster that has failed may have been made.
func changeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrUnknown):
		return replyError{command.Err("UNKNOWN the change may or may not have been made: " + executor.Reason(err))}
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrNotLeader):
		return replyError{command.NoLeader()}
	}
	return errors.New("refused: " + executor.Reason(err))
}

func (s *Commands) status(ctx context.Context, _ [][]byte) (any, error) {
	return wait.Shared(ctx, "status", func() any { return s.Node.ClusterStatus(ctx) }), nil
}

func (s *Commands) members(ctx context.Context, _ [][]byte) (any, error) {
	return wait.Shared(ctx, "members", func() any { return s.Node.Members(ctx) }), nil
}

// digest returns a checksum of this node's own data.
func (s *Commands) digest(context.Context, [][]byte) (any, error) {
	return s.Node.Group().Store().Digest()
}

// initCluster founds a cluster unless there is one.
func (s *Commands) initCluster(ctx context.Context, args [][]byte) (any, error) {
	nodes := 0
	if len(args) > 0 && !command.IsWord(args[0], "AGAIN") {
		var err error
		if nodes, err = strconv.Atoi(string(args[0])); err != nil || nodes < 1 || nodes > 99 {
			return nil, errors.New("the number of nodes must be from 1 to 99")
		}
		args = args[1:]
	}
	if _, err := onlyAgain(args); err != nil {
		return nil, err
	}
	result, err := s.Node.Init(ctx, nodes)
	if obstacle := s.Obstacle(); obstacle != "" && !result.Done {
		result.Message = obstacle + " (" + result.Message + ")"
	}
	return result, changeError(err)
}

// leaveNotice is how long LEAVE SOON lasts, in case that no removal follows.
const leaveNotice = 2 * time.Minute

// LeavesSoon reports whether load balancers should send their new connections elsewhere.
func (s *Commands) LeavesSoon() bool { return time.Now().UnixMilli() < s.leavesBy.Load() }

// leave takes this node out of its cluster. The process ends after the reply. With SOON, the node
// only announces that: otherwise a load balancer would lead to its closed port for some seconds.
func (s *Commands) leave(ctx context.Context, args [][]byte) (any, error) {
	if len(args) == 1 && strings.EqualFold(string(args[0]), "soon") {
		s.leavesBy.Store(time.Now().Add(leaveNotice).UnixMilli())
		return cluster.AdminResult{Done: true, Message: "this node still serves, but is not ready for " + leaveNotice.String()}, nil
	}
	if len(args) > 0 {
		return nil, errArgs
	}
	result, err := s.Node.Leave(ctx)
	return result, changeError(err)
}

func (s *Commands) remove(ctx context.Context, args [][]byte) (any, error) {
	return s.administer(ctx, cluster.AdminRequest{Op: cluster.AdminRemove, Node: string(args[0])})
}

func (s *Commands) transfer(ctx context.Context, args [][]byte) (any, error) {
	if len(args) > 1 {
		return nil, errArgs
	}
	return s.administer(ctx, cluster.AdminRequest{Op: cluster.AdminTransfer, Node: string(bytes.Join(args, nil))})
}

func (s *Commands) prefer(ctx context.Context, args [][]byte) (any, error) {
	zone := string(args[0])
	if err := cluster.CheckZone(zone); err != nil {
		return nil, err
	}
	return s.administer(ctx, cluster.AdminRequest{Op: cluster.AdminPrefer, Zone: zone})
}

func (s *Commands) finalize(ctx context.Context, _ [][]byte) (any, error) {
	return s.administer(ctx, cluster.AdminRequest{Op: downgrade.Finalize})
}

func (s *Commands) replace(ctx context.Context, args [][]byte) (any, error) {
	again, err := onlyAgain(args[2:])
	if err != nil {
		return nil, err
	}
	return s.administer(ctx, cluster.AdminRequest{Op: cluster.AdminReplace, Node: string(args[0]), New: string(args[1]), Again: again})
}

func (s *Commands) administer(ctx context.Context, req cluster.AdminRequest) (any, error) {
	result, err := s.Node.Administer(ctx, req)
	return result, changeError(err)
}

func (s *Commands) rotateSecret(ctx context.Context, args [][]byte) (any, error) {
	again, err := onlyAgain(args)
	if err != nil {
		return nil, err
	}
	rotation, err := s.Secrets.Rotate(ctx, again)
	switch {
	case errors.Is(err, secrets.ErrNoLeader):
		return nil, replyError{command.Err("CLUSTERDOWN not applied: no leader is known")}
	case err != nil:
		return nil, errors.New("the old secret is still accepted: " + err.Error())
	}
	return rotation, nil
}

// onlyAgain reads the last arguments of a subcommand: none, or AGAIN.
func onlyAgain(args [][]byte) (again bool, err error) {
	if len(args) > 1 || len(args) == 1 && !command.IsWord(args[0], "AGAIN") {
		return false, errArgs
	}
	return len(args) == 1, nil
}
