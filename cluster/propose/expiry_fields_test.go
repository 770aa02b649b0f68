package propose

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// timedHash makes a hash of n fields that expire in 10 ms.
func timedHash(t *testing.T, p *Proposer, key string, n int) {
	t.Helper()
	mustAll(t, do(p, put(string(keyspace.Level), "3")))
	set, expire := []string{"HSET", key}, []string{"HPEXPIRE", key, "10", "FIELDS", strconv.Itoa(n)}
	for i := range n {
		name := fmt.Sprint("f", i)
		set, expire = append(set, name, "some value"), append(expire, name)
	}
	mustSend(t, p, set...)
	mustSend(t, p, expire...)
}

func sweepUntilNoFieldTimer(t *testing.T, p *Proposer, store *engine.Store) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var sweeper sync.WaitGroup
	defer sweeper.Wait()
	defer stop()
	sweeper.Go(func() { p.SweepExpired(ctx, time.Millisecond) })
	clustertest.Until(t, time.Minute, func() error {
		if n := store.KeyCounts().FieldTimers[0]; n > 0 {
			return fmt.Errorf("%d timers are left", n)
		}
		return nil
	})
}

func TestFieldsThatNobodyReadsGiveTheirSpaceBack(t *testing.T) {
	clock := clockAt(1000)
	p, r := testProposerAt(t, clock.now, nil)
	timedHash(t, p, "all", 2000)
	timedHash(t, p, "most", 2000)
	timedHash(t, p, "small", 2)
	mustSend(t, p, "HPERSIST", "most", "FIELDS", "1", "f7")
	before := r.count()
	clock.Add(10)
	sweepUntilNoFieldTimer(t, p, r.store)
	if steps := r.count() - before; steps < 2000/fieldsStep {
		t.Errorf("the sweep took only %d log entries, so other writes waited long", steps)
	}
	wantSoundTrees(t, r.store)
	collectAll(t, p, r.store)
	if c := r.store.KeyCounts(); c.Nodes > 1 || c.Databases[0].Keys != 1 { // f7 may keep its leaf
		t.Errorf("%d nodes and %d keys are left", c.Nodes, c.Databases[0].Keys)
	}
	if got := mustSend(t, p, "HKEYS", "most").String(); got != `1) "f7"` {
		t.Errorf("HKEYS: %s", got)
	}
	if fields, keys := p.opts.Counters.ExpiredFields.Load(), p.opts.Counters.ExpiredKeys.Load(); fields != 4001 || keys != 0 {
		t.Errorf("it counted %d fields and %d keys", fields, keys)
	}
}

func TestExpiredFieldStaysAwayFromALeaderWhoseClockIsBehind(t *testing.T) {
	for _, n := range []int{3, 1000} {
		clock := clockAt(1000)
		p, r := testProposerAt(t, clock.now, nil)
		timedHash(t, p, "h", n)
		mustSend(t, p, "HSET", "h", "lasting", "v")
		clock.Add(10)
		read := NewReadTx(r.store)
		if new(callOf(0, "HGET", "h", "lasting")).Run(read, nil); read.SawExpired() {
			t.Error("the read of another field needs a write")
		}
		if new(callOf(0, "HGET", "h", "f2")).Run(read, nil); !read.SawExpired() {
			t.Error("a read shows an expiry that is not in the log")
		}
		mustSend(t, p, "HGET", "h", "f2")
		behind := &ReadTx{store: r.store, now: 1005}
		if got := new(callOf(0, "HKEYS", "h")).Run(behind, nil).String(); got != `1) "lasting"` {
			t.Errorf("of %d fields, there are %.100s", n, got)
		}
	}
}

func TestTimerOfFieldsGoesWithItsHash(t *testing.T) {
	for line, want := range map[string]int{
		"DEL h": 0, "SET h v": 0, "HDEL h f0 f1": 0, "HPERSIST h FIELDS 2 f0 f1": 0, "HSET h f0 a f1 b": 0, "FLUSHALL": 0, "DELPREFIX h": 0,
		"PEXPIRE h 0": 0, "RENAME h other": 1, "COPY h other": 2, "MOVE h 1": 0, "HDEL h f0": 1,
	} {
		clock := clockAt(1000)
		p, r := testProposerAt(t, clock.now, nil)
		timedHash(t, p, "h", 2)
		mustSend(t, p, strings.Fields(line)...)
		if got := r.store.KeyCounts().FieldTimers[0]; got != want {
			t.Errorf("after %s there are %d timers", line, got)
		}
		clock.Add(10)
		if sweepUntilNoFieldTimer(t, p, r.store); want > 0 && r.store.KeyCounts().Databases[0].Keys > 0 {
			t.Errorf("after %s the fields did not expire", line)
		}
	}
}

func TestFullClusterWithFunctionsCanBeEmptied(t *testing.T) {
	p, r, full := testProposerOnFullDisk(t)
	mustAll(t, do(p, put(string(keyspace.Level), "3")), do(p, put(string(keyspace.Libraries), "catalog")), do(p, put("k", "v")))
	for i := range 20 {
		mustAll(t, do(p, put(fmt.Sprint(keyspace.CodePrefix, i), "code")))
	}
	full.fullness.Store(int32(engine.Full))
	mustSend(t, p, "FLUSHALL")
	_, key := r.get("k")
	if _, code := r.get(keyspace.CodePrefix + "7"); key || !code {
		t.Errorf("the key exists: %v; the code exists: %v", key, code)
	}
}
