package cold

import (
	"crypto/sha1"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

// twins get the same commands. Before each one, the cold node loses its whole page cache.
type twins struct {
	warm, cold *node
	sent       map[string]bool
}

// byChance has the commands whose replies differ between any two nodes.
var byChance = []string{"srandmember", "hrandfield", "zrandmember", "randomkey", "scan", "keys", "sunion", "lease|grant"}

func (w *twins) send(call command.Call, exact bool) {
	t := w.cold.t
	w.cold.store.evict(0)
	w.cold.forgetMisses()
	calls := []command.Call{call, callOf("EXISTS", "k")} // a single read gets no dry run
	var seen [2]string
	for i, n := range []*node{w.warm, w.cold} {
		replies := n.executor.Exec(t.Context(), calls)
		if !exact {
			replies = nil
		}
		c := &n.counters
		seen[i] = fmt.Sprintf("%q %s %v", command.AppendReplies(nil, replies), n.shown.take(),
			[]uint64{c.Entries.Load(), c.Operations.Load(), c.ExpiredFields.Load(), c.LongCommands.Load(), uint64(n.store.Len())})
	}
	if seen[0] != seen[1] {
		t.Fatalf("%.40q\nwithout a dry run: %.600s\nwith one: %.600s", call.Args, seen[0], seen[1])
	}
	if stalls, _ := w.cold.store.waits(); len(stalls) > 0 && exact && call.Spec.Class == command.Write && readsAhead(call) {
		t.Errorf("%.40q: the proposer has waited for %q", call.Args, stalls)
	}
}

// readsAhead is false for the commands that only administer.
func readsAhead(call command.Call) bool {
	if queued := call.Queued(); queued != nil {
		call = queued[0]
	}
	return !call.Spec.Administers() && (!call.Spec.Script || !strings.Contains(call.Spec.Name, "|"))
}

func (w *twins) run(args []string, form int) {
	call := callOf(args...)
	name := call.Spec.Name
	if name == "spop" { // the twins must lose the same members
		args = []string{"SPOP", args[1], "1000000"}
		call = callOf(args...)
	}
	switch form {
	case 1:
		call = callOf(grammar.Script(args, false)...)
	case 2:
		call = command.TransactionCall(nil, []command.Call{call})
	}
	w.sent[strings.ToLower(args[0])] = true
	w.send(call, !slices.Contains(byChance, name))
}

const (
	noisy   = "redis.log(redis.LOG_WARNING, 'line') redis.call('PUBLISH', 'c', 'm') return redis.call('INCR', redis.call('GET', 'name'))"
	library = "#!lua name=l\nredis.register_function('f', function() " + noisy + " end)"
)

func etcd(r mvcc.Request) (args []string) {
	for _, arg := range command.EtcdArgs(&r) {
		args = append(args, string(arg))
	}
	return args
}

// beyondGrammar returns the commands that package grammar leaves out.
func beyondGrammar() [][]string {
	sha, key, all := fmt.Sprintf("%x", sha1.Sum([]byte(noisy))), mvcc.Span{Key: []byte("/a")}, mvcc.WithPrefix([]byte("/"))
	put := etcd(mvcc.Request{Verb: mvcc.Put, Span: key, Value: []byte("v"), WithPrevious: true})
	return [][]string{
		{"MSET", "name", "n", "n", "1"}, {"EVALSHA", sha, "0"}, {"EVAL", noisy, "0"}, {"EVALSHA", sha, "0"}, {"EVALSHA_RO", sha, "0"}, {"EVAL_RO", noisy, "0"},
		{"SCRIPT", "FLUSH"}, {"SCRIPT", "EXISTS", sha}, {"SCRIPT", "LOAD", noisy}, {"EVALSHA", sha, "0"},
		{"FUNCTION", "LOAD", library}, {"FCALL", "f", "0"}, {"FCALL_RO", "f", "0"}, {"FUNCTION", "DELETE", "l"}, {"FCALL", "f", "0"},
		{"PUBLISH", "c", "m"}, {"SPUBLISH", "c", "m"}, {"LEASE", "GRANT", "60000"}, {"LEASE", "GRANT", "60000"},
		put, put, etcd(mvcc.Request{Span: all}), etcd(mvcc.Request{Verb: mvcc.Delete, Span: all}), put,
		{"ETCD", "COMPACT", "5"}, etcd(mvcc.Request{Verb: mvcc.Sweep}), {"ETCD", "INFO"},
		{"CONSUL", "WRITE", "set", "app/a", "1", "7", "0", ""}, {"CONSUL", "WRITE", "set", "app/a", "2", "7", "0", ""},
		{"CONSUL", "GET", "app/a"}, {"CONSUL", "PRUNE", "delete-tree", "app/", "", "0", "0", ""},
		{"EVAL", "return redis.call('FLUSHALL')", "0"}, {"FLUSHDB"}, {"FLUSHALL"},
	}
}

func TestDryRunsOnlyFillTheCache(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		// No executor evaluates these on values.
		w := &twins{newNode(t, simdisk.NewMem()), newNode(t, simdisk.NewMem()), map[string]bool{"changes": true, "cluster": true, "once": true}}
		for _, args := range beyondGrammar() {
			w.run(args, 0)
		}
		for i, group := range grammar.Groups() {
			source := newSource(i, group)
			for step := range 600 {
				if step%20 == 0 {
					for _, args := range source.Refill() {
						w.run(args, 0)
					}
				}
				w.run(source.Next(), step%3)
			}
			for _, key := range source.Keys() {
				w.run([]string{"DUMP", key}, 0)
				w.run([]string{"PEXPIRETIME", key}, 0)
			}
		}
		for _, spec := range command.All() {
			onData := spec.Class.Data() || slices.ContainsFunc(spec.Subs, func(sub *command.Spec) bool { return sub.Class.Data() })
			if onData && !w.sent[spec.Name] {
				t.Errorf("%s was not sent", spec.Name)
			}
		}
	})
}

func newSource(seed int, groups ...string) *grammar.Source {
	return grammar.New(rand.New(rand.NewPCG(uint64(seed), 0)), grammar.Options{Prefix: "p/", Databases: []int{0, 1}, Groups: groups, Size: 150, Dump: func(string) string { return "" }})
}

// TestDryRunsOverlapWithWrites is for the race detector, and for states that never existed.
func TestDryRunsOverlapWithWrites(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		n := newNode(t, simdisk.NewMem())
		var clients sync.WaitGroup
		for i := range 8 {
			clients.Go(func() {
				source := newSource(i, grammar.Groups()...)
				for range 30 {
					for _, args := range append(source.Refill(), source.Next(), grammar.Script(source.Next(), false)) {
						n.store.evict(0)
						n.executor.Exec(t.Context(), []command.Call{callOf(args...)})
					}
					n.must(callOf("EVAL", "return redis.call('INCR', 'runs')", "0"))
				}
			})
		}
		clients.Wait()
		runs, _ := n.store.Get([]byte("runs"))
		if problems, err := n.store.CheckCollections(); err != nil || len(problems) > 0 || string(runs) != "240" {
			t.Errorf("%s of 240 runs; %v, %v", runs, problems, err)
		}
	})
}
