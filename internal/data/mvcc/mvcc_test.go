package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// memory is Records in a map. Each request is an entry of its own.
type memory struct {
	crowded bool
	values  map[string][]byte
	indexes map[string]uint64
	index   uint64
	gets    int
	onWalk  func() // runs once, after the next walk
}

func newMemory() *memory { return &memory{values: map[string][]byte{}, indexes: map[string]uint64{}} }

func (m *memory) Get(key []byte) ([]byte, uint64, bool, error) {
	m.gets++
	value, found := m.values[string(key)]
	return value, m.indexes[string(key)], found, nil
}

func (m *memory) Index(key []byte) (uint64, bool) {
	_, found := m.values[string(key)]
	return m.indexes[string(key)], found
}

func (m *memory) Put(key, value []byte) error {
	m.values[string(key)], m.indexes[string(key)] = value, m.index
	return nil
}

func (m *memory) Delete(key []byte) error {
	delete(m.values, string(key))
	return nil
}

func (m *memory) Walk(prefix, from []byte, visit func([]byte, uint64, int) (bool, bool)) (values [][]byte, _ error) {
	for _, key := range slices.Sorted(maps.Keys(m.values)) {
		if !strings.HasPrefix(key, string(prefix)) || key < string(from) {
			continue
		}
		take, stop := visit([]byte(key), m.indexes[key], len(m.values[key]))
		if take {
			values = append(values, m.values[key])
		}
		if stop {
			break
		}
	}
	if then := m.onWalk; then != nil {
		m.onWalk = nil
		then()
	}
	return values, nil
}

func (m *memory) StartTimer(_ []byte, millis int64) int64 { return millis }
func (m *memory) StopTimer([]byte) error                  { return nil }
func (m *memory) Renew([]byte, int64)                     {}
func (m *memory) RenewedUntil([]byte) int64               { return 0 }
func (m *memory) Now() int64                              { return 0 }
func (m *memory) Crowded() bool                           { return m.crowded }
func (m *memory) Applied() uint64                         { return m.index }

func (m *memory) run(t *testing.T, r Request) Result {
	t.Helper()
	m.index++
	result, err := Run(m, &r, "user")
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func (m *memory) compact(t *testing.T, revision int64) {
	t.Helper()
	m.run(t, Request{Verb: Compact, Revision: revision})
	for more := true; more; {
		more = m.run(t, Request{Verb: Sweep}).More
	}
}

func put(key, value string) Request {
	return Request{Verb: Put, Span: Span{Key: []byte(key)}, Value: []byte(value)}
}

func TestOldVersionOfABusyKeyIsFoundQuickly(t *testing.T) {
	m := newMemory()
	for revision := 2; revision <= 10_000; revision++ {
		m.run(t, put("key", fmt.Sprint(revision)))
	}
	for revision := int64(2); revision <= 10_000; revision += 37 {
		m.gets = 0
		got := m.run(t, Request{Span: Span{Key: []byte("key")}, Revision: revision})
		if string(got.KVs[0].Value) != fmt.Sprint(revision) || m.gets > 140 {
			t.Fatalf("revision %d: %q, after %d reads", revision, got.KVs[0].Value, m.gets)
		}
	}
}

func TestCompactionAtADeletionFreesItsValuesAndKeepsItsEvents(t *testing.T) {
	m := newMemory()
	for i := range 600 {
		m.run(t, put(fmt.Sprint(i), "value"))
	}
	deleted := m.run(t, Request{Verb: Delete, Span: All()}).Revision
	if m.compact(t, deleted); slices.ContainsFunc(slices.Collect(maps.Values(m.values)), func(v []byte) bool { return bytes.Contains(v, []byte("value")) }) {
		t.Error("a value is left")
	}
	if events, err := ReadEvents(m, Place{Revision: deleted}); err != nil || len(events.List) != 600 {
		t.Errorf("%d events at the compaction revision, want 600: %v", len(events.List), err)
	}
	if events, _ := ReadEvents(m, Place{Revision: deleted - 1}); events.Compacted != deleted {
		t.Errorf("events that were swept: %+v", events)
	}
	m.compact(t, m.run(t, put("last", "")).Revision)
	if state := m.run(t, Request{Verb: Status}).State; len(m.values) != 3 || state.Keys != 1 || state.Versions != 1 {
		t.Errorf("%d records are left, want the state and one key: %+v", len(m.values), state)
	}
}

func TestReadBesideTheSweepMissesNoKey(t *testing.T) {
	for _, revision := range []int64{0, 2} {
		m := newMemory()
		m.run(t, put("key", "old"))
		m.onWalk = func() { m.compact(t, m.run(t, put("key", "new")).Revision) }
		got, err := Run(m, &Request{Span: All(), Revision: revision}, "")
		if revision == 0 && (err != nil || string(got.KVs[0].Value) != "new") || revision != 0 && !errors.Is(err, ErrCompacted) {
			t.Errorf("at revision %d: %+v, %v", revision, got, err)
		}
	}
}

// FuzzPrefix checks what ACLs rely on: every key of a span has the span's prefix.
func TestLeaseThatEndsDuringItsReadIsNotShownWithHalfOfItsKeys(t *testing.T) {
	m := newMemory()
	m.run(t, Request{Verb: Grant, Lease: 7, TTL: 10})
	for i := range walkKeys + 1 {
		r := put(fmt.Sprint(i), "")
		r.Lease = 7
		m.run(t, r)
	}
	var ended Result
	m.onWalk = func() { ended = m.run(t, Request{Verb: Revoke, Lease: 7}) }
	got := m.run(t, Request{Verb: TimeToLive, Lease: 7, WithKeys: true})
	if got.TTL != -1 || len(got.KVs) > 0 || got.Revision != ended.Revision {
		t.Errorf("%d s and %d keys at revision %d; the lease has ended at %d", got.TTL, len(got.KVs), got.Revision, ended.Revision)
	}
}

func FuzzPrefix(f *testing.F) {
	words := []string{"", "\x00", "a", "a/", "a0", "a00", "a/x", "a\xff", "a\xff\xff", "b", "b\x00", "\xff", "\xff\x01"}
	for _, from := range words {
		for _, end := range words {
			f.Add([]byte(from), []byte(end), []byte("a/\xff"))
		}
	}
	f.Fuzz(func(t *testing.T, from, end, key []byte) {
		for _, word := range append(words[:len(words):len(words)], string(key)) {
			if s := (Span{from, end}); len(end) > 0 && s.Has([]byte(word)) && !strings.HasPrefix(word, string(s.Prefix())) {
				t.Errorf("%q has %q, which lacks the prefix %q", s, word, s.Prefix())
			}
		}
		if got := WithPrefix(from).Prefix(); !bytes.Equal(got, from) {
			t.Errorf("the span of the prefix %q has the prefix %q", from, got)
		}
	})
}

// FuzzRequest runs any bytes, because the Redis port takes them from clients.
func FuzzRequest(f *testing.F) {
	for verb := Range; int(verb) < len(verbs); verb++ {
		r := Request{Verb: verb, Span: All(), Lease: 1, Revision: 1, Import: 1, Then: []Request{put("a", "b")}, If: []Compare{{Span: All(), Field: ByMod}}}
		f.Add(r.Encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRequest(b)
		if err != nil {
			return
		}
		m := newMemory()
		m.run(t, Request{Verb: Grant, Lease: 1})
		m.run(t, put("a", "1"))
		before := maps.Clone(m.values)
		result, _ := Run(m, r, "user")
		if !r.Writes() && !maps.EqualFunc(before, m.values, bytes.Equal) {
			t.Errorf("%+v has written", r)
		}
		if _, err := DecodeResult(result.Encode()); err != nil {
			t.Errorf("%+v: %v", result, err)
		}
	})
}

func TestFirstWriteAfterARestoreGivesNoRevisionAgain(t *testing.T) {
	m, put := newMemory(), Request{Verb: Put, Span: Span{Key: []byte("key")}}
	m.index = keyspace.SkippedIndexes
	first := m.run(t, put).Revision
	if state := m.run(t, Request{Verb: Status}).State; first < 1<<32 || state.Compacted != first-1 {
		t.Errorf("the first write has revision %d, and the state is %+v", first, state)
	}
	if second := m.run(t, put).Revision; second != first+1 {
		t.Errorf("revision %d follows %d", second, first)
	}
}

func TestQuietRevisionsJoinOnlyWithoutAnEventBetweenThem(t *testing.T) {
	event := []KeyValue{{Key: []byte("k"), Mod: 21}}
	got := Quiets{{From: 5, Through: 9}}.With(Quiet{From: 10, Through: 20}, Quiet{From: 21, Through: 25, First: event}, Quiet{From: 22, Through: 30}, Quiet{From: 32, Through: 40})
	if want := (Quiets{{From: 5, Through: 20}, {From: 21, Through: 30, First: event}, {From: 32, Through: 40}}); string(got.encode()) != string(want.encode()) {
		t.Errorf("got %v, want %v", got, want)
	}
}
