package cold

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// words splits a text, in which # stands for a number, and $ for a value that fills a leaf.
func words(text string, number int) []string {
	return strings.Fields(strings.NewReplacer("#", strconv.Itoa(number), "$", strings.Repeat("v", 600)).Replace(text))
}

// many returns a command for each of n numbers.
func many(n int, text string) (calls []command.Call) {
	for i := range n {
		calls = append(calls, callOf(words(text, i)...))
	}
	return calls
}

// wide returns one command with arguments for each of n numbers.
func wide(head string, n int, text string) []command.Call {
	args := words(head, 0)
	for i := range n {
		args = append(args, words(text, i)...)
	}
	return []command.Call{callOf(args...)}
}

func multi(calls []command.Call) []command.Call {
	return []command.Call{command.TransactionCall(nil, append(calls, callOf("SET", "written", "1")))}
}

func TestManyValuesAreReadTogether(t *testing.T) {
	strs, hash, sorted := many(200, "SET k# 1"), many(200, "HSET h f# $"), many(2000, "ZADD z # m#")
	var puts []command.Call
	for i := range 200 {
		puts = append(puts, callOf(etcd(mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte("/" + strconv.Itoa(i))}, Value: []byte(words("$", 0)[0])})...))
	}
	for name, c := range map[string]struct{ fill, request []command.Call }{
		"pipelined writes": {strs, many(200, "INCR k#")},
		"pipelined reads":  {strs, many(200, "GET k#")},
		"transaction":      {hash, multi(many(200, "HSET h f# x"))},
		"script":           {strs, []command.Call{callOf("EVAL", "for i = 0, 199 do redis.call('INCR', 'k' .. i) end", "0")}},
		"HMGET":            {hash, multi(wide("HMGET h", 200, "f#"))},
		"HDEL":             {hash, wide("HDEL h", 100, "f#")},
		"ZADD":             {sorted, wide("ZADD z", 200, "#0 n#")},
		"ZREM":             {sorted, wide("ZREM z", 200, "m#0")},
		"LRANGE":           {many(200, "RPUSH l $"), multi(many(1, "LRANGE l 0 -1"))},
		"SUNIONSTORE":      {many(200, "SADD s# #"), wide("SUNIONSTORE all", 200, "s#")},
		"etcd's list":      {puts, []command.Call{callOf(etcd(mvcc.Request{Span: mvcc.WithPrefix([]byte("/"))})...)}},
		"etcd's sweep":     {slices.Concat(puts, puts, many(1, "ETCD COMPACT 400")), []command.Call{callOf(etcd(mvcc.Request{Verb: mvcc.Sweep})...)}},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				n := newNode(t, simdisk.NewMem())
				n.must(c.fill...)
				n.store.evict(0)
				n.must(c.request...)
				if stalls, rounds := n.store.waits(); len(stalls)+rounds > 15 {
					t.Errorf("%d single waits, and %d for several records", len(stalls), rounds)
				}
			})
		})
	}
}

func TestColdQueueIsReadAhead(t *testing.T) {
	const jobs = 2000
	for pop, push := range map[string]string{
		"LPOP q": "RPUSH q $", "RPOP q": "LPUSH q $", "ZPOPMIN q": "ZADD q # #$", "ZPOPMAX q": "ZADD q # #$",
		"XREADGROUP GROUP g c COUNT 1 STREAMS s >": "XADD s * f $",
	} {
		vtime.Test(t, func(t *testing.T) {
			n := newNode(t, simdisk.NewMem())
			n.must(append(many(1, "XGROUP CREATE s g 0 MKSTREAM"), many(jobs, push)...)...)
			n.store.evict(0)
			n.must(many(jobs/4, pop)...)
			before, _ := n.store.waits()
			n.must(many(jobs/2, pop)...)
			if stalls, _ := n.store.waits(); len(stalls)-len(before) > jobs/100 {
				t.Errorf("%s: the proposer has waited %d times for %d jobs", pop, len(stalls)-len(before), jobs/2)
			}
		})
	}
}

func TestSweepsDoNotStallTheProposer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		n := newNode(t, simdisk.NewMem())
		empty := n.store.Len()
		n.must(slices.Concat(
			many(100, "RPUSH l# $ $ $"), many(100, "EXPIRE l# 1"), many(100, "HSETEX h# EX 1 FIELDS 1 f v"),
			many(2000, "RPUSH trash $"), many(1, "DEL trash"))...)
		n.store.evict(0)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		go n.CollectTrash(ctx, 50*time.Millisecond)
		n.SweepExpired(ctx, 50*time.Millisecond)
		synctest.Wait()
		if stalls, _ := n.store.waits(); len(stalls) > 0 || n.store.Len() != empty {
			t.Errorf("the proposer has waited %d times, and %d records are left", len(stalls), n.store.Len()-empty)
		}
	})
}

func TestColdWritesDelayNoOtherWrite(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, time.Hour} {
		vtime.Test(t, func(t *testing.T) {
			n := newNode(t, simdisk.NewMem())
			n.must(append(many(64, "SET k# 1"), many(1, "SET lock me")...)...)
			n.store.evict(delay)
			n.store.Fetch([]byte("lock"))
			began := time.Now()
			var clients sync.WaitGroup
			for _, call := range many(64, "INCR k#") {
				clients.Go(func() { n.must(call) })
			}
			synctest.Wait()
			n.must(many(1, "SET k1 2")...)
			n.must(many(1, "SET lock me IFEQ me PX 3000")...)
			others := time.Since(began)
			clients.Wait()
			if all := time.Since(began); others > 100*time.Millisecond || all < time.Second || all > 1500*time.Millisecond {
				t.Errorf("with reads of %v, the other writes took %v, and the cold ones %v", delay, others, all)
			}
			time.Sleep(delay) // the reads end
		})
	}
}

func TestReadThatWaitsForTheDiskHoldsNoCPUSlot(t *testing.T) {
	for _, read := range [][]command.Call{wide("MGET", 900, "k#"), many(1, "LRANGE l 0 -1")} {
		vtime.Test(t, func(t *testing.T) {
			n := newNode(t, simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
				if op.Kind == simdisk.OpRead {
					time.Sleep(time.Millisecond)
				}
				return nil
			}))
			n.must(slices.Concat(wide("MSET", 900, "k# v"), wide("RPUSH l", 900, "$"))...)
			began := time.Now()
			var clients sync.WaitGroup
			for range 4 {
				clients.Go(func() { n.must(read...) })
			}
			clients.Wait()
			if took := time.Since(began); took > 1100*time.Millisecond {
				t.Errorf("%s: four clients with 900 reads of 1 ms each took %v", read[0].Spec.Name, took)
			}
		})
	}
}
