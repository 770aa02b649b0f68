package redismove

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/api/resp"
	redis "github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// busyLeader refuses every seventh command, and carries out those after it.
type busyLeader struct {
	dispatchtest.Store // nil: the methods that the test needs are below
	data               *side
	users              *acl.Users
	calls              atomic.Int64
}

func (b *busyLeader) Exec(_ context.Context, calls []redis.Call) (replies []redis.Reply) {
	for _, call := range calls {
		if b.calls.Add(1)%7 == 0 {
			replies = append(replies, redis.Err("TRYAGAIN not applied: the leader is busy"))
		} else {
			replies = append(replies, b.data.Run(call.Spec, call.Args))
		}
	}
	return replies
}

func (b *busyLeader) Users() *acl.Users             { return b.users }
func (*busyLeader) UsersKnown(context.Context) bool { return true }
func (*busyLeader) Role() string                    { return "master" }
func (b *busyLeader) Login(_ context.Context, _ net.Addr, user, _ string) *acl.User {
	return b.users.Find(user)
}

func (*busyLeader) Server(_ context.Context, call redis.Call) redis.Reply {
	if call.Spec.Name == "role" {
		return describe.RoleMaster(0, nil)
	}
	return describe.Info(call.Args, nil)
}

func TestImportGoesOnWhenABusyLeaderRefusesSomeWrites(t *testing.T) {
	from, leader := newSide(), &busyLeader{data: newSide(), users: acl.New("")}
	node, err := resp.Listen(resp.Config{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)},
		dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: leader}))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = node.Serve() }() // ends with Close
	defer node.Close()
	sdk, err := client.New(client.Options{Addrs: []string{node.Addr().String()}, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	var keys []*key
	for name := range 100 {
		k := &key{name: string(rune('A' + name)), kind: "string"}
		k.stored, keys = k.name, append(keys, k)
		from.do("SET", k.name, name)
	}
	p := &pair{job: &job{target: Target{Connection: new(cli.Connection)}}, from: from.serve, to: clusterServer(sdk), sdk: sdk}
	if err := importBatch(t.Context(), p, keys); err != nil || leader.data.do("DBSIZE").Value != int64(len(keys)) {
		t.Fatalf("%v; the cluster has %v keys", err, leader.data.do("DBSIZE").Value)
	}
	if err := new(verifier).compareBatch(t.Context(), p, keys); err != nil || p.done.Load() != 2*int64(len(keys)) {
		t.Errorf("verify: %v", err)
	}
}

func TestBatchHoldsOneLongBitmapAlthoughItTakesLittleMemoryInTheSource(t *testing.T) {
	from := newSide()
	from.do("SETBIT", "a", 8*batchBytes-1, 1)
	from.do("SETBIT", "b", 8*batchBytes-1, 1)
	from.play = func(line string) (client.Result, bool) {
		return client.Result{Value: int64(4000)}, strings.Contains(line, "USAGE")
	}
	cluster := &source{nodes: []*node{{first: state{"raftcask_version": "1"}}}}
	for name, s := range map[string]*source{"a cluster": cluster, "a backup": nil} {
		p := &pair{job: &job{source: s}, from: from.serve}
		keys, err := p.describe(t.Context(), []string{"a", "b"})
		if err != nil || len(keys) != 2 || keys[0].bytes != batchBytes || fitting(keys) != 1 {
			t.Errorf("%s: %v; the first key is %+v", name, err, keys[0])
		}
	}
}
