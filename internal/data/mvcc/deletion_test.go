package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// longKey is so long that a deletion of 40 such keys is a large one.
func longKey(i int) string { return fmt.Sprintf("k%03d", i) + strings.Repeat("-", 60_000) }

func (m *memory) state(t *testing.T) *State { return m.run(t, Request{Verb: Status}).State }

// deleting reports whether keys are doomed. Unlike run, it uses up no index.
func (m *memory) deleting(t *testing.T) bool {
	status, err := Run(m, &Request{Verb: Status}, "")
	if err != nil {
		t.Fatal(err)
	}
	return status.State.Deleting() != 0
}

// history returns a line for each event, sorted within each revision.
func (m *memory) history(t *testing.T) (lines []string) {
	for at, last := (Place{Revision: 1}), m.state(t).Revision; at.Revision <= last; {
		events, err := ReadEvents(m, at)
		if err != nil || events.Next == at {
			t.Fatalf("no events from %v on: %v", at, err)
		}
		for _, e := range events.List {
			lines = append(lines, fmt.Sprintf("%04d %.4s %d %d %d %d", e.Mod, e.Key, e.Version, e.Create, e.Lease, e.Previous.Mod))
		}
		at = events.Next
	}
	slices.Sort(lines)
	return lines
}

// TestLargeDeletionLooksLikeASmallOne compares with a store that buries all keys before the next
// request.
func TestLargeDeletionLooksLikeASmallOne(t *testing.T) {
	const keys = 60
	random, plain, staged, doomed := rand.New(rand.NewPCG(1, 2)), newMemory(), newMemory(), 0
	both := func(r Request) {
		t.Helper()
		want, wantErr := Run(plain, &r, "user")
		got, err := Run(staged, &r, "user")
		for plain.deleting(t) {
			if _, err := Run(plain, &Request{Verb: Sweep}, ""); err != nil {
				t.Fatal(err)
			}
		}
		plain.index, staged.index = plain.index+1, staged.index+1
		if !errors.Is(err, wantErr) || !reflect.DeepEqual(got, want) {
			t.Fatalf("verb %d at revision %d: %d keys, count %d, %v; want %d, %d, %v", r.Verb, want.Revision, len(got.KVs), got.Count, err, len(want.KVs), want.Count, wantErr)
		}
	}
	anyKey := func() string { return longKey(random.IntN(keys)) }
	for round := range int64(4) {
		both(Request{Verb: Grant, Lease: round + 1, TTL: 100})
		for i := range keys {
			r := put(longKey(i), "old")
			r.Lease = (round + 1) * int64(i%2)
			both(r)
		}
		all := Request{Verb: Delete, Span: Span{Key: []byte("k"), End: []byte{0}}, WithPrevious: round == 1}
		both([]Request{all, all, {Verb: Txn, Then: []Request{all, put(longKey(keys-1), "after")}}, {Verb: Txn, Then: []Request{put(longKey(keys-1), "before"), all}}}[round])
		if staged.state(t).Deleting() != 0 {
			doomed++
		}
		for range 40 {
			past := plain.state(t).Revision - random.Int64N(12)
			both([]Request{
				put(anyKey(), "new"), {Verb: Delete, Span: Span{Key: []byte(anyKey())}}, {Span: Span{Key: []byte(anyKey())}},
				{Span: All(), Query: Query{CountOnly: true}}, {Span: All(), Revision: past, Query: Query{Limit: 3}}, {Span: All(), Revision: past},
				{Verb: TimeToLive, Lease: round + 1, WithKeys: true}, {Verb: Txn, If: []Compare{{Span: All(), Field: ByValue, Value: []byte("new")}}},
			}[random.IntN(8)])
		}
		both(Request{Verb: Revoke, Lease: round + 1})
		for staged.state(t).NeedsSweep() {
			staged.run(t, Request{Verb: Sweep})
		}
		if got, want := staged.state(t), plain.state(t); *got != *want {
			t.Fatalf("round %d: %+v, want %+v", round, got, want)
		}
	}
	if doomed != 3 || !slices.Equal(staged.history(t), plain.history(t)) {
		t.Errorf("%d deletions were large, want 3; or the events differ", doomed)
	}
}

func TestEventsOfALargeDeletionComeWholeOrNotAtAll(t *testing.T) {
	m := newMemory()
	for i := range 100 {
		m.run(t, put(longKey(i), ""))
	}
	deleted := m.run(t, Request{Verb: Delete, Span: Span{[]byte("k"), []byte("k050")}}).Revision
	if events, _ := ReadEvents(m, Place{Revision: deleted}); len(events.List) != 0 || events.Next.Revision != deleted {
		t.Errorf("%d events before the last key is buried", len(events.List))
	}
	if _, err := Run(m, &Request{Verb: Delete, Span: All()}, ""); !errors.Is(err, ErrBusy) {
		t.Errorf("a second large deletion: %v", err)
	}
	m.compact(t, deleted)
	if events, _ := ReadEvents(m, Place{Revision: deleted}); events.Next.Number == 0 || events.Next.Number >= 50 {
		t.Errorf("the first piece of the revision ends at %v", events.Next)
	}
}

func TestHeldRevisionOutlivesACompaction(t *testing.T) {
	m := newMemory()
	m.run(t, put("gone", "first"))
	m.run(t, put("gone", "old"))
	held := m.run(t, put("key", "old")).Revision
	m.run(t, Request{Verb: Hold, Lease: 1, Revision: held})
	m.run(t, Request{Verb: Delete, Span: Span{Key: []byte("gone")}})
	m.compact(t, m.run(t, put("key", "new")).Revision)
	page := Request{Span: All(), Revision: held, Query: Query{Continued: true}}
	if got := m.run(t, page).KVs; len(got) != 2 || string(got[0].Value) != "old" || string(got[1].Value) != "old" {
		t.Errorf("a later page: %+v", got)
	}
	if list, _, err := ReadVersions(m, held, Place{}); err != nil || len(list) != 2 || list[0].Revision != held-1 {
		t.Errorf("the versions for a snapshot: %+v, %v", list, err)
	}
	if _, err := Run(m, &Request{Span: All(), Revision: held}, ""); !errors.Is(err, ErrCompacted) {
		t.Errorf("a new read: %v", err)
	}
	m.run(t, Request{Verb: Hold, Lease: 1})
	m.run(t, Request{Verb: Sweep})
	if _, err := Run(m, &page, ""); !errors.Is(err, ErrCompacted) || m.state(t).Versions != 1 {
		t.Errorf("after the hold: %v, %+v", err, m.state(t))
	}
}

func TestDeletionInAFullMemoryFreesItWithoutAFurtherWrite(t *testing.T) {
	const keys = 5 * sweepVersions
	m := newMemory()
	for i := range keys {
		m.run(t, put(fmt.Sprint("key", i), ""))
	}
	m.crowded = true
	full, most := len(m.values), 0
	sweep := func() {
		for m.state(t).NeedsSweep() {
			m.run(t, Request{Verb: Sweep})
			most = max(most, len(m.values))
		}
	}
	deleted := m.run(t, Request{Verb: Delete, Span: All()}).Revision
	m.run(t, Request{Verb: Compact, Revision: deleted})
	sweep()
	if most > full+2*sweepVersions {
		t.Errorf("the deletion of %d records has needed %d", full, most)
	}
	if events, err := ReadEvents(m, Place{Revision: deleted}); err != nil || len(events.List) != keys {
		t.Errorf("a watch from the compacted revision gets %d events, want %d: %v", len(events.List), keys, err)
	}
	for range 2 { // the second time finds nothing to pass
		m.run(t, Request{Verb: Sweep, Revision: m.state(t).Revision})
		sweep()
	}
	if state := m.state(t); len(m.values) != 1 || state.Versions != 0 || state.Revision != deleted+1 {
		t.Errorf("%d records are left, want the state: %+v", len(m.values), state)
	}
	if events, _ := ReadEvents(m, Place{Revision: deleted + 1}); events.Compacted != 0 {
		t.Errorf("a watch that has seen the deletion is ended: %+v", events)
	}
}

// TestSweepBesideABurialLeavesOnlyLiveKeys writes, compacts and sweeps in any order during a
// deletion.
func TestSweepBesideABurialLeavesOnlyLiveKeys(t *testing.T) {
	const keys = 3 * sweepVersions
	for seed := range uint64(4) {
		random, m, live := rand.New(rand.NewPCG(seed, 1)), newMemory(), map[string]bool{}
		anyKey := func() string { return fmt.Sprint("key", random.IntN(keys)) }
		for range 2 * keys {
			m.run(t, put(anyKey(), "old"))
		}
		m.crowded = true
		m.run(t, Request{Verb: Delete, Span: All()})
		for m.state(t).Deleting() != 0 {
			switch key, state := anyKey(), m.state(t); random.IntN(4) {
			case 0:
				m.run(t, put(key, "new"))
				live[key] = true
			case 1:
				m.run(t, Request{Verb: Delete, Span: Span{Key: []byte(key)}})
				delete(live, key)
			case 2:
				if state.Revision > state.Compacted {
					m.run(t, Request{Verb: Compact, Revision: state.Revision})
				}
			default:
				m.run(t, Request{Verb: Sweep})
			}
			if got := m.run(t, Request{Span: All(), Query: Query{CountOnly: true}}).Count; got != int64(len(live)) {
				t.Fatalf("seed %d: %d keys, want %d", seed, got, len(live))
			}
		}
		m.compact(t, m.run(t, put("last", "")).Revision)
		if state := m.state(t); len(m.values) != 2*len(live)+3 || state.Versions != state.Keys {
			t.Errorf("seed %d: %d records for %d keys: %+v", seed, len(m.values), len(live)+1, state)
		}
	}
}

func TestStalledSnapshotLetsNoDeletionOutgrowAFullMemory(t *testing.T) {
	m := newMemory()
	for i := range 4 * sweepVersions {
		m.run(t, put(fmt.Sprint("key", i), ""))
	}
	m.crowded = true
	m.run(t, Request{Verb: Hold, Lease: 1, Revision: m.state(t).Revision})
	deleted := m.run(t, Request{Verb: Delete, Span: All()}).Revision
	before := len(m.values)
	if m.compact(t, deleted); len(m.values) != before {
		t.Errorf("beside the hold, %d records have become %d", before, len(m.values))
	}
	m.run(t, Request{Verb: Hold, Lease: 1})
	for m.state(t).NeedsSweep() {
		m.run(t, Request{Verb: Sweep})
	}
	if events, _ := ReadEvents(m, Place{Revision: deleted}); len(events.List) != 4*sweepVersions {
		t.Errorf("%d events after the hold", len(events.List))
	}
}
