package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/server/accounts"
	"github.com/raftcask/raftcask/internal/server/admin"
	"github.com/raftcask/raftcask/transport"
)

// backend joins the parts that answer clients. It implements dispatch.Backend.
type backend struct {
	*executor.Executor
	*accounts.Accounts
	*admin.Commands
	node *cluster.Node
}

func (b *backend) Feed() (*feed.Feed, bool) { return b.node.Group().Feed(), true }
func (b *backend) Level() int               { return b.node.Group().Level() }
func (b *backend) Removed() bool            { return b.node.Removed() }

func (b *backend) NeedLevel(ctx context.Context, level int) error {
	return b.node.NeedLevel(ctx, level)
}

// LeaderTerm relies on invariant I9: a leader confirms nothing before an entry of its term is applied.
func (b *backend) LeaderTerm(ctx context.Context) uint64 {
	if b.node.Group().Feed().Freshen(ctx) != nil {
		return 0
	}
	_, term := b.node.Group().Store().Applied()
	return term
}

// forwarder adapts the peer port to the executor, and tells the cluster when the leader is silent.
type forwarder struct {
	port *transport.Peer
	node *cluster.Node
}

func (f forwarder) Call(ctx context.Context, addr string, kind transport.Kind, group uint32, req []byte) ([]byte, error) {
	answer, err := f.port.Call(ctx, addr, kind, group, req)
	if err != nil && !errors.Is(err, context.Canceled) {
		f.node.NoteUnanswered()
	}
	return answer, err
}

// peers adapts the peer port to the cluster.
type peers struct{ port *transport.Peer }

func (p peers) Call(ctx context.Context, addr string, ch cluster.Channel, req []byte) ([]byte, error) {
	switch ch {
	case cluster.Confirm:
		return p.port.Call(ctx, addr, transport.KindConfirm, groupID, req)
	case cluster.Control:
		return p.port.Call(ctx, addr, transport.KindControl, groupID, req)
	case cluster.Report:
		return p.port.CallApart(ctx, addr, transport.KindControl, groupID, req)
	}
	return nil, fmt.Errorf("no connections of kind %d", ch)
}
