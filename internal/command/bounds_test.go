package command_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestBitOpOfManyMissingKeysEnds would take hours if BITOP padded each source.
func TestBitOpOfManyMissingKeysEnds(t *testing.T) {
	mem := commandtest.New()
	run(t, mem, "SETRANGE long 8000000 x")
	run(t, mem, "SET short a")
	for op, want := range map[string]int64{"AND": 0, "OR": 7, "XOR": 7} {
		run(t, mem, "BITOP "+op+" d long short"+strings.Repeat(" missing", 200_000))
		if got := run(t, mem, "BITCOUNT d").Int(); got != want {
			t.Errorf("%s: %d bits are set, want %d", op, got, want)
		}
	}
}

// onePage returns all keys in one step, as the proposer does with keys that are not applied yet.
// The step uses up the time of a transaction.
type onePage struct{ *commandtest.Memory }

func (onePage) Scan(_ uint64, _ int, fn func([]byte, command.Meta)) uint64 {
	time.Sleep(time.Second)
	for i := range 100 {
		fn(fmt.Appendf(bytes.Repeat([]byte("a"), 60_000), "%d", i), command.Meta{})
	}
	return 0
}

func TestKeysStopsMatchingWhenTheTimeIsOver(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		b := command.Bound(onePage{commandtest.New()}, "transaction", time.Second/2)
		if n := run(t, b, "KEYS ?a*").Len(); n > 2 || b.Refusal() == nil {
			t.Errorf("%d keys were matched, and the refusal is %v", n, b.Refusal())
		}
	})
}

func TestDescriptionsTakeLittleMemory(t *testing.T) {
	ask := func(name string, n int) command.Reply {
		return describe.Commands(name, slices.Repeat([][]byte{[]byte("set")}, 2+n))
	}
	for _, name := range []string{"command|info", "command|docs"} {
		if n := testing.AllocsPerRun(3, func() { ask(name, 0) }); n > 5 {
			t.Errorf("%s: %v allocations", name, n)
		}
		if r := ask(name, 1024); r.IsErr() {
			t.Errorf("%s: %v", name, r)
		}
		if !ask(name, 1025).IsErr() {
			t.Errorf("%s takes too many names", name)
		}
	}
}
