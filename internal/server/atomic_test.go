package server

// MULTI ATOMIC and MULTI PREVIEW, at the leader and through a follower.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// everyKindOfWrite changes the keys that fillEveryType has made, and others.
var everyKindOfWrite = []string{
	"SET string new", "APPEND fresh x", "SETBIT bits 900000 0", "PEXPIRE string 5000", "HSET hash f new",
	"HPEXPIRE hash 5000 FIELDS 1 f", "LPOP list", "RPUSH jobs job", "SPOP set", "ZPOPMIN zset",
	"XADD stream * f v", "XGROUP CREATE stream g 0", "XREADGROUP GROUP g c STREAMS stream >",
	`EVAL "redis.call('publish', 'news', 'x') return redis.call('del', 'hash')" 0`, "PUBLISH news x",
	"MOVE string 2", "SELECT 1", "SET other new", "FLUSHDB", "SELECT 0", "DELPREFIX b", "FLUSHALL", "SELECT 3",
}

func (c *caller) fillEveryType() {
	c.want("FLUSHALL; SELECT 1; SET other old; SELECT 0; SET string old; SETBIT bits 900000 1; HSET hash f old; "+
		"RPUSH list a b; SADD set a b; ZADD zset 1 a; XADD stream 1-1 f v", "1-1")
}

func (c *caller) wantEveryTypeUnchanged() {
	c.t.Helper()
	c.want("MULTI; DBSIZE; GET string; TTL string; BITCOUNT bits; HGETALL hash; HTTL hash FIELDS 1 f; LRANGE list 0 -1; "+
		"SCARD set; ZCARD zset; XLEN stream; XINFO GROUPS stream; SELECT 1; GET other; SELECT 2; DBSIZE; SELECT 0; EXEC",
		"[7 old -1 1 [f old] [-1] [a b] 2 1 1 [] OK old OK 0 OK]")
}

func TestNobodySeesARollbackOrAPreview(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		setup, subscriber, worker, cache := h.call(roles[0]), h.call(roles[2]), h.call(roles[2]), h.call(roles[1])
		setup.fillEveryType()
		setup.want("CONFIG SET notify-keyspace-events KEA", "OK")
		subscriber.want("PSUBSCRIBE *", "[psubscribe")
		cache.want("HELLO 3; CLIENT TRACKING ON BCAST", "OK")
		worker.send("BLPOP jobs 0")
		setup.want("WATCH string fresh hash jobs", "OK")
		for _, m := range roles[:2] {
			c := h.call(m)
			for n := 1; n <= len(everyKindOfWrite); n++ {
				writes := strings.Join(everyKindOfWrite[:n], "; ")
				c.want("MULTI ATOMIC; "+writes+"; RENAME absent x; SET last 1; EXEC", fmt.Sprintf("ROLLBACK %d ERR no such key", n))
				c.wantEveryTypeUnchanged()
				c.want("MULTI PREVIEW; "+writes+"; EXEC", "[OK")
				c.wantEveryTypeUnchanged()
			}
		}
		setup.want("MULTI; RPUSH jobs first; EXEC", "[1]")
		subscriber.gets("[pmessage * __keyspace@0__:jobs rpush]")
		cache.gets("[invalidate [jobs]]")
		worker.gets("[jobs first]")
	}, func(cfg *Config) { cfg.Engine.SegmentBytes, cfg.Engine.MaxValueBytes = 1<<20, 1<<20 }) // for a string in pieces
}

func TestPreviewShowsOwnWritesWithoutALogEntry(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		roles[0].do("SET n 1")
		time.Sleep(5 * time.Second) // a new cluster writes its settings
		group := roles[0].node().Group()
		index := group.AppliedIndex()
		for _, m := range roles {
			c := h.call(m)
			c.want("MULTI PREVIEW; GET n; EXEC", "[1]")
			c.want("MULTI PREVIEW; INCR n; RPUSH l a; MGET n m; LLEN l; ONCE s 1 EXEC", "[2 1 [2 nil] 1]")
			c.want("MULTI PREVIEW; FLUSHALL; GET n; EXEC", "[OK nil]")
			c.want("MULTI PREVIEW; SELECT 0; INCR n; LLEN n; EXEC", "ROLLBACK 2 WRONGTYPE")
		}
		if entries := group.AppliedIndex() - index; entries > 0 {
			t.Errorf("previews have written %d log entries", entries)
		}
	})
}

func TestPreviewWatchesWhatItHasRead(t *testing.T) {
	t.Parallel()
	cases := []struct{ read, change string }{
		{"GET k", "SET k same"},
		{"GET absent", "SET absent 1"},
		{"MGET absent k", "DEL k"},
		{"EXISTS absent k", "PEXPIRE k 100000"},
		{"LLEN k", "DEL k"}, // the type is wrong, which is an answer too
		{"INCR absent", "SET absent 1"},
		{"SORT_RO list BY nosort GET *", "SET k other"},
		{`EVAL_RO "return redis.call('get', 'k')" 0`, "SET k other"},
		{"FCALL_RO absent 0", `FUNCTION LOAD REPLACE "#!lua name=l\nredis.register_function('f', function() end)"`},
		{"SELECT 1; GET k", "SELECT 1; SET k other; SELECT 0"},
	}
	withHolding(t, func(h *holding) {
		for _, m := range h.roles()[:2] {
			c, other := h.call(m), h.call(h.roles()[2])
			for _, test := range cases {
				other.want("FLUSHALL; FUNCTION FLUSH; RPUSH list k; SET k same", "OK")
				c.ask("MULTI PREVIEW; " + test.read + "; EXEC")
				other.want("SET unrelated 1", "OK")
				c.want("MULTI PREVIEW; GET unrelated; EXEC", "[1]")
				other.ask(test.change)
				c.want("MULTI PREVIEW; GET unrelated; EXEC", "nil")
				c.want("MULTI ATOMIC; SET done 1; EXEC", "nil")
				c.want("MULTI ATOMIC; INCR done; EXEC", "[1]")
			}
		}
	})
}

// With many watched keys, a preview checks them only if it must.
func TestManyPreviewsShowOneState(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		c, other := h.call(h.roles()[1]), h.call(h.roles()[0])
		var keys, pairs string
		for i := range 100 {
			keys += fmt.Sprint(" k", i)
			pairs += fmt.Sprint(" k", i, " old")
		}
		for _, change := range []string{"MSET k0 new last new", "DEL k0 last"} {
			other.want("MSET quiet old last old"+pairs, "OK")
			c.want("UNWATCH; MULTI PREVIEW; EXISTS"+keys+"; EXEC", "[100]")
			other.ask(change)
			c.want("MULTI PREVIEW; MGET quiet absent; EXEC", "[[old nil]]")
			c.want("MULTI PREVIEW; GET last; EXEC", "nil")
			c.want("MULTI ATOMIC; SET done 1; EXEC", "nil")
		}
		// A flush deletes a key without a write to it. A key of etcd makes FLUSHALL write markers.
		for _, withEtcd := range []bool{false, true} {
			if withEtcd {
				_, err := pb.NewKVClient(h.etcd(h.leader())).Put(h.ctx, &pb.PutRequest{Key: []byte("e")})
				h.must(err)
			}
			other.want("MSET last old"+pairs, "OK")
			c.want("UNWATCH; MULTI PREVIEW; EXISTS"+keys+"; EXEC", "[100]")
			other.want("FLUSHALL", "OK")
			c.want("MULTI PREVIEW; GET last; EXEC", "nil")
		}
	})
}

func TestCutOffNodeAnswersNoPreview(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		roles[0].do("SET k old")
		stale, writer := h.call(roles[0]), h.call(roles[0])
		stale.want("READONLY; MULTI PREVIEW; GET k", "QUEUED")
		writer.want("MULTI PREVIEW; APPEND k x", "QUEUED")
		defer h.cut(roles[0], false)()
		for _, c := range []*caller{stale.send("EXEC"), writer.send("EXEC")} {
			if reply := c.reply(); strings.HasPrefix(reply, "[") {
				t.Errorf("a node without a majority has answered %s", reply)
			}
		}
	})
}

func TestRollbackIsTheFinalOutcomeOfItsTicket(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		c := h.call(roles[1])
		const transaction = "MULTI ATOMIC; INCR a; INCR word; ONCE s "
		c.want("SET word x; "+transaction+"1 EXEC", "ROLLBACK 1 ERR value is not an integer")
		h.kill(roles[0])
		c.want("DEL word; "+transaction+"1 EXEC", "ROLLBACK 1 ERR value is not an integer")
		c.want(transaction+"2 EXEC; "+transaction+"2 EXEC; MGET a word", "[1 1]")
	})
}

func TestModesRefuseWhatCannotBeTakenBack(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		c := h.call(h.roles()[1])
		for _, line := range []string{"CONFIG SET timeout 5", "SUBSCRIBE news", "CLIENT SETNAME x", "UNWATCH", "SCRIPT KILL", "SCRIPT FLUSH"} {
			for _, multi := range []string{"MULTI ATOMIC", "MULTI PREVIEW"} {
				if got := c.ask(multi + "; INCR n; " + line); !strings.Contains(got, "is not allowed in MULTI ATOMIC") {
					t.Errorf("%s after %s: %s", line, multi, got)
				}
				c.want("EXEC", "EXECABORT")
			}
		}
		c.want("MULTI PREVIEW; KEYS *", "ERR KEYS is not allowed in MULTI PREVIEW")
		c.want("DISCARD; MULTI; INCR n; MULTI ATOMIC; EXEC", "EXECABORT")
		c.want("MULTI TWICE", "ERR wrong number of arguments")
		c.want("MULTI ATOMIC; KEYS n; EXEC", "[[]]")
	})
}

func TestCommandsAfterARefusedModeDoNotRun(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		admin, c := h.call(h.leader()), h.call(h.leader())
		admin.want("ACL SETUSER app on >secret ~k +get +incr +multi +exec", "OK")
		c.want("AUTH app secret; MULTI PREVIEW; GET k; EXEC", "[nil]") // it needs no right to WATCH
		c.want("MULTI PREVIEW; GET other", "NOPERM")
		c.want("EXEC", "EXECABORT")
		admin.want("ACL SETUSER app -multi", "OK")
		for _, multi := range []string{"MULTI PREVIEW", "MULTI ATOMIC"} {
			c.want(multi, "NOPERM")
			c.want("INCR k; EXEC", "EXECABORT")
			c.want("GET k", "nil")
		}
	})
}

// Otherwise the key could come back under a leader whose clock is behind.
func TestKeyThatAPreviewFindsExpiredIsDeleted(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		store := h.leader().node().Group().Store()
		for _, m := range h.roles()[:2] {
			c := h.call(m)
			for transaction, want := range map[string]string{
				"MULTI PREVIEW; GET k":      "[nil]",
				"MULTI PREVIEW; APPEND k x": "[1]",
				"MULTI ATOMIC; RENAME k l":  "ROLLBACK 0 ERR no such key",
			} {
				c.want("UNWATCH; SET k old PX 1; "+transaction, "QUEUED")
				time.Sleep(2 * time.Millisecond)
				c.want("EXEC", want)
				if _, stored := store.Lookup([]byte("k")); stored {
					t.Errorf("after %s at %s, the key is still stored", transaction, m.name)
				}
			}
		}
	})
}
