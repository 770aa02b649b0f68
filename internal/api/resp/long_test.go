package resp

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// allLong is the variable of the environment that makes an executor run every write as a long
// command.
const allLong = "RAFTCASK_TEST_ALL_LONG"

// TestLongCommandsAnswerAsInRedis repeats comparisons with a real executor, proposer and engine.
// Every write is taken back, and runs again as a long command. To repeat all of them, set the
// variable for "go test".
func TestLongCommandsAnswerAsInRedis(t *testing.T) {
	t.Setenv(allLong, "1")
	t.Run("keys and transactions", TestSameRepliesAsRedis)
	t.Run("scripts", TestSameScriptsAsRedis)
	t.Run("functions", TestSameFunctionsAsRedis)
	t.Run("sets", TestSetsAnswerAsInRedis)
	t.Run("lists", TestListsAnswerAsInRedis)
	t.Run("sorted sets", TestSortedSetsAnswerAsInRedis)
	t.Run("streams", TestStreamsAnswerAsInRedis)
	t.Run("sort", TestSortAnswersAsInRedis)
}

// comparedBackend returns the backend for a comparison with Redis.
func comparedBackend(t *testing.T) Backend {
	if os.Getenv(allLong) == "" {
		return newFakeWithScripts()
	}
	g := newLoneGroup(t)
	t.Cleanup(func() {
		if g.counters.LongCommands.Load() == 0 {
			t.Error("no command was long")
		}
		if problems, err := g.store.CheckCollections(); err != nil || len(problems) > 0 {
			t.Error(err, problems)
		}
	})
	return executingBackend{newFake(), executor.New(executor.Config{Group: g, Scripts: eval.New(eval.Limits{Time: time.Minute}), CPU: cpulimit.New(1), AllLong: true})}
}

type executingBackend struct {
	*fakeBackend
	executor *executor.Executor
}

func (b executingBackend) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	return b.executor.Exec(ctx, calls)
}

func (b executingBackend) ExecStale(ctx context.Context, calls []command.Call, _ time.Duration) ([]command.Reply, time.Duration, bool) {
	return b.Exec(ctx, calls), 0, true
}

// loneGroup is a group of one node, in memory, that commits each entry at once.
type loneGroup struct {
	*propose.Proposer
	store    *engine.Store
	counters propose.Counters
}

func newLoneGroup(t *testing.T) *loneGroup {
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open("cask", &engine.Options{Replicated: true, Ordered: true, FS: simdisk.NewMem(), Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	g := &loneGroup{store: store}
	g.Proposer = propose.New(g, store, propose.Options{
		Timeout: time.Minute, EntryBytes: 512 << 10, InFlight: 1, QueueBytes: 64 << 20, MaxValueBytes: command.DefaultMaxValueBytes,
		Doubt: func() time.Duration { return 0 }, Counters: &g.counters, Logger: quiet,
	})
	g.Start()
	g.SetTerm(1)
	t.Cleanup(func() {
		g.Shutdown(time.Minute)
		_ = store.Close() // it is in memory
	})
	raise := func(tx *propose.Tx, _ int) { _ = tx.Put(keyspace.Level, keyspace.FormatLevel(keyspace.KnownLevel), 0) }
	if errs := g.Proposer.Propose(t.Context(), 1, 0, raise); errs != nil {
		t.Fatal(errs)
	}
	return g
}

type committed struct {
	index uint64
	err   error
}

func (c committed) Error() error  { return c.err }
func (c committed) Index() uint64 { return c.index }
func (c committed) Response() any { return nil }

func (g *loneGroup) Apply(data []byte, _ time.Duration) raft.ApplyFuture {
	last, _ := g.store.Applied()
	return committed{last + 1, errors.Join(g.store.Append([]engine.Entry{{Index: last + 1, Term: 1, Data: data}}), g.store.Commit(last+1))}
}

func (g *loneGroup) ApplyLog(log raft.Log, _ time.Duration) raft.ApplyFuture {
	return g.Apply(log.Data, 0)
}

func (g *loneGroup) IsLeader() bool                           { return true }
func (g *loneGroup) Leader() (id, peer, resp string, ok bool) { return "", "", "", true }
func (g *loneGroup) ConfirmLeader(context.Context) error      { return nil }
func (g *loneGroup) LeaderTerm() uint64                       { return 1 }
func (g *loneGroup) Lease(context.Context) func() bool        { return nil }
func (g *loneGroup) ReadTx() executor.ReadTx                  { return propose.NewReadTx(g.store) }

func (g *loneGroup) Offer(ctx context.Context, p executor.Proposal) []error {
	return g.Proposer.Offer(ctx, propose.Proposal{N: p.N, Bytes: p.Bytes, Eval: func(tx *propose.Tx, i int) { p.Eval(tx, i) }})
}

func (g *loneGroup) ProposeLong(ctx context.Context, op executor.Long) error {
	return g.Proposer.ProposeLong(ctx, propose.Long{Limit: op.Limit, Eval: func(tx *propose.Tx, i int) { op.Eval(tx, i) }})
}
