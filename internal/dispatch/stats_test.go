package dispatch

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
)

// TestSlowScriptIsShownAsItWasSent: the node adds the user's name and address to a script that it
// sends to the leader. SLOWLOG must show the script without them.
func TestSlowScriptIsShownAsItWasSent(t *testing.T) {
	spec, _ := command.Find([]byte("eval"))
	call := command.Call{Spec: spec, Args: [][]byte{[]byte("eval"), []byte("return 1"), []byte("0")}}
	shown := shownArgs([]command.Call{call.By(command.Caller{User: "bob", Addr: "10.0.0.1:5"})})
	for i, want := range []string{"eval", "return 1", "0"} {
		if got := string(shown[i].Bytes()); got != want {
			t.Errorf("argument %d: %q, want %q", i, got, want)
		}
	}
}

// TestMetricsOutliveResetstat: otherwise an alert could miss writes with an unknown outcome.
func TestMetricsOutliveResetstat(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	set, _ := command.Find([]byte("set"))
	lost := func() {
		d.stats.ran([]command.Call{{Spec: set}}, []command.Reply{command.Unknown("x")}, time.Millisecond)
	}
	lost()
	d.ResetStats()
	lost()
	d.EachCommand(func(name, outcome string, n uint64) {
		if name == "set" && outcome == "unknown" && n != 2 {
			t.Errorf("%d unknown outcomes, want 2", n)
		}
	})
	if _, writes := d.BatchTimes(); writes.Count != 2 {
		t.Errorf("%d batches of writes, want 2", writes.Count)
	}
}

// TestBusyNodeCountsNoFailuresThatDidNotHappen: INFO reads the counters while commands run.
func TestBusyNodeCountsNoFailuresThatDidNotHappen(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	get, _ := command.Find([]byte("get"))
	d.stats.commands = []*commandStats{d.stats.bySpec[get]} // so that Sections takes less time
	calls, replies := []command.Call{{Spec: get}}, []command.Reply{command.OK()}
	var busy sync.WaitGroup
	var over atomic.Bool
	busy.Go(func() {
		for !over.Load() {
			d.stats.ran(calls, replies, time.Microsecond)
		}
	})
	for range 200_000 {
		if lines := d.Sections()[0].Lines(); len(lines) > 0 && !strings.HasSuffix(lines[0].Value, "failed_calls=0") {
			t.Errorf("%v", lines)
			break
		}
	}
	over.Store(true)
	busy.Wait()
}

// TestEachOutcomeAndErrorIsCounted: a script can make up any error, and INFO must stay readable.
func TestEachOutcomeAndErrorIsCounted(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	c := connect(t, d)
	c.ask("SET k v", "OK")
	c.ask("INCR k", "(error) ERR")
	info := func() string { return describe.Info([][]byte{[]byte("INFO"), []byte("ALL")}, d.Sections()).Text() }
	made := command.Err("a:b#" + strings.Repeat("c", 1000))
	d.stats.failed(&made)
	if want := "errorstat_a_b_" + strings.Repeat("c", 60) + ":count=1\r\n"; !strings.Contains(info(), want) {
		t.Errorf("an error that a script made up: no %q in\n%s", want, info())
	}
	set, _ := command.Find([]byte("set"))
	failed := []command.Reply{command.Unknown("x"), command.NotApplied("x"), command.NoLeader()}
	d.stats.ran(slices.Repeat([]command.Call{{Spec: set}}, len(failed)), failed, time.Millisecond)
	ended := map[string]uint64{}
	d.EachCommand(func(name, outcome string, n uint64) { ended[name+" "+outcome] = n })
	for _, want := range []string{"incr error", "set ok", "set unknown", "set refused", "set no_leader"} {
		if ended[want] != 1 {
			t.Errorf("%s: %d, want 1", want, ended[want])
		}
	}
}

// TestACLLogIsBounded: unauthenticated clients can add entries to it, and must not fill the memory.
func TestACLLogIsBounded(t *testing.T) {
	var d denials
	now := time.Now()
	for i := range 1000 {
		d.add(denied{"auth", "toplevel", "AUTH", strings.Repeat("x", i)}, "", now)
	}
	if len(d.list) != maxDenials || d.list[0].count != 1000-maxDeniedBytes {
		t.Errorf("%d refusals are kept, the last one came %d times", len(d.list), d.list[0].count)
	}
}

// TestSlowLogHasNoPasswordsAndALimit: with a threshold of 0 it gets every command.
func TestSlowLogHasNoPasswordsAndALimit(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	d.slow.slowerThan.Store(0)
	d.slow.maxLen.Store(1 << 40)
	c := connect(t, d)
	c.ask("ACL SETUSER bob >secret", "OK")
	c.ask("CONFIG SET requirepass secret", "OK")
	c.Own(c.admit("HELLO 3 AUTH bob secret"), func() {})
	if got := c.ask("SLOWLOG GET", ""); strings.Contains(got, "secret") || !strings.Contains(got, "HELLO") || !strings.Contains(got, "SETUSER") {
		t.Errorf("got %s", got)
	}
	const sent = 3000 // each entry has 4 KB of arguments
	for range sent {
		c.ask("EXISTS"+strings.Repeat(" "+strings.Repeat("k", maxSlowArgBytes), maxSlowArgs-1), "(integer) 0")
	}
	if n := len(d.slow.entries); n == 0 || n*4000 > maxSlowLogBytes {
		t.Errorf("%d of %d entries are kept", n, sent)
	}
}

func TestBatchesAreCountedWithinTheBoundsOfBothReleases(t *testing.T) {
	var times batchTimes
	for _, micros := range []uint64{50, 51, 102_400, 102_401, 5_000_000} {
		times.add(micros)
	}
	h := times.histogram()
	for bound, want := range map[float64]uint64{0.00005: 1, 0.000064: 2, 0.1024: 3, 0.131072: 4, 4.194304: 4} {
		if h.Buckets[bound] != want || h.Count != 5 {
			t.Errorf("%d of %d batches took up to %v s, want %d of 5", h.Buckets[bound], h.Count, bound, want)
		}
	}
}
