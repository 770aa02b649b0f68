package cold

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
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
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

// pagedStore is a store with a model of the page cache. Read snapshots go past the model.
type pagedStore struct {
	*engine.Store

	mu        sync.Mutex
	delay     time.Duration // of Preload
	stallTime time.Duration // of a Read that waits
	evicted   uint64        // records up to this version are not cached, unless they are in loaded
	loaded    map[string]bool
	stalls    []string // the keys for which a Read has waited, one at a time
	rounds    int      // calls of Preload
}

func (s *pagedStore) evict(delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evicted, _ = s.Applied()
	s.delay, s.stalls, s.rounds = delay, nil, 0
	// Each entry reads the first two. The third is read before the proposer, to compile functions.
	s.loaded = map[string]bool{string(keyspace.Events): true, string(keyspace.Level): true, string(keyspace.Libraries): true}
}

func (s *pagedStore) waits() (stalls []string, rounds int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stalls, s.rounds
}

func (s *pagedStore) hasLocked(key []byte) bool {
	it, found := s.Lookup(key)
	return !found || it.Version > s.evicted || s.loaded[string(key)]
}

func (s *pagedStore) Cold() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.evicted > 0
}

func (s *pagedStore) Fetch(key []byte) (cached bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cached = s.hasLocked(key); !cached {
		s.loaded[string(key)] = true
	}
	return cached
}

func (s *pagedStore) FetchAll(keys [][]byte) {
	for _, key := range keys {
		s.Fetch(key)
	}
}

func (s *pagedStore) Cached(key []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasLocked(key)
}

// loadedBytes returns the size of the values that the disk has read since evict, if they still exist.
func (s *pagedStore) loadedBytes() (bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.loaded {
		it, _ := s.Lookup([]byte(key))
		bytes += it.ValueLen
	}
	return bytes
}

func (s *pagedStore) Read(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	if cached := s.Fetch(key); !cached {
		s.mu.Lock()
		s.stalls = append(s.stalls, string(key))
		stallTime := s.stallTime
		s.mu.Unlock()
		time.Sleep(stallTime)
	}
	return s.Store.Read(key, maxBytes)
}

func (s *pagedStore) ReadCached(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if it, _ := s.Lookup(key); !s.hasLocked(key) {
		return nil, it, engine.ErrNotCached
	}
	return s.Store.Read(key, maxBytes)
}

func (s *pagedStore) Preload(keys [][]byte) {
	s.mu.Lock()
	s.rounds++
	delay := s.delay
	s.mu.Unlock()
	time.Sleep(delay)
	for _, key := range keys {
		s.Fetch(key)
	}
}

// node is a group of one node that commits each entry at once.
type node struct {
	*propose.Proposer
	t           *testing.T
	store       *pagedStore
	counters    propose.Counters
	executor    *executor.Executor
	config      executor.Config
	evaluations atomic.Int64
	shown       journal
}

// journal has what a node shows besides replies and data: events, log lines and statistics.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

func (j *journal) take() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer j.text.Reset()
	return j.text.String()
}

func newNode(t *testing.T, fs vfs.FS) *node {
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open("cask", &engine.Options{Replicated: true, Ordered: true, FS: fs, Logger: quiet, MaxValueBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, store: &pagedStore{Store: store}}
	n.Proposer = propose.New(n, n.store, propose.Options{
		Timeout: time.Minute, EntryBytes: 512 << 10, InFlight: 1, QueueBytes: 64 << 20, MaxValueBytes: 1 << 20,
		Doubt: func() time.Duration { return 0 }, Counters: &n.counters, Logger: quiet,
	})
	n.config = executor.Config{Group: n, CPU: cpulimit.New(1), Scripts: eval.New(eval.Limits{
		Logger:      slog.New(slog.NewTextHandler(&n.shown, &slog.HandlerOptions{ReplaceAttr: withoutTime})),
		Ran:         func(c command.Call, failed bool, _ time.Duration) { fmt.Fprintln(&n.shown, c.Spec.Name, failed) },
		Administers: func(command.Caller, [][]byte) { fmt.Fprintln(&n.shown, "audit") },
		Subscribers: func(command.Call) command.Reply { fmt.Fprintln(&n.shown, "subscribers"); return command.Int(0) },
	})}
	n.config.Evaluated = func(string) { n.evaluations.Add(1) }
	n.executor = executor.New(n.config)
	n.Start()
	n.SetTerm(1)
	t.Cleanup(func() {
		n.executor.Close()
		n.Shutdown(time.Minute)
		store.Close()
	})
	errs := n.Proposer.Propose(t.Context(), 1, 0, func(tx *propose.Tx, _ int) {
		_ = tx.Put(keyspace.Level, keyspace.FormatLevel(keyspace.KnownLevel), 0)
		_ = tx.Put(keyspace.Events, []byte("AKE"), 0)
	})
	if errs != nil {
		t.Fatal(errs)
	}
	return n
}

// forgetMisses makes the node forget which commands have found their data cached.
func (n *node) forgetMisses() {
	n.executor.Close()
	n.executor = executor.New(n.config)
}

func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

func callOf(args ...string) command.Call {
	return command.Call{Spec: grammar.Row(args), Args: grammar.Bytes(args)}
}

// must runs a pipeline, in which nothing may fail.
func (n *node) must(calls ...command.Call) {
	n.t.Helper()
	for _, reply := range n.executor.Exec(n.t.Context(), calls) {
		if reply.IsErr() {
			n.t.Errorf("%s: %s", calls[0].Spec.Name, reply.Text())
		}
	}
}

type committed struct {
	index uint64
	err   error
}

func (c committed) Error() error  { return c.err }
func (c committed) Index() uint64 { return c.index }
func (c committed) Response() any { return nil }

func (n *node) Apply(data []byte, _ time.Duration) raft.ApplyFuture {
	last, _ := n.store.Applied()
	return committed{last + 1, errors.Join(n.store.Append([]engine.Entry{{Index: last + 1, Term: 1, Data: data}}), n.store.Commit(last+1))}
}

func (n *node) ApplyLog(log raft.Log, _ time.Duration) raft.ApplyFuture {
	if len(log.Extensions) > 0 {
		fmt.Fprintf(&n.shown, "notes %q\n", log.Extensions)
	}
	return n.Apply(log.Data, 0)
}

func (n *node) IsLeader() bool                           { return true }
func (n *node) Leader() (id, peer, resp string, ok bool) { return "", "", "", true }
func (n *node) ConfirmLeader(context.Context) error      { return nil }
func (n *node) LeaderTerm() uint64                       { return 1 }
func (n *node) Lease(context.Context) func() bool        { return nil }
func (n *node) ReadTx() executor.ReadTx                  { return propose.NewReadTx(n.store) }

func (n *node) Offer(ctx context.Context, p executor.Proposal) []error {
	return n.Proposer.Offer(ctx, propose.Proposal{N: p.N, Bytes: p.Bytes, Deadline: p.Deadline, Eval: func(tx *propose.Tx, i int) { p.Eval(tx, i) }})
}

func (n *node) ProposeLong(ctx context.Context, op executor.Long) error {
	return n.Proposer.ProposeLong(ctx, propose.Long{Limit: op.Limit, Eval: func(tx *propose.Tx, i int) { op.Eval(tx, i) }})
}
