package server

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// withWallClocks runs a test on machines whose wall clocks are all ahead by as much as the test
// says.
func withWallClocks(t *testing.T, nodes int, ahead time.Duration, test func(r *rack, set func(ahead time.Duration))) {
	var offset atomic.Int64
	offset.Store(int64(ahead))
	wall := func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	withRack(t, nodes, func(cfg *Config) { cfg.Engine.Now = wall }, func(r *rack) {
		test(r, func(ahead time.Duration) { offset.Store(int64(ahead)) })
	})
}

// TestCorrectedClockLosesNoKey: each command is the first one after the clocks were set.
func TestCorrectedClockLosesNoKey(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		withWallClocks(t, nodes, 8*time.Hour, func(r *rack, set func(time.Duration)) {
			m, ahead := r.roles()[nodes-1], 8*time.Hour
			m.do("SET earlier v EX 7200")
			for _, c := range []struct{ write, left string }{
				{"SET k v EXAT {s}", "TTL k"}, {"SET k v PXAT {s}000", "TTL k"}, {"EXPIREAT k {s}", "TTL k"}, {"PEXPIREAT k {s}000", "TTL k"},
				{"GETEX k EXAT {s}", "TTL k"}, {"MSETEX 1 k v EXAT {s}", "TTL k"},
				{`EVAL "return redis.call('restore', 'k', '{s}000', redis.call('dump', 'k'), 'REPLACE', 'ABSTTL')" 0`, "TTL k"},
				{`EVAL "return redis.call('expireat', 'k', redis.call('time')[1] + 3600)" 0`, "TTL k"},
				{"HEXPIREAT h {s} FIELDS 1 f", "HTTL h FIELDS 1 f"}, {"HSETEX h EXAT {s} FIELDS 1 f v", "HTTL h FIELDS 1 f"},
			} {
				for _, by := range []time.Duration{-8 * time.Hour, 8 * time.Hour} {
					m.do("SET k v")
					m.do("HSET h f v")
					ahead += by
					set(ahead)
					reply := m.do(strings.ReplaceAll(c.write, "{s}", fmt.Sprint(time.Now().Add(ahead+time.Hour).Unix())))
					if left, _ := strconv.Atoi(m.do(c.left)[1:]); left < 3598 || left > 3601 {
						r.t.Errorf("%d nodes, clocks set by %v: %s answers %s, and %d s are left", nodes, by, c.write, reply, left)
					}
				}
			}
			set(0)
			if off := time.Since(r.leader().node().Group().Now()); off.Abs() > time.Second {
				r.t.Errorf("%d nodes: TIME is %v behind", nodes, off)
			}
			if left, _ := strconv.Atoi(m.do("TTL earlier")[1:]); left < 7190 || left > 7200 {
				r.t.Errorf("%d nodes: an earlier key has %d s left", nodes, left)
			}
		})
	}
}

func TestClockThatWasCorrectedDuringARestartLosesNoKey(t *testing.T) {
	t.Parallel()
	withWallClocks(t, 1, 8*time.Hour, func(r *rack, set func(time.Duration)) {
		m := r.machines[0]
		m.stop()
		set(0)
		m.start()
		r.await("SET", func() bool { return m.do(fmt.Sprint("SET k v EXAT ", time.Now().Add(time.Hour).Unix())) == "+OK" })
		if got := m.do("GET k"); got != "v" {
			r.t.Errorf("the key is %s", got)
		}
	})
}
