package propose

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func callOf(db int, args ...string) command.Call {
	call := command.Call{DB: db}
	for _, arg := range args {
		call.Args = append(call.Args, []byte(arg))
	}
	call.Spec, _ = command.Find(call.Args[0])
	return call
}

// send runs one command through the proposer.
func send(p *Proposer, args ...string) (reply command.Reply) {
	call := callOf(0, args...)
	if err := <-do(p, func(tx *Tx, _ int) { reply = call.Run(tx, nil) }); err != nil {
		return command.Err(err.Error())
	}
	return reply
}

func mustSend(t *testing.T, p *Proposer, args ...string) command.Reply {
	t.Helper()
	reply := send(p, args...)
	if reply.IsErr() {
		t.Fatalf("%.40q: %v", args[:2], reply)
	}
	return reply
}

// pushJobs adds n jobs, of which each fills a leaf.
func pushJobs(t *testing.T, p *Proposer, key string, n int) {
	t.Helper()
	mustAll(t, do(p, put(string(keyspace.Level), "1")))
	mustSend(t, p, append([]string{"RPUSH", key}, slices.Repeat([]string{strings.Repeat("j", 600)}, n)...)...)
}

func wantSoundTrees(t *testing.T, store *engine.Store) {
	t.Helper()
	if problems, err := store.CheckCollections(); err != nil || len(problems) > 0 {
		t.Fatal(err, problems)
	}
}

func collectAll(t *testing.T, p *Proposer, store *engine.Store) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var collector sync.WaitGroup
	defer collector.Wait()
	defer stop()
	collector.Go(func() { p.CollectTrash(ctx, time.Millisecond) })
	clustertest.Until(t, time.Minute, func() error {
		if n := store.KeyCounts().Trash; n > 0 {
			return fmt.Errorf("%d records of trash are left", n)
		}
		return nil
	})
}

func TestEndOfALargeCollectionLogsLittleAndItsSpaceComesBack(t *testing.T) {
	for _, end := range []string{"DEL jobs", "SET jobs v", "DELPREFIX j", "RENAME small jobs", "COPY small jobs REPLACE", "LTRIM jobs 1 0", "EXISTS jobs"} {
		t.Run(end, func(t *testing.T) {
			clock := clockAt(1000)
			p, r := testProposerAt(t, clock.now, nil)
			pushJobs(t, p, "jobs", 2500)
			mustSend(t, p, "SADD", "small", "m")
			if mustSend(t, p, "PEXPIRE", "jobs", "10"); end == "EXISTS jobs" {
				clock.Add(10)
			}
			before := p.opts.Counters.EntryBytes.Load()
			mustSend(t, p, strings.Fields(end)...)
			if logged := p.opts.Counters.EntryBytes.Load() - before; logged > 1500 {
				t.Errorf("it logged %d bytes", logged)
			}
			wantSoundTrees(t, r.store)
			if collectAll(t, p, r.store); r.store.KeyCounts().Nodes > 0 {
				t.Errorf("%d nodes are left", r.store.KeyCounts().Nodes)
			}
		})
	}
}

// TestOneHeadReachesEachNodeAfterAnyCommands: many commands share an entry, some are taken back,
// and keys expire.
func TestOneHeadReachesEachNodeAfterAnyCommands(t *testing.T) {
	t.Run("short", func(t *testing.T) { oneHeadReachesEachNode(t, doN) })
	t.Run("long", func(t *testing.T) { oneHeadReachesEachNode(t, doLong) })
}

// doLong is doN with one long command for all operations.
func doLong(p *Proposer, n int, eval func(*Tx, int)) chan error {
	result := make(chan error, 1)
	result <- p.ProposeLong(context.Background(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) {
		for i := range n {
			eval(tx, i)
		}
	}})
	return result
}

func oneHeadReachesEachNode(t *testing.T, propose func(*Proposer, int, func(*Tx, int)) chan error) {
	seed := seedtest.New(t)
	rng, clock := rand.New(rand.NewPCG(seed, 0)), clockAt(1000)
	p, r := testProposerAt(t, clock.now, nil)
	mustAll(t, do(p, put(string(keyspace.Level), "1")))
	job := strings.Repeat("j", 600)
	forms := [][]string{
		{"RPUSH", "K", job, job, job}, {"RPUSH", "K", job, job}, {"LPUSH", "K", job}, {"LPOP", "K", "2"}, {"LMOVE", "K", "K", "LEFT", "RIGHT"},
		{"LTRIM", "K", "1", "-2"}, {"SADD", "K", job + "1", job + "2"}, {"SUNIONSTORE", "K", "K", "K"}, {"SORT", "K", "ALPHA", "STORE", "K"},
		{"DEL", "K"}, {"SET", "K", "v", "XX", "PX", "1"}, {"PEXPIRE", "K", "2"}, {"PERSIST", "K"}, {"RENAME", "K", "K"}, {"MOVE", "K", "0"}, {"MOVE", "K", "1"},
		{"COPY", "K", "K", "REPLACE", "DB", "1"}, {"BITOP", "NOT", "K", "absent"},
	}
	for range 150 {
		calls, kept := make([]command.Call, 1+rng.IntN(20)), rng.Uint64()|rng.Uint64()
		for i := range calls {
			args := slices.Clone(forms[rng.IntN(len(forms))])
			for i := range args {
				if args[i] == "K" {
					args[i] = fmt.Sprint("k", rng.IntN(4))
				}
			}
			calls[i] = callOf(rng.IntN(2), args...)
		}
		mustAll(t, propose(p, len(calls), func(tx *Tx, i int) {
			tx.Try(func() bool {
				if reply := calls[i].Run(tx, nil); strings.Contains(reply.Text(), "damaged") {
					t.Errorf("%.20q: %v", calls[i].Args, reply)
				}
				return kept>>i&1 != 0
			})
		}))
		clock.Add(1)
		wantSoundTrees(t, r.store)
		if rng.IntN(30) == 0 {
			collectAll(t, p, r.store)
		}
	}
}

func TestQueueCanBeDrainedOnAFullDisk(t *testing.T) {
	p, r, full := testProposerOnFullDisk(t)
	pushJobs(t, p, "jobs", 300)
	full.fullness.Store(int32(engine.RoomForDeletes))
	if reply := send(p, "RPUSH", "jobs", "one more"); !reply.IsErr() {
		t.Errorf("a push answered %v", reply)
	}
	for range 5 {
		mustSend(t, p, "LPOP", "jobs")
	}
	mustSend(t, p, "DEL", "jobs")
	if collectAll(t, p, r.store); r.store.KeyCounts().Nodes > 0 {
		t.Errorf("%d nodes are left", r.store.KeyCounts().Nodes)
	}
}

// interrupted runs a function before its fifth Get.
type interrupted struct {
	*ReadTx
	gets      int
	meanwhile func()
}

func (tx *interrupted) Get(key []byte) ([]byte, command.Meta, bool, error) {
	if tx.gets++; tx.gets == 5 {
		tx.meanwhile()
	}
	return tx.ReadTx.Get(key)
}

func TestReadOfACollectionSeesOneSnapshot(t *testing.T) {
	for _, write := range []string{"LSET jobs -1 new", "RPOP jobs 10", "DEL jobs", "FLUSHALL"} {
		t.Run(write, func(t *testing.T) {
			p, r := testProposer(t, nil)
			pushJobs(t, p, "jobs", 20)
			all := callOf(0, "LRANGE", "jobs", "0", "-1")
			tx := &interrupted{ReadTx: NewReadTx(r.store), meanwhile: func() {
				mustSend(t, p, strings.Fields(write)...)
				collectAll(t, p, r.store)
			}}
			before := all.Run(tx.ReadTx, nil).String()
			if got := all.Run(tx, nil).String(); got != before {
				t.Errorf("the read answered %.200s", got)
			}
			if all.Run(tx, nil).String() == before {
				t.Error("the next read did not see the write")
			}
		})
	}
}

func TestScanOfFewKeysAmongManyNodesTakesFewCalls(t *testing.T) {
	p, r := testProposer(t, nil)
	pushJobs(t, p, "jobs", 8000)
	for _, cursor := range []string{"0", "1"} { // in order, and by hashes
		var found []string
		for calls := 0; calls == 0 || cursor != "0"; calls++ {
			scan := callOf(0, "SCAN", cursor)
			reply := scan.Run(NewReadTx(r.store), nil).Elems()
			for key := range reply[1].All() {
				found = append(found, string(key.Bytes()))
			}
			if cursor = string(reply[0].Bytes()); calls > 2 {
				t.Fatal("the scan goes on and on")
			}
		}
		if !slices.Equal(found, []string{"jobs"}) {
			t.Errorf("found %q", found)
		}
	}
}
