package propose

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// leaseLeader runs commands through a proposer whose store is at feature level 1.
type leaseLeader struct {
	t *testing.T
	*Proposer
	raft *fakeRaft
}

func newLeaseLeader(t *testing.T, now func() time.Time) leaseLeader {
	p, r := testProposerAt(t, now, nil)
	must(t, <-do(p, put(string(keyspace.Level), "1")))
	return leaseLeader{t, p, r}
}

func (l leaseLeader) as(who command.Caller, format string, a ...any) command.Reply {
	l.t.Helper()
	return l.through(doN, who, format, a...)
}

// through is as with doN or doLong.
func (l leaseLeader) through(propose func(*Proposer, int, func(*Tx, int)) chan error, who command.Caller, format string, a ...any) (reply command.Reply) {
	l.t.Helper()
	args := bytes.Fields(fmt.Appendf(nil, format, a...))
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	call := command.Call{Spec: spec, Args: args}
	if spec.Is(command.NeedsCaller) {
		call = call.By(who)
	}
	must(l.t, <-propose(l.Proposer, 1, func(tx *Tx, _ int) { reply = call.Run(tx, nil) }))
	return reply
}

func (l leaseLeader) ask(format string, a ...any) command.Reply {
	l.t.Helper()
	return l.as(command.Caller{User: "default"}, format, a...)
}

func (l leaseLeader) grant(ms int) string { return string(l.ask("LEASE GRANT %d", ms).Bytes()) }

func (l leaseLeader) wantOnly(keys ...string) {
	l.t.Helper()
	var got []string
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		cursor = l.raft.store.ScanKeys(cursor, 100, func(key []byte, _ engine.Item) {
			unaskedClock := bytes.Equal(key, keyspace.LeaseClock) && !slices.Contains(keys, string(key))
			if !keyspace.IsSetting(key) && !unaskedClock {
				got = append(got, string(key))
			}
		})
	}
	if slices.Sort(got); !slices.Equal(got, keys) {
		l.t.Fatalf("the store has %q, want %q", got, keys)
	}
}

// TestLeaseTakesExactlyItsKeysWithIt compares leases with a map, while keys join and leave them in
// every way.
func TestLeaseTakesExactlyItsKeysWithIt(t *testing.T) {
	t.Run("short", func(t *testing.T) { leaseTakesItsKeys(t, doN, 2000) })
	t.Run("long", func(t *testing.T) { leaseTakesItsKeys(t, doLong, 500) })
}

func leaseTakesItsKeys(t *testing.T, propose func(*Proposer, int, func(*Tx, int)) chan error, steps int) {
	seed := seedtest.New(t)
	rng, clock := rand.New(rand.NewPCG(seed, 0)), clockAt(1_000_000)
	l := newLeaseLeader(t, clock.now)
	ask := func(format string, a ...any) command.Reply {
		return l.through(propose, command.Caller{User: "default"}, format, a...)
	}
	leases, model := []string{l.grant(1e9), l.grant(1e9), l.grant(1e9)}, map[string]string{} // key → lease
	revoke := func(id string) {
		before := len(model)
		maps.DeleteFunc(model, func(_, lease string) bool { return lease == id })
		if got := ask("LEASE REVOKE %s", id); got.Int() != int64(before-len(model)) {
			t.Fatalf("REVOKE: %v, want %d", got, before-len(model))
		}
	}
	for range steps {
		key, i := fmt.Sprint("k", rng.IntN(20)), rng.IntN(len(leases))
		switch step := rng.IntN(40); {
		case step < 20:
			ask("SET %s v LEASE %s", key, leases[i])
			model[key] = leases[i]
		case step < 25:
			ask("SET %s w", key)
			model[key] += ""
		case step < 30:
			ask("DEL %s", key)
			delete(model, key)
		case step < 34:
			if _, found := model[key]; found {
				ask("PERSIST %s", key)
				model[key] = ""
			}
		case step < 39: // the key expires, and somebody who has not noticed makes a new one
			ask("PEXPIRE %s 5", key)
			clock.Add(10)
			ask("SET %s w", key)
			model[key] = ""
		default:
			revoke(leases[i])
			leases[i] = l.grant(1e9)
		}
		var got, want []string
		for _, name := range ask("LEASE INFO %s KEYS", leases[i]).Elems()[9].Elems() {
			got = append(got, string(name.Bytes()))
		}
		for key, lease := range model {
			if lease == leases[i] {
				want = append(want, key)
			}
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Fatalf("the lease has %q, want %q", got, want)
		}
	}
	for _, id := range leases {
		revoke(id)
	}
	l.wantOnly(slices.Sorted(maps.Keys(model))...)
}

func TestLeaseEndsInOneEntryAndNotRightAfterAnElection(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := newLeaseLeader(t, time.Now)
		go l.SweepExpired(t.Context(), 50*time.Millisecond)
		id := l.grant(500)
		l.ask("SET a 1 LEASE %s", id)
		l.ask("SET b 1 LEASE %s", id)
		l.ask("SET c 1")
		time.Sleep(leaseGrace - 100*time.Millisecond)
		if got := l.ask("LEASE RENEW %s", id); got.Int() != 500 {
			t.Fatalf("a new leader has ended the lease before its holder could renew it: %v", got)
		}
		time.Sleep(499 * time.Millisecond)
		if got := l.ask("EXISTS a b"); got.Int() != 2 {
			t.Fatalf("%v keys are left before the deadline", got)
		}
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		l.wantOnly("c")
		if a, b := l.raft.lastChange("a"), l.raft.lastChange("b"); a != b {
			t.Errorf("the lease has ended in the entries %d and %d", a, b)
		}
		for _, line := range []string{"LEASE RENEW %s", "LEASE REVOKE %s", "LEASE INFO %s", "SET a 1 LEASE %s"} {
			if got := l.ask(line, id); !strings.HasPrefix(got.Text(), "NOLEASE ") {
				t.Errorf("%s: %v", line, got)
			}
		}
	})
}

func TestBadUseOfALeaseIsRefusedAndChangesNothing(t *testing.T) {
	l := newLeaseLeader(t, nil)
	ann, bob := command.Caller{User: "ann", Limited: true}, command.Caller{User: "bob", Limited: true}
	id := string(l.as(ann, "LEASE GRANT 60000").Bytes())
	l.ask("SET k v LEASE %s", id)
	for line, want := range map[string]string{
		"LEASE GRANT 99":                   "ERR the time of a lease",
		"LEASE GRANT 99999999999999":       "ERR the time of a lease",
		"LEASE GRANT 1s":                   "ERR the time of a lease",
		"LEASE RENEW 17":                   "ERR '17' is not the id",
		"LEASE RENEW " + id[1:] + "-":      "ERR '",
		"LEASE RENEW " + id:                "NOPERM",
		"LEASE REVOKE " + id:               "NOPERM",
		"LEASE INFO " + id:                 "NOPERM",
		"RENAME k other":                   "ERR the key has a lease",
		"RENAMENX k other":                 "ERR the key has a lease",
		"SET k w LEASE":                    "ERR syntax",
		"SET k w LEASE " + id + " LEASE x": "ERR syntax",

		"SET k w LEASE 00000000-0000-0000-0000-000000000000":  "NOLEASE",
		"SET " + strings.Repeat("k", 1025) + " w LEASE " + id: "ERR not applied: a key with a lease",
	} {
		if got := l.as(bob, "%s", line); !strings.HasPrefix(got.Text(), want) {
			t.Errorf("%.60s: %v, want %s", line, got, want)
		}
	}
	if value, _ := l.raft.get("k"); value != "v" || l.as(ann, "LEASE REVOKE %s", id).Int() != 1 {
		t.Error("a refused command has changed the key or the lease")
	}
	l.wantOnly()
}
