package server

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// makeNew treats a command as one that the last release lacks. The test must not be parallel.
func makeNew(t *testing.T, name string) {
	spec, _ := command.Find([]byte(name))
	spec.Level = keyspace.KnownLevel
	t.Cleanup(func() { spec.Level = 0 })
}

// withUpgradedRack runs a test on a cluster of the last release whose nodes have just been
// upgraded. restart changes the version of a node.
func withUpgradedRack(t *testing.T, nodes int, test func(r *rack, restart func(m *rackMachine, maxLevel int))) {
	withRack(t, nodes, func(cfg *Config) { cfg.MaxLevel = keyspace.FloorLevel }, func(r *rack) {
		restart := func(m *rackMachine, maxLevel int) {
			m.stop()
			m.change = func(cfg *Config) { cfg.MaxLevel = maxLevel }
			m.start()
			r.awaitWhole()
		}
		for _, m := range r.machines {
			restart(m, keyspace.KnownLevel)
		}
		r.downgradeUntil()
		test(r, restart)
	})
}

// downgradeUntil waits until the status names a time.
func (r *rack) downgradeUntil() (until time.Time) {
	r.t.Helper()
	r.await("the status says that the way back is open", func() bool {
		until = r.machines[0].node().ClusterStatus(r.t.Context()).DowngradeUntil
		return !until.IsZero()
	})
	return until
}

func (r *rack) wantDowngradeWindowClosed(because string) {
	r.t.Helper()
	r.await("the level rises", func() bool { return r.leader().node().Group().Level() == keyspace.KnownLevel })
	r.await("the log says: "+because, func() bool { return strings.Contains(r.log.String(), because) })
	if until := r.leader().node().ClusterStatus(r.t.Context()).DowngradeUntil; !until.IsZero() {
		r.t.Errorf("the status says that the way back is open until %v", until)
	}
}

func TestOldCommandsKeepTheDowngradeWindowOpen(t *testing.T) {
	t.Parallel()
	withUpgradedRack(t, 3, func(r *rack, _ func(*rackMachine, int)) {
		for _, m := range r.machines {
			for line, want := range map[string]string{
				"PFCOUNT none": ":0", "ACL SETUSER app -msetex -raftcask|finalize": "+OK", "FUNCTION FLUSH": "+OK", "FCALL f 0": "-ERR Function not found", "SETBIT long 2000000 0": ":0",
				`EVAL "return redis.call('hset', 'h', 'f', 'v') * 0" 0`: ":0",
			} {
				if got := m.do(line); got != want {
					r.t.Errorf("%s answers %s with %s, want %s", m.name, line, got, want)
				}
			}
		}
		r.work()
		if level := r.leader().node().Group().Level(); level != keyspace.FloorLevel {
			r.t.Errorf("the level has risen to %d", level)
		}
	})
}

func TestFirstCommandThatNeedsTheLevelWorks(t *testing.T) {
	makeNew(t, "msetex")
	const counts = `EVAL "local n = redis.call('incr', 'runs') redis.call('msetex', 1, 'k', 'v') return n" 0`
	for name, c := range map[string]struct {
		role                int
		line, want, because string
	}{
		"a command":              {1, "MSETEX 1 k v", ":1", "MSETEX needs it"},
		"a script at the leader": {0, counts, ":1", "MSETEX needs it"},
		"a script at a follower": {1, counts, ":1", "MSETEX needs it"},
		"a long script":          {1, strings.Replace(counts, "local", "for i = 1, 30000 do redis.call('get', 'k') end local", 1), ":1", "MSETEX needs it"},
		"a rule":                 {1, "ACL SETUSER app +msetex", "+OK", "a rule for msetex needs it"},
		"the operator":           {1, "RAFTCASK FINALIZE", "a downgrade to an earlier version is not possible", `finalize\" needs it`},
	} {
		t.Run(name, func(t *testing.T) {
			withUpgradedRack(t, 3, func(r *rack, _ func(*rackMachine, int)) {
				if got := r.roles()[c.role].do(c.line); !strings.Contains(got, c.want) {
					r.t.Errorf("got %s, want %s", got, c.want)
				}
				r.wantDowngradeWindowClosed(c.because)
			})
		})
	}
}

func TestFirstScriptThatNeedsTheLevelWorksWithoutLeaderWait(t *testing.T) {
	makeNew(t, "msetex")
	withUpgradedRack(t, 3, func(r *rack, _ func(*rackMachine, int)) {
		follower := r.roles()[1]
		follower.stop()
		follower.change = func(cfg *Config) { cfg.Policy.LeaderWait = 0 }
		follower.start()
		r.awaitWhole()
		r.downgradeUntil()
		if got := follower.do(`EVAL "return redis.call('msetex', 1, 'k', 'v')" 0`); got != ":1" {
			r.t.Errorf("got %s, want :1", got)
		}
	})
}

func TestRefusedCommandDoesNotCloseTheDowngradeWindowLater(t *testing.T) {
	makeNew(t, "msetex")
	withUpgradedRack(t, 3, func(r *rack, _ func(*rackMachine, int)) {
		roles := r.roles()
		roles[2].stop()
		for _, line := range []string{"MSETEX 1 k v", "RAFTCASK FINALIZE"} {
			if got := roles[1].do(line); !strings.Contains(got, roles[2].name+" does not answer") {
				r.t.Errorf("%s: %s", line, got)
			}
		}
		if got := roles[1].do(`EVAL "return redis.call('msetex', 1, 'k', 'v')" 0`); !strings.Contains(got, "MSETEX needs feature level") {
			r.t.Errorf("a script: %s", got)
		}
		roles[2].start()
		r.awaitWhole()
		r.work()
		r.downgradeUntil()
	})
}

func TestDowngradeWindowLastsForAWeekAfterTheLastUpgrade(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		withUpgradedRack(t, nodes, func(r *rack, restart func(*rackMachine, int)) {
			want := func(when string, upgraded time.Time) {
				r.t.Helper()
				if left := r.downgradeUntil().Sub(upgraded); (left - downgrade.Time).Abs() > 10*time.Second {
					r.t.Errorf("%d nodes, %s: the way back is open for %v", nodes, when, left)
				}
			}
			upgraded := time.Now()
			time.Sleep(30 * time.Second)
			for range nodes {
				restart(r.leader(), keyspace.KnownLevel)
			}
			want("after restarts", upgraded)
			last := r.roles()[nodes-1]
			restart(last, keyspace.KnownLevel-1)
			r.work()
			restart(last, keyspace.KnownLevel)
			want("after a rollback and another upgrade", time.Now())

			r.kill(r.machines...)
			time.Sleep(downgrade.Time - time.Minute)
			r.start(r.machines...)
			r.awaitWhole()
			r.downgradeUntil()
			r.wantDowngradeWindowClosed("seven days have passed")
		})
	}
}
