package server

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestWatchOfAMissingKeyAbortsOnlyAfterAChange: RQ watches such a key after each job, and marks the
// job as failed if the transaction aborts.
func TestWatchOfAMissingKeyAbortsOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	const runs, aborts = "[OK]", "nil"
	cases := []struct{ db, before, between, want string }{
		{"0", "PING", "SET @2 v; DEL @2", runs},
		{"4", "PING", "SELECT 0; SET @ v; DEL @", runs},
		{"0", "SET @ v; DEL @", "DEL @", runs},
		{"5", "PING", "FLUSHDB", runs},
		{"0", "PING", "SET @ v", aborts},
		{"0", "PING", "SET @ v; DEL @", aborts},
		{"4", "PING", "SADD @ m; SREM @ m", aborts},
		{"0", "PING", "MULTI; RPUSH @ v; DEL @; EXEC", aborts},
		{"0", "PING", "SET @ v PX 1", aborts},
		{"6", "PING", "SET @ v; FLUSHDB", aborts},
		{"7", "PING", "MULTI; SET @ v; FLUSHDB; EXEC", aborts},
	}
	for name, doubt := range map[string]func(h *holding){
		"the leader dies": func(h *holding) { h.kill(h.leader()) },
		"the leader dies after many entries": func(h *holding) { // so that the search becomes a long command
			c := h.call(h.leader())
			for range 600 {
				c.ask("INCR other")
			}
			h.kill(h.leader())
		},
		"many other keys are written": func(h *holding) {
			const script = `EVAL "for i = 1, 2000 do redis.call('set', ARGV[1] .. i, 1) end return 1" 0 other%d:`
			c := h.call(h.leader())
			for i := range 50 {
				c.want(fmt.Sprintf(script, i), "1")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHolding(t, func(h *holding) {
				follower := h.roles()[1]
				other := h.call(follower)
				var checks []func()
				for _, exec := range []string{"EXEC", "ONCE @ 1 EXEC"} {
					for _, c := range cases {
						named := strings.NewReplacer("@", fmt.Sprint("key", len(checks), ":")).Replace
						watcher := h.call(follower)
						watcher.want(named("SELECT "+c.db+"; WATCH @earlier; "+c.before+"; WATCH @"), "OK")
						other.ask(named("SELECT " + c.db + "; " + c.between))
						checks = append(checks, func() {
							if got := watcher.ask(named("MULTI; SET @done 1; " + exec)); got != c.want {
								t.Errorf("%s after %q: got %s, want %s", exec, c.between, got, c.want)
							}
						})
					}
				}
				doubt(h)
				time.Sleep(5 * time.Second)
				for _, check := range checks {
					check()
				}
			}, func(cfg *Config) { cfg.Host.Compute = nil })
		})
	}
}

func TestWatchNoticesAKeyThatFlushAllHasHiddenFromTheNextLeader(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		watcher, other := h.call(h.roles()[1]), h.call(h.roles()[1])
		watcher.want("WATCH k", "OK")
		other.want("MULTI; SET k v; FLUSHALL; EXEC", "[OK OK]")
		h.kill(h.leader())
		time.Sleep(5 * time.Second)
		watcher.want("MULTI; SET k mine; EXEC", "nil")
	})
}
