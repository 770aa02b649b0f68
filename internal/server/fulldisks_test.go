package server

// Whole nodes in virtual time, whose disks are full, with locks and with keys that expire.

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// staysFull makes the reserves small, and keeps merges from making room.
func staysFull(cfg *Config) {
	cfg.Engine.SegmentBytes, cfg.Engine.MaxValueBytes, cfg.Engine.Merge.Disabled = 1<<20, 1<<20, true
	cfg.Host.Compute = nil
}

// fillDisks writes until the leader keeps refusing that. A full leader gives way to one with room.
func (r *rack) fillDisks(machines ...*rackMachine) {
	for _, m := range machines {
		m.disk.SetLimit(m.disk.Used())
	}
	for i, refusals := 0, 0; refusals < 20; i++ {
		time.Sleep(200 * time.Millisecond)
		if reply := r.leader().do(fmt.Sprintf("SET filler%d %030001d", i, 0)); strings.Contains(reply, "full") {
			refusals++
		} else if refusals = 0; i > 1000 {
			r.t.Fatalf("the disks must be full: %s", reply)
		}
	}
}

func (r *rack) useUpRoomForDeletes() {
	const jobs = 2000
	r.leader().do("RPUSH backlog" + strings.Repeat(" j", jobs))
	for _, m := range r.machines {
		m.disk.SetLimit(1) // so that the reserves are of no use
	}
	for i, refusals := 0, 0; refusals < 3; i++ {
		r.leader().do("SET filler " + strings.Repeat("f", 30_000))
		if reply := r.leader().do("LPOP backlog"); strings.Contains(reply, "full") {
			refusals++
			time.Sleep(time.Second)
		} else if refusals = 0; i > jobs {
			r.t.Fatal("the room for deletions is never used up")
		}
	}
}

func (c *caller) wantFull(lines string) {
	c.t.Helper()
	began := time.Now()
	if got := c.ask(lines); !strings.Contains(got, "disks are full") || time.Since(began) > time.Second {
		c.t.Errorf("%.80s: got %.80s after %v, want a refusal for full disks at once", lines, got, time.Since(began))
	}
}

func TestFullDisksCostNoLockOfALibrary(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		const prolong = "redis.call('pexpire', KEYS[1], 600000)"
		c := h.call(h.leader())
		c.want("SET a me EX 900; SET b me EX 900; HSET hash me 1; EXPIRE hash 900; SADD stalled 1 2 3 4; SET lasting v", "OK")
		c.want("SETRANGE large 2000 x; EXPIRE large 900; SELECT 1; SET a me EX 900", "OK")
		c.want(`FUNCTION LOAD "#!lua name=lib\nredis.register_function('renew', function(KEYS) return `+prolong+` end)"`, "lib")
		h.fillDisks(h.machines...)
		for i, m := range h.roles() {
			c := h.call(m)
			sha := c.ask(fmt.Sprintf(`SCRIPT LOAD "return %s -- %d"`, prolong, i))
			for _, renewal := range [][2]string{
				{"a", "EXPIRE a 600"},
				{"a", "PEXPIRE a 600000 GT"},
				{"a", "GETEX a EX 600"},
				{"a", "SET a me XX EX 600"},
				{"a", "SETEX a 600 me"},
				{"a", "SET a me IFEQ me EX 600"},
				{"a", fmt.Sprintf("ONCE slot %d EXPIRE a 600", i+1)},
				{"a", "WATCH a; MULTI; SET a me; EXPIRE a 600; EXEC"},
				{"a", "FCALL renew 1 a"},
				{"a", "EVALSHA " + sha + " 1 a"}, // redis-py
				{"b", `EVAL "for _, k in ipairs(KEYS) do redis.call('set', k, 'me', 'EX', 600) end" 2 a b`},                               // Redlock
				{"a", fmt.Sprintf(`EVAL "redis.call('set', KEYS[1], 'me', 'EX', 600) redis.call('srem', KEYS[2], %d)" 2 a stalled`, i+1)}, // BullMQ
				{"hash", `EVAL "if redis.call('hexists', KEYS[1], 'me') == 1 then ` + prolong + ` end" 1 hash`},                           // Redisson
				{"hash", "MULTI; EXPIRE a 600; EXPIRE hash 600; EXEC"},
				{"a", "SELECT 1; EXPIRE a 600"},
			} {
				time.Sleep(time.Second)
				c.want(renewal[1]+"; TTL "+renewal[0], "600")
			}
			c.want(fmt.Sprintf("SELECT 0; PEXPIREAT a %d", time.Now().Add(time.Hour).UnixMilli()), "1")
			for _, write := range []string{
				"SET a you EX 600", "SET a me", "PERSIST a", "PERSIST hash", "SET new me EX 600", "EXPIRE lasting 600", "EXPIRE large 600",
				"MULTI; EXPIRE a 600; APPEND a x; EXEC", "MULTI; EXPIRE a 600; SET new v; EXEC", "MULTI; HSET hash you 1; EXPIRE hash 600; EXEC",
				"SET hash me EX 600", "SCRIPT LOAD --" + strings.Repeat("x", 5000),
			} {
				c.wantFull(write)
			}
		}
	}, staysFull)
}

func TestRenewalsLeaveTheRoomThatFullDisksKeepForDeletes(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]int{"all nodes": 0, "the followers": 1} {
		t.Run(name, func(t *testing.T) {
			withHolding(t, func(h *holding) {
				key, holder := strings.Repeat("k", 20_000), strings.Repeat("h", 1000)
				h.call(h.leader()).want("SET "+key+" "+holder+" EX 900; RPUSH jobs"+strings.Repeat(" j", 500), "500")
				renewLease := "LEASE RENEW " + h.leader().do("LEASE GRANT 900000")
				h.fillDisks(h.roles()[first:]...)
				renewals := 0
				for ; renewals < 1000 && !strings.Contains(h.leader().do("EXPIRE "+key+" 900"), "full"); renewals++ {
					time.Sleep(20 * time.Millisecond)
				}
				if renewals < 100 {
					h.t.Errorf("only %d renewals were accepted", renewals)
				}
				h.kill(h.leader()) // the next leader must not begin to count anew
				c := h.call(h.leader())
				c.wantFull("SET " + key + " " + holder + " IFEQ " + holder + " EX 900")
				c.want(renewLease, "900000")
				entries := &h.leader().node().Group().Counters().Entries
				before := entries.Load()
				c.want("PEXPIRE lost 1000; LPOP empty; "+renewLease, "900000")
				if n := entries.Load() - before; n > 0 {
					h.t.Errorf("writes without an effect have cost %d entries", n)
				}
				for range 500 {
					c.want("LPOP jobs", "j")
				}
			}, staysFull)
		})
	}
}

func TestExpiredKeyIsMissingOnDisksWithoutRoomToDeleteIt(t *testing.T) {
	t.Parallel()
	reads := [][2]string{
		{"GET @gone", "nil"},
		{"MGET @stays @gone", "[v nil]"},
		{"EXISTS" + strings.Repeat(" @gone", 600), "0"},
		{"DUMP @gone", "nil"},
		{"HGETALL hash@", "[stays v]"},
		{"KEYS @*", "[@stays]"},
		{"SCAN 0 MATCH @* COUNT 100000", "[0 [@stays]]"},
		{"RANGE @", "["},
		{"WATCH @gone; MULTI; GET @gone; EXEC", "[nil]"},
		{"MULTI; KEYS @*; EXEC", "[[@stays]]"},
		{"MULTI; HLEN hash@; EXEC", "[1]"},
		{`EVAL_RO "return redis.call('exists', KEYS[1])" 1 @gone`, "0"},
		{"/v1/kv/@?recurse", "200"},
		{"/v1/kv/@?keys", "200"},
		{"/v1/kv/@gone", "404"},
	}
	withHolding(t, func(h *holding) {
		// Each read is the first after its own keys expire, on the leader and then on a follower.
		own := func(text string, i int) string { return strings.ReplaceAll(text, "@", fmt.Sprintf("p%d/", i)) }
		start := time.Now().Add(30 * time.Second)
		end := func(i int) time.Time { return start.Add(time.Duration(i) * time.Second) }
		for i := range 2 * len(reads) {
			const setup = "SET @stays v; SET @gone v PXAT %d; HSET hash@ stays v early v gone v; HPEXPIREAT hash@ %[1]d FIELDS 1 gone; HPEXPIREAT hash@ %d FIELDS 1 early"
			h.call(h.leader()).want(own(fmt.Sprintf(setup, end(i).UnixMilli(), start.UnixMilli()), i), "[1]")
		}
		h.useUpRoomForDeletes()
		entries := &h.leader().node().Group().Counters().Entries
		for i := range 2 * len(reads) {
			time.Sleep(time.Until(end(i)) + 100*time.Millisecond)
			m, read, want := h.roles()[i%2], own(reads[i/2][0], i), own(reads[i/2][1], i)
			before := entries.Load()
			for range 3 {
				var got string
				if read[0] == '/' {
					got = fmt.Sprint(h.http(m, "GET", read, "", ""))
				} else {
					got = h.call(m).ask(read)
				}
				// Without an entry, the key could come back on a leader whose clock is behind.
				if n := entries.Load() - before; !strings.HasPrefix(got, want) || strings.Contains(got, "gone") || n != 1 {
					h.t.Fatalf("%.60s: got %s after %d entries, want %s after one", read, got, n, want)
				}
			}
		}
	}, staysFull)
}

func TestReadsOfExpiredKeysLeaveTheRoomForElections(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		const keys = 3000
		h.call(h.leader()).want(fmt.Sprintf(`EVAL "for i = 0, %d do redis.call('set', 'k'..i, 'v', 'PX', 30000 + 5*i) end" 0; SET stays v`, keys), "OK")
		start := time.Now().Add(30 * time.Second)
		h.useUpRoomForDeletes()
		time.Sleep(time.Until(start))
		for c, i := h.call(h.leader()), 0; i < keys && !strings.Contains(c.ask("KEYS *none"), "full"); i++ {
			time.Sleep(5 * time.Millisecond)
		}
		time.Sleep(time.Until(start.Add(20 * time.Second)))
		for _, m := range h.roles() {
			c := h.call(m)
			for _, read := range []string{fmt.Sprint("GET k", keys), "KEYS k*", "RANGE k", "MULTI; KEYS k*; EXEC"} {
				c.wantFull(read)
			}
			c.want("MGET stays k0", "[v nil]")
			reserve, err := m.disk.OpenRead(rackDir + "/groups/0000/cask/RESERVE-LOG")
			h.must(err)
			if size, _ := reserve.Size(); size < 512<<10 {
				h.t.Errorf("%s has only %d bytes left for a restart", m.name, size)
			}
			h.must(reserve.Close())
		}
		for _, m := range h.machines {
			m.disk.SetLimit(m.disk.Used() + 4096) // unlike BoltDB, the rack needs room for each vote
		}
		h.kill(h.leader())
		h.call(h.leader()).want("MGET stays k0", "[v nil]")
		h.call(h.leader()).want("FLUSHALL", "OK")
	}, staysFull)
}

// The time in the log stands still during a long command, so further entries would be in vain.
func TestReadOfAnExpiredKeyOnFullDisksWaitsForALongCommand(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.call(h.leader()).want("SET gone v EX 30", "OK")
		expiry := time.Now().Add(30 * time.Second)
		h.useUpRoomForDeletes()
		time.Sleep(time.Until(expiry) - time.Second)
		entries := &h.leader().node().Group().Counters().Entries
		before := entries.Load()
		long := h.call(h.leader()).send(`EVAL_RO "for i = 1, 5000 do redis.call('get', 'other') end return 1" 0`)
		time.Sleep(1100 * time.Millisecond)
		var readers []*caller
		for _, m := range h.roles() {
			readers = append(readers, h.call(m).send("GET gone"), h.call(m).send(`EVAL_RO "return redis.call('get', 'gone')" 0`))
		}
		time.Sleep(200 * time.Millisecond)
		if n := entries.Load() - before; n > 0 {
			h.t.Errorf("%d entries during the long command", n)
		}
		long.gets("1")
		for _, c := range readers {
			c.gets("nil")
		}
	}, func(cfg *Config) { cfg.Engine.SegmentBytes = 1 << 20 })
}
