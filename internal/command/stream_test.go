package command_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// runner runs commands on a data set, and keeps no effects.
type runner struct{ *script }

func newRunner(t *testing.T) runner {
	s := newScript(t)
	s.mem.KeepEffects = false
	return runner{s}
}

func (s runner) try(args ...any) command.Reply {
	var words [][]byte
	for _, arg := range args {
		words = append(words, fmt.Append(nil, arg))
	}
	return s.run(words)
}

func (s runner) do(args ...any) command.Reply {
	s.t.Helper()
	reply := s.try(args...)
	if reply.IsErr() {
		s.t.Fatalf("%.100v: %v", args, reply)
	}
	return reply
}

// firstPart returns the part of an id before the dash.
func firstPart(id command.Reply) int {
	ms, _, _ := strings.Cut(string(id.Bytes()), "-")
	n, _ := strconv.Atoi(ms)
	return n
}

// TestGroupsAgreeWithAModel checks what no comparison with Redis 7.0 can: a lag, if there is one,
// is the true number of entries ahead. It also follows the pending entries through large trees.
func TestGroupsAgreeWithAModel(t *testing.T) {
	seed := seedtest.New(t)
	r, s := rand.New(rand.NewPCG(seed, 0)), newRunner(t)
	s.do("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
	s.do("XGROUP", "CREATE", "s", "other", 0)
	var entries []int
	owners, last, delivered := map[int]string{}, 0, 0
	ahead := func() []int { i, _ := slices.BinarySearch(entries, delivered+1); return entries[i:] }
	for step := range 1500 {
		who := strconv.Itoa(r.IntN(3))
		switch n := r.IntN(100); {
		case n < 35:
			for range r.IntN(12) {
				last++
				s.do("XADD", "s", last, "f", strings.Repeat("v", r.IntN(200)))
				entries = append(entries, last)
			}
		case n < 65:
			count := 1 + r.IntN(12)
			s.do("XREADGROUP", "GROUP", "g", who, "COUNT", count, "STREAMS", "s", ">")
			s.do("XREADGROUP", "GROUP", "other", who, "STREAMS", "s", ">")
			for _, id := range ahead()[:min(count, len(ahead()))] {
				owners[id], delivered = who, id
			}
		case n < 80:
			id := max(delivered-r.IntN(50), 0)
			s.do("XACK", "s", "g", id)
			delete(owners, id)
		case n < 92:
			id := max(delivered-r.IntN(50), 0)
			if s.do("XCLAIM", "s", "g", who, 0, id); !slices.Contains(entries, id) {
				delete(owners, id)
			} else if owners[id] != "" {
				owners[id] = who
			}
		case n < 95:
			id := max(last-r.IntN(30), 0)
			s.do("XDEL", "s", id)
			entries = slices.DeleteFunc(entries, func(e int) bool { return e == id })
		case n < 98:
			keep := r.IntN(len(entries) + 1)
			s.do("XTRIM", "s", "MAXLEN", keep)
			entries = entries[len(entries)-keep:]
		default:
			before := len(owners)
			maps.DeleteFunc(owners, func(_ int, owner string) bool { return owner == who })
			if got := s.do("XGROUP", "DELCONSUMER", "s", "g", who).Int(); got != int64(before-len(owners)) {
				t.Fatalf("step %d: the consumer had %d entries, not %d", step, before-len(owners), got)
			}
		}
		lag := s.do("XINFO", "GROUPS", "s").Elems()[0].Elems()[11]
		if lag.Kind() != command.KindNil && lag.Int() != int64(len(ahead())) {
			t.Fatalf("step %d: the lag is %v with %d entries ahead", step, lag, len(ahead()))
		}
		if step%20 != 0 {
			continue
		}
		all, each := map[int]string{}, map[int]string{}
		for _, p := range s.do("XPENDING", "s", "g", "-", "+", last).Elems() {
			all[firstPart(p.Elems()[0])] = string(p.Elems()[1].Bytes())
		}
		for who := range 3 {
			for _, p := range s.do("XPENDING", "s", "g", "-", "+", last, who).Elems() {
				each[firstPart(p.Elems()[0])] = strconv.Itoa(who)
			}
		}
		if !maps.Equal(all, owners) || !maps.Equal(each, owners) {
			t.Fatalf("step %d: pending entries\n%v, by consumer\n%v, want\n%v", step, all, each, owners)
		}
	}
}

func TestRoughTrimmingKeepsAtMostAPackTooMany(t *testing.T) {
	for size, spare := range map[int]int64{1: 99, 1000: 3, 10_000: 0} {
		s := newRunner(t)
		var longest int64
		for i := range int64(400) {
			s.do("XADD", "s", "MAXLEN", "~", 50, "*", "f", strings.Repeat("v", size))
			n := s.do("XLEN", "s").Int()
			if longest = max(longest, n); n < min(i+1, 50) {
				t.Fatalf("values of %d bytes: only %d entries are left", size, n)
			}
		}
		if longest != 50+spare {
			t.Errorf("values of %d bytes: up to %d entries, want %d", size, longest, 50+spare)
		}
	}
}

func TestLongBacklogIsDeliveredInParts(t *testing.T) {
	s := newRunner(t)
	s.do("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
	for range 6 {
		s.do("XADD", "s", "*", "f", strings.Repeat("v", 1<<20))
	}
	for _, want := range []int{4, 2} {
		if got := s.do("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">").Elems()[0].Elems()[1].Len(); got != want {
			t.Errorf("%d entries, want %d", got, want)
		}
	}
}

func TestTooLongAReplyDeliversNothing(t *testing.T) {
	s, value := newRunner(t), strings.Repeat("v", 7<<20)
	args := []any{"XREADGROUP", "GROUP", "g", "c", "STREAMS"}
	for key := range 10 {
		s.do("XGROUP", "CREATE", key, "g", 0, "MKSTREAM")
		s.do("XADD", key, "*", "f", value)
		args = append(args, key)
	}
	if reply := s.try(append(args, slices.Repeat([]any{">"}, 10)...)...); !strings.Contains(reply.Text(), "a part at a time") {
		t.Fatalf("a reply of %d bytes, %q", reply.Size(), reply.Text())
	}
	if n := s.do("XPENDING", 0, "g").Elems()[0].Int(); n != 0 {
		t.Errorf("%d entries are pending", n)
	}
}

func TestLongNamesOfGroupsAndConsumersAreRefused(t *testing.T) {
	s, name := newRunner(t), strings.Repeat("n", 1024)
	s.do("XGROUP", "CREATE", "s", name, 0, "MKSTREAM")
	s.do("XREADGROUP", "GROUP", name, name, "STREAMS", "s", ">")
	for _, args := range [][]any{
		{"XGROUP", "CREATE", "new", name + "n", 0, "MKSTREAM"},
		{"XREADGROUP", "GROUP", name, name + "n", "STREAMS", "s", ">"},
	} {
		if reply := s.try(args...); !strings.Contains(reply.Text(), "the limit is 1024") {
			t.Errorf("%s: %v", args[0], reply)
		}
	}
	if s.do("EXISTS", "new").Int() != 0 {
		t.Error("a refused command has created its stream")
	}
}

// meter counts the records that a command touches, and notes whether a full disk would refuse it.
type meter struct {
	*commandtest.Memory
	records int
	grows   bool
}

func (m *meter) NoteGrowth() { m.grows = true }

func (m *meter) Get(key []byte) ([]byte, command.Meta, bool, error) {
	m.records++
	return m.Memory.Get(key)
}

func (m *meter) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	m.records++
	return m.Memory.Write(key, value, expireAt, kind)
}

func (m *meter) Delete(key []byte) error {
	m.records++
	return m.Memory.Delete(key)
}

// TestLongStreamCostsLittleAndDrainsOnAFullDisk uses a stream of about 5,000 nodes.
func TestLongStreamCostsLittleAndDrainsOnAFullDisk(t *testing.T) {
	s := newRunner(t)
	for i := 1; i <= 20_000; i++ {
		s.do("XADD", "s", i, "f", strings.Repeat("v", 100))
	}
	for _, group := range []string{"g", "h"} {
		s.do("XGROUP", "CREATE", "s", group, 0)
		s.do("XREADGROUP", "GROUP", group, "old", "COUNT", 15_000, "STREAMS", "s", ">")
	}
	for line := range strings.Lines(`XADD s * f v
		XRANGE s 9000 + COUNT 2
		XREADGROUP GROUP g new COUNT 2 STREAMS s >
		XREADGROUP GROUP g old COUNT 2 STREAMS s 9000
		XPENDING s g
		XPENDING s g - + 10 new
		XINFO STREAM s FULL COUNT 2
		XCLAIM s g new 0 7000
		XAUTOCLAIM s g new 0 8000 COUNT 2
		XACK s g 7000
		XDEL s 12000
		XACKDEL s g DELREF IDS 1 7001
		XDELEX s ACKED IDS 1 7002
		XGROUP DELCONSUMER s g old
		XGROUP DESTROY s h
		XTRIM s MAXLEN 10`) {
		args, m := words(t, line), &meter{Memory: s.mem}
		spec, _ := command.Find(args[0])
		spec, _ = spec.Sub(args)
		call := command.Call{Spec: spec, Args: args}
		most := 60
		if spec.Name == "xgroup|delconsumer" { // of 15,000 entries
			most = 1500
		}
		if reply := call.Run(m, nil); reply.IsErr() || m.records > most || m.grows != (spec.Name == "xadd") {
			t.Errorf("%s: %d records, refused on a full disk: %t; %.100v", args, m.records, m.grows, reply)
		}
	}
}

// Entries 1 to 400 are pending in two groups in runs of any length, and some of them are deleted.
func TestAcknowledgedTrimmingAgreesWithAModel(t *testing.T) {
	const entries = 400
	for seed := range uint64(20) {
		s, r := newRunner(t), rand.New(rand.NewPCG(seed, 1))
		for id := 1; id <= entries; id++ {
			s.do("XADD", "s", id, "f", "v")
		}
		needed := map[int]bool{}
		for _, group := range []string{"g", "h"} {
			s.do("XGROUP", "CREATE", "s", group, 0)
			s.do("XREADGROUP", "GROUP", group, "c", "STREAMS", "s", ">")
			for id, done := 1, false; id <= entries; id++ {
				if done = done != (r.IntN(8) == 0); done {
					s.do("XACK", "s", group, id)
				} else {
					needed[id] = true
				}
			}
		}
		var want, got []int
		for id, below := 1, entries+1-r.IntN(2)*r.IntN(entries); id <= entries+1; id++ {
			switch {
			case id > entries:
				s.do("XTRIM", "s", "MINID", below, "ACKED")
			case r.IntN(6) == 0:
				s.do("XDEL", "s", id)
			case needed[id] || id >= below:
				want = append(want, id)
			}
		}
		for _, entry := range s.do("XRANGE", "s", "-", "+").Elems() {
			got = append(got, firstPart(entry.Elems()[0]))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: the stream keeps %v, want %v", seed, got, want)
		}
	}
}

// Each search in the tree allocates, so allocations stand for time.
func TestStuckConsumerCostsProducersNoSearchForEachJob(t *testing.T) {
	const stuck = 3000
	s := newRunner(t)
	for id := range stuck {
		s.do("XADD", "s", 1+id, "f", "v")
	}
	s.do("XGROUP", "CREATE", "s", "g", 0)
	s.do("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
	if n := testing.AllocsPerRun(5, func() { s.do("XADD", "s", "ACKED", "MAXLEN", 100, "*", "f", "v") }); n > stuck/2 {
		t.Errorf("XADD allocates %.0f times behind %d pending entries", n, stuck)
	}
}
