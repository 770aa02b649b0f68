package keydir

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func seeded(t *testing.T) *rand.Rand {
	t.Helper()
	seed := seedtest.New(t)
	return rand.New(rand.NewPCG(seed, 0))
}

func position(rng *rand.Rand) Position {
	return Position{Segment: rng.Uint32(), Offset: rng.Uint32(), Size: rng.Uint32()}
}

// keysWhere returns n random keys for which wanted(hash) is true.
func keysWhere(d *Keydir, rng *rand.Rand, n int, wanted func(h uint64) bool) []string {
	var keys []string
	for len(keys) < n {
		key := binary.LittleEndian.AppendUint64(nil, rng.Uint64())
		key = append(key, make([]byte, rng.IntN(20))...)
		if wanted(d.hash(key)) {
			keys = append(keys, string(key))
		}
	}
	return keys
}

// verify checks the invariants of every shard.
func verify(t *testing.T, d *Keydir) {
	t.Helper()
	for i := range d.shards {
		s := &d.shards[i]
		var tombstones, bytes, occupied int
		for at := range s.slots {
			slot := &s.slots[at]
			if slot.addr == 0 {
				continue
			}
			occupied++
			r := s.holding.record(slot)
			bytes += r.bytes()
			if r.tombstone() {
				tombstones++
			}
			if found, ok := s.find(d.hash(r.key()), r.key()); !ok || found != at {
				t.Fatalf("shard %d: record %q in slot %d is not reachable", i, r.key(), at)
			}
		}
		if occupied != s.used || occupied-tombstones != s.keys {
			t.Fatalf("shard %d: %d slots, %d tombstones; counted %d used, %d keys", i, occupied, tombstones, s.used, s.keys)
		}
		if len(s.slots) > 0 && occupied == len(s.slots) {
			t.Fatalf("shard %d: no empty slot", i)
		}
		if s.holding == nil {
			continue
		}
		if a := &s.holding.arena; a.bytes-a.garbage != bytes {
			t.Fatalf("shard %d: %d bytes are live, not %d-%d", i, bytes, a.bytes, a.garbage)
		}
	}
}

// compare checks that all ways to read agree with the model.
func compare(t *testing.T, d *Keydir, model map[string]Item) {
	t.Helper()
	verify(t, d)
	keys, expiring := 0, 0
	for key, want := range model {
		if got, ok := d.Get([]byte(key)); !ok || got != want {
			t.Fatalf("key %x: got %+v (%v), want %+v", key, got, ok, want)
		}
		if !want.Tombstone {
			keys++
			if want.ExpireAt != 0 {
				expiring++
			}
		}
	}
	if d.Len() != keys || d.Counts().Expiring != expiring {
		t.Fatalf("Len %d and Expiring %d, want %d and %d", d.Len(), d.Counts().Expiring, keys, expiring)
	}
	view := d.View()
	defer view.Close()
	if got := contents(t, view, ""); !maps.Equal(got, model) {
		t.Fatalf("View: %d keys differ from the %d of the model", len(got), len(model))
	}
	scanned := make(map[string]Item)
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		cursor = d.Scan(cursor, 10, func(key []byte, it Item) {
			if _, twice := scanned[string(key)]; twice {
				t.Fatalf("key %x scanned twice", key)
			}
			scanned[string(key)] = it
		})
	}
	if !maps.Equal(scanned, model) {
		t.Fatalf("Scan: %d keys differ from the %d of the model", len(scanned), len(model))
	}
}

// modelStep does one random operation on the keydir and on the model, and compares the results.
func modelStep(t *testing.T, rng *rand.Rand, d *Keydir, model map[string]Item, key string, deletes int) {
	t.Helper()
	want, existed := model[key]
	it := Item{Position: position(rng), Version: rng.Uint64N(maxVersion + 1)}
	if rng.IntN(3) == 0 {
		it.ExpireAt = rng.Int64() - rng.Int64() // may be before 1970
	}
	from := want.Position
	if rng.IntN(2) == 0 {
		from.Offset++
	}
	hit := existed && from == want.Position
	k := []byte(key)
	if rng.IntN(100) < deletes {
		if old, ok := d.Delete(k); ok != existed || old != want {
			t.Fatalf("Delete %x: %+v (%v), want %+v (%v)", key, old, ok, want, existed)
		}
		delete(model, key)
		return
	}
	switch rng.IntN(4) {
	case 0:
		if got := d.Holds(k, from.Segment, from.Offset); got != hit {
			t.Fatalf("Holds %x: %v, want %v", key, got, hit)
		}
		if got := d.Move(d.Hash(k), from.Segment, from.Offset, it.Position); got != hit {
			t.Fatalf("Move %x: %v, want %v", key, got, hit)
		}
		if hit {
			want.Position = it.Position
			model[key] = want
		}
	case 1:
		if rng.IntN(3) == 0 {
			it.Version = want.Version
		}
		it.Tombstone = rng.IntN(10) == 0
		newer := !existed || it.Version >= want.Version
		old, ok, stored := d.PutIfNewer(k, it)
		if old != want || ok != existed || stored != newer {
			t.Fatalf("PutIfNewer %x: %+v (%v, %v), want %+v (%v, %v)", key, old, ok, stored, want, existed, newer)
		}
		if newer {
			model[key] = it
		}
	default:
		if old, ok := d.Put(k, it); ok != existed || old != want {
			t.Fatalf("Put %x: %+v (%v), want %+v (%v)", key, old, ok, want, existed)
		}
		model[key] = it
	}
}

func TestBehavesLikeAMap(t *testing.T) {
	rng := seeded(t)
	shapes := map[string]func(h uint64) bool{
		"all shards":    func(uint64) bool { return true },
		"three shards":  func(h uint64) bool { s := h >> 54; return s == 0 || s == 517 || s == 1023 },
		"one cluster":   func(h uint64) bool { return h>>51 == 1234 },
		"end of a ring": func(h uint64) bool { return h>>51 == 1<<13-1 }, // probing goes on at slot 0
	}
	for name, wanted := range shapes {
		t.Run(name, func(t *testing.T) {
			d := New(rng.Uint64())
			n := 3000
			if name != "all shards" {
				n = 200
			}
			keys := keysWhere(d, rng, n, wanted)
			for range 20 { // keys of any length
				keys = append(keys, string(make([]byte, 1+rng.IntN(maxKeyBytes))))
			}
			model := make(map[string]Item)
			var views []openView
			for round := range 15 {
				views = append(views, openView{d.View(), maps.Clone(model)})
				deletes := []int{5, 95, 40, 60}[round%4]
				for range 1000 {
					modelStep(t, rng, d, model, keys[rng.IntN(len(keys))], deletes)
				}
				compare(t, d, model)
				switch round % 5 {
				case 2:
					i := rng.IntN(len(views))
					views[i].check(t)
					views = slices.Delete(views, i, i+1)
				case 3:
					d.DropTombstones()
					maps.DeleteFunc(model, func(_ string, it Item) bool { return it.Tombstone })
					compare(t, d, model)
				case 4:
					d.Clear()
					clear(model)
					compare(t, d, model)
				}
			}
			for key := range model {
				d.Delete([]byte(key))
			}
			for _, v := range views {
				v.check(t)
			}
			if d.Bytes() != 0 {
				t.Fatalf("%d bytes held without a key", d.Bytes())
			}
		})
	}
}

// TestLongKeysInOneShard: the keys fill many chunks of the shard's arena, and the longest need
// larger chunks. A view keeps the contents that it began with.
func TestLongKeysInOneShard(t *testing.T) {
	d := New(7)
	defer d.Close()
	rng := seeded(t)
	var keys [][]byte
	for len(keys) < 60 {
		key := make([]byte, []int{8 + rng.IntN(30), 1000 + rng.IntN(60_000), maxKeyBytes - len(keys)/3}[len(keys)%3])
		for binary.LittleEndian.PutUint64(key, rng.Uint64()); d.hash(key)>>(64-shardBits) != 0; {
			binary.LittleEndian.PutUint64(key, rng.Uint64())
		}
		keys = append(keys, key)
	}
	model := make(map[string]Item)
	for round := range 20 {
		view := openView{d.View(), maps.Clone(model)}
		for range 100 {
			key := keys[rng.IntN(len(keys))]
			if rng.IntN(5) < 2 {
				d.Delete(key)
				delete(model, string(key))
				continue
			}
			it := Item{Position: Position{Segment: uint32(round), Offset: rng.Uint32(), Size: 7}, Version: rng.Uint64N(100), ExpireAt: rng.Int64N(2)}
			d.Put(key, it)
			model[string(key)] = it
		}
		compare(t, d, model)
		view.check(t)
	}
}

func TestOutOfRangeIsABugOfTheCaller(t *testing.T) {
	d := New(0)
	for what, put := range map[string]func(){
		"key":     func() { d.Put(make([]byte, maxKeyBytes+1), Item{}) },
		"version": func() { d.Put([]byte("k"), Item{Version: maxVersion + 1}) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s out of range: no panic", what)
				}
			}()
			put()
		}()
	}
	d.Put([]byte("k"), Item{Version: maxVersion}) // hangs if a panic left a lock held
}

func TestEverythingIsSafeAfterClose(t *testing.T) {
	d := New(0)
	for i := range 1000 {
		d.Put(fmt.Appendf(nil, "key %d", i), Item{Version: 1})
	}
	view := d.View()
	d.Close()
	d.Close()
	if _, ok := d.Get([]byte("key 1")); ok || d.Len() != 0 {
		t.Fatal("keys after Close")
	}
	if _, ok := d.Put([]byte("key 1"), Item{}); ok {
		t.Fatal("Put after Close replaced something")
	}
	if _, _, stored := d.PutIfNewer([]byte("key 1"), Item{}); stored || d.Len() != 0 {
		t.Fatal("stored after Close")
	}
	if _, ok := d.Delete([]byte("key 1")); ok || d.Move(d.Hash([]byte("key 1")), 0, 0, Position{}) {
		t.Fatal("changed after Close")
	}
	d.DropTombstones()
	d.Clear()
	d.View().Close()
	if next := d.Scan(0, 10, func([]byte, Item) { t.Fatal("scanned a key after Close") }); next != 0 {
		t.Fatal("cursor after Close")
	}
	n := 0
	view.Range(nil, func([]byte, Item) { n++ })
	if n != 1000 {
		t.Fatalf("a view opened before Close has %d keys", n)
	}
	view.Close()
	if d.Bytes() != 0 {
		t.Fatalf("%d bytes held after Close", d.Bytes())
	}
}

func TestConcurrentUse(t *testing.T) {
	d := New(3)
	const writers, keys = 4, 3000
	var stop atomic.Bool
	var writing, reading sync.WaitGroup
	for w := range writers {
		writing.Go(func() { // each writer has keys of its own, and so knows what it must find
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			model := make(map[string]Item)
			for range 15_000 {
				key := fmt.Sprint(w, "/", rng.IntN(keys))
				want, existed := model[key]
				if got, ok := d.Get([]byte(key)); ok != existed || got != want {
					t.Errorf("key %s: %+v (%v), want %+v (%v)", key, got, ok, want, existed)
					return
				}
				if rng.IntN(3) == 0 {
					d.Delete([]byte(key))
					delete(model, key)
					continue
				}
				it := Item{Position: position(rng), Version: rng.Uint64N(1000), ExpireAt: rng.Int64N(2)}
				d.Put([]byte(key), it)
				model[key] = it
			}
			for key := range model {
				d.Delete([]byte(key))
			}
		})
	}
	check := func(key []byte, it Item) {
		if len(key) < 3 || key[1] != '/' || it.Version >= 1000 {
			t.Errorf("impossible item %q: %+v", key, it)
		}
	}
	reading.Go(func() {
		for !stop.Load() {
			v := d.View()
			v.Range([]byte("2/"), check)
			v.Close()
		}
	})
	reading.Go(func() {
		for cursor := uint64(0); !stop.Load(); {
			cursor = d.Scan(cursor, 50, check)
			_, _ = d.Len(), d.Bytes()
			d.DropTombstones()
		}
	})
	writing.Wait()
	stop.Store(true)
	reading.Wait()
	verify(t, d)
	if d.Len() != 0 || d.Bytes() != 0 {
		t.Fatalf("%d keys, %d bytes left", d.Len(), d.Bytes())
	}
}

func TestBatchIsAsManyPuts(t *testing.T) {
	rng := seeded(t)
	one, all := New(7), New(7)
	defer one.Close()
	defer all.Close()
	type told struct {
		it, old         Item
		existed, stored bool
	}
	all.Expect(100_000, 1_000_000) // many more than are added
	defer func() {
		full := all.Bytes()
		all.DropTombstones()
		one.DropTombstones()
		if all.Bytes() > full/2 || all.Bytes() > 2*one.Bytes() {
			t.Errorf("%d bytes, %d when more keys were expected, %d when none were", all.Bytes(), full, one.Bytes())
		}
	}()
	for range 20 {
		want, got := map[told]int{}, map[told]int{} // how often each was told
		b := all.NewBatch()
		put := func() {
			b.PutIfNewer(func(it, old Item, existed, stored bool) { got[told{it, old, existed, stored}]++ })
		}
		for range 1 + rng.IntN(3000) {
			key := fmt.Appendf(nil, "key %d", rng.IntN(2000))
			it := Item{Position: position(rng), Version: rng.Uint64N(1000), ExpireAt: int64(rng.IntN(2)), Tombstone: rng.IntN(5) == 0}
			old, existed, stored := one.PutIfNewer(key, it)
			want[told{it, old, existed, stored}]++
			if !b.Add(key, it) {
				put()
			}
		}
		put()
		if !maps.Equal(want, got) {
			t.Fatal("a batch tells of other changes than as many puts")
		}
		model := make(map[string]Item)
		one.View().Range(nil, func(key []byte, it Item) { model[string(key)] = it })
		compare(t, all, model)
	}
}

// openView is a view and the contents that it must show.
type openView struct {
	*View
	want map[string]Item
}

// check compares the view with what it must show, and closes it.
func (v openView) check(t *testing.T) {
	t.Helper()
	if got := contents(t, v.View, ""); !maps.Equal(got, v.want) {
		t.Fatalf("a view has %d keys, began with %d, or with others", len(got), len(v.want))
	}
	v.Close()
}
