package cold

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// withColdData runs a subtest on a node whose page cache has lost what fill has written.
func withColdData(t *testing.T, name string, fill []command.Call, test func(t *testing.T, n *node)) {
	t.Run(name, func(t *testing.T) {
		vtime.Test(t, func(t *testing.T) {
			n := newNode(t, simdisk.NewMem())
			n.must(fill...)
			n.store.evict(0)
			n.store.stallTime = 100 * time.Microsecond
			test(t, n)
		})
	})
}

func TestShortReadsFetchLittleMoreThanTheyUse(t *testing.T) {
	stream := slices.Concat(many(200, "XADD s 1-# f $"), many(1, "XGROUP CREATE s g 0"))
	for request, fill := range map[string][]command.Call{
		"XREAD COUNT 5 STREAMS s 0":                stream,
		"XREVRANGE s 1-100 - COUNT 5":              stream,
		"XINFO STREAM s FULL COUNT 5":              stream,
		"XREADGROUP GROUP g c COUNT 5 STREAMS s >": stream,
		"XPENDING s g - + 100":                     slices.Concat(stream, many(2000, "XADD s * f v"), many(1, "XREADGROUP GROUP g c STREAMS s >")),
		"HSCAN h 0 COUNT 5":                        many(600, "HSET h f# $"),
		"SSCAN s 0 COUNT 5":                        many(600, "SADD s #$"),
		"ZSCAN z 0 COUNT 5":                        many(600, "ZADD z # #$"),
		"SPOP s":                                   many(600, "SADD s #$"),
		"SINTERCARD 1 s LIMIT 5":                   many(200, "SADD s #$"),
		"ZRANGEBYSCORE z 0 999 LIMIT 0 5":          many(200, "ZADD z # #$"),
		"LPOS l 4$":                                many(200, "RPUSH l #$"),
		"LREM l -1 195$":                           many(200, "RPUSH l #$"),
		"GEORADIUS g 1 1 9 km COUNT 5 ANY":         many(200, "GEOADD g 1 1 #$"),
	} {
		withColdData(t, request, fill, func(t *testing.T, n *node) {
			n.must(many(1, request)...)
			if bytes := n.store.loadedBytes(); bytes > 8000 {
				t.Errorf("the disk has read %d bytes for about 3,000", bytes)
			}
		})
	}
}

func TestQueueOfLargeJobsIsReadAheadOnlyALittle(t *testing.T) {
	large := strings.Repeat("$", 170)
	for pop, push := range map[string]string{"LPOP q": "RPUSH q ", "RPOP q": "LPUSH q "} {
		withColdData(t, pop, many(200, push+large), func(t *testing.T, n *node) {
			n.must(many(30, pop)...)
			if stalls, _ := n.store.waits(); len(stalls) > 3 || n.store.loadedBytes() > 3<<20 {
				t.Errorf("%d waits of the proposer, and %d bytes of jobs that nobody has taken", len(stalls), n.store.loadedBytes())
			}
		})
	}
}

func TestColdBacklogOfScriptsIsReadAhead(t *testing.T) {
	const jobs = 1000
	for pop, push := range map[string]string{
		"id = redis.call('RPOPLPUSH', 'q', 'active')":                                             "LPUSH q #",
		"id = redis.call('LPOP', 'q', 1)[1]":                                                      "RPUSH q #",
		"id = redis.call('LMOVE', 'q', 'q', 'LEFT', 'RIGHT')":                                     "RPUSH q #",
		"id = redis.call('LPOP', 'q') redis.call('RPUSH', 'b', 'x', 'x') redis.call('LPOP', 'b')": "RPUSH q #",
		"id = redis.call('ZPOPMIN', 'q')[1]":                                                      "ZADD q # #",
		"id = redis.call('ZPOPMAX', 'q')[1]":                                                      "ZADD q # #",
		"id = redis.call('ZRANGE', 'q', 0, 0)[1] redis.call('ZREM', 'q', id)":                     "ZADD q # #",
	} {
		fill := slices.Concat(many(jobs, "HSET job:#:hash data $$ unused $$$$$$$$"), many(jobs, push))
		take := callOf("EVAL", "local "+pop+" return #redis.call('HGET', 'job:' .. id .. ':hash', 'data')", "0")
		for i := range fill {
			fill[i].DB, take.DB = 3, 3
		}
		withColdData(t, pop, fill, func(t *testing.T, n *node) {
			n.must(slices.Repeat([]command.Call{take}, jobs)...)
			if stalls, _ := n.store.waits(); len(stalls) > jobs/25 || n.store.loadedBytes() > jobs*1400 {
				t.Errorf("%d waits of the proposer, and %d bytes for a job of 1,200", len(stalls), n.store.loadedBytes()/jobs)
			}
		})
	}
}

func TestWarmWritesRunOnceBesideColdWrites(t *testing.T) {
	const script = "EVAL return(redis.call('INCR',KEYS[1])) "
	fill := slices.Concat(many(100, "MSET k# 1 unread 1"), many(100, "HSET cold f# $"), many(100, "HSET hot f# $"))
	for warm, cold := range map[string]string{
		"INCR n":              "INCR k#",
		"HSET hot f1 #$":      "HSET cold f# x$",
		script + "1 n#":       script + "1 k#",
		script + "2 n unread": "INCR k#",
	} {
		withColdData(t, warm, fill, func(t *testing.T, n *node) {
			for i := range 100 {
				n.must(callOf(words(cold, i)...))
				time.Sleep(200 * time.Millisecond)
				n.evaluations.Store(0)
				n.must(callOf(words(warm, i)...))
				if runs := n.evaluations.Load(); runs != 1 && i > 10 {
					t.Fatalf("write %d was evaluated %d times", i, runs)
				}
			}
			if stalls, _ := n.store.waits(); len(stalls) > 0 {
				t.Errorf("the proposer has waited for %q", stalls)
			}
		})
	}
}

func TestWritesThatTurnColdRunOnceAndDelayNobody(t *testing.T) {
	const script = "redis.call('INCR', 'runs') for i = 0, 99 do redis.pcall('INCR', ARGV[1] .. i) end"
	fill := slices.Concat(many(100, "SET k# 1"), many(100, "HSET h f# $"))
	for name, c := range map[string]struct{ warm, cold []command.Call }{
		"script":      {[]command.Call{callOf("EVAL", script, "0", "warm")}, []command.Call{callOf("EVAL", script, "0", "k")}},
		"transaction": {many(1, "HSET h f0 $"), multi(append(many(1, "INCR runs"), many(100, "HSET h f# x$")...))},
		"pipeline":    {many(1, "HSET h f0 $"), append(many(1, "INCR runs"), many(100, "HSET h f# x$")...)},
	} {
		withColdData(t, name, fill, func(t *testing.T, n *node) {
			for range 20 {
				n.must(c.warm...)
				time.Sleep(time.Second)
			}
			n.must(callOf("DEL", "runs"))
			n.must(c.cold...)
			runs, _ := n.store.Get([]byte("runs"))
			if stalls, _ := n.store.waits(); len(stalls) > 0 || string(runs) != "1" {
				t.Errorf("the proposer has waited %d times, and the write has had %q effects", len(stalls), runs)
			}
		})
	}
}
