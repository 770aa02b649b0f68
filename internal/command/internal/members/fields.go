package members

// A hash whose fields expire has two more items for each field with a time. They follow all fields:
//
//	ff×6 n hash(6) name          → time(6)
//	ff×6 t time(6) hash(6) name  → nothing
//
// The head's Extra then has four uvarints: Fields.timed, dead, horizon and due.
//
// A field is dead when its time has come. Its items may stay until Purge, so a million fields
// expire by one write of the head. A hash that never had a time has no Extra, and pays nothing.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/raftcask/raftcask/internal/data/tree"
)

const (
	afterFields = "\xff\xff\xff\xff\xff\xff"
	timeByName  = afterFields + "n"
	nameByTime  = afterFields + "t"
	timeBytes   = hashBytes

	// MaxTime is the latest time that a field can have.
	MaxTime = 1<<(8*timeBytes) - 1
)

// ErrLastHash is the failure for a field whose key would stand among the times. One name in 2⁴⁸
// has such a key.
var ErrLastHash = errors.New("the hash of one field's name is reserved, so no field beside it can expire")

// Fields is a hash at one time. It shows no dead field. After changes, the caller must call Close,
// and then save the tree. Times are in milliseconds; 0 means never.
type Fields struct {
	tree  *tree.Tree
	store tree.Store

	timed   int   // fields with a time, including dead ones
	dead    int   // fields whose time is at most horizon
	horizon int64 // never goes back, whatever the clock does
	due     int64 // the earliest time of a live field
	stale   bool  // due may be too early

	stored    int64 // the horizon of the head
	died      int   // fields that are dead, and were not by that horizon
	deadRanks []int // sorted; nil until At needs them
}

// OpenFields returns the fields of a tree at a time. Errors go to the Fail of the tree's store.
func OpenFields(t *tree.Tree, now int64, store tree.Store) Fields {
	f := Fields{tree: t, store: store, horizon: now}
	if len(t.Extra) == 0 {
		return f
	}
	var numbers [4]uint64
	for i, rest := 0, t.Extra; i < len(numbers); i++ {
		n, width := binary.Uvarint(rest)
		if width <= 0 {
			store.Fail(tree.ErrDamaged)
		}
		numbers[i], rest = n, rest[width:]
	}
	if numbers[0] > uint64(t.Len()/3) || numbers[1] > numbers[0] {
		store.Fail(tree.ErrDamaged)
	}
	f.timed, f.dead, f.stored, f.due = int(numbers[0]), int(numbers[1]), int64(numbers[2]), int64(numbers[3])
	if f.horizon = max(f.stored, now); f.due != 0 && f.due <= now {
		end, _ := t.Rank(timeKey(now+1, nil))
		f.died = end - f.firstTime() - f.dead
		f.dead += f.died
		f.findDue()
	}
	return f
}

// timeKey returns the key of a field in the order of times, given its ordinary key.
func timeKey(at int64, key []byte) []byte {
	b := make([]byte, 0, len(nameByTime)+8+len(key))
	return append(appendHash(append(b, nameByTime...), uint64(at)), key...)
}

func parseTime(b []byte) int64 {
	var wide [8]byte
	copy(wide[8-timeBytes:], b)
	return int64(binary.BigEndian.Uint64(wide[:]))
}

// items counts the fields, including dead ones. They have the first ranks of the tree.
func (f *Fields) items() int { return f.tree.Len() - 2*f.timed }

// firstTime returns the rank of the first item in the order of times.
func (f *Fields) firstTime() int { return f.tree.Len() - f.timed }

func (f *Fields) findDue() {
	if f.due, f.stale = 0, false; f.dead < f.timed {
		f.due = parseTime(f.tree.At(f.firstTime() + f.dead).Key[len(nameByTime):])
	}
}

// Len counts the fields.
func (f *Fields) Len() int { return f.items() - f.dead }

// Now returns the time up to which fields are dead.
func (f *Fields) Now() int64 { return f.horizon }

// Due returns the time of the field that expires next.
func (f *Fields) Due() int64 {
	if f.stale {
		f.findDue()
	}
	return f.due
}

// Dead counts the fields that Purge can remove.
func (f *Fields) Dead() int { return f.dead }

// Died counts the dead fields that the stored head still takes for live. An earlier clock would
// show them, until the hash is saved.
func (f *Fields) Died() int { return f.died }

// HasDied reports whether a field is one of those that Died counts.
func (f *Fields) HasDied(name []byte) bool {
	at := f.Time(name)
	return f.stored < at && at <= f.horizon
}

// Time returns when a field expires, even if it is dead.
func (f *Fields) Time(name []byte) int64 {
	if f.timed == 0 {
		return 0
	}
	at, _ := f.tree.Get(hashed(timeByName, name))
	return parseTime(at)
}

func (f *Fields) isDead(name []byte) bool {
	if f.dead == 0 {
		return false
	}
	at := f.Time(name)
	return at != 0 && at <= f.horizon
}

// amongTimes reports whether the key of a field would stand among the times, where no field is.
func (f *Fields) amongTimes(key []byte) bool {
	return f.timed > 0 && bytes.HasPrefix(key, []byte(afterFields))
}

// find returns the item of a live field.
func (f *Fields) find(name []byte) (item tree.Ref, ok bool) {
	key := hashed("", name)
	if f.amongTimes(key) || f.isDead(name) {
		return tree.Ref{}, false
	}
	return f.tree.Find(key)
}

// Get returns the value of a field.
func (f *Fields) Get(name []byte) (value []byte, ok bool) {
	item, ok := f.find(name)
	if !ok {
		return nil, false
	}
	return item.Value(), true
}

// Has reports whether a field exists.
func (f *Fields) Has(name []byte) bool {
	_, ok := f.find(name)
	return ok
}

// ValueLen returns the length of a field's value, or 0 if the field is missing.
func (f *Fields) ValueLen(name []byte) int {
	item, ok := f.find(name)
	if !ok {
		return 0
	}
	return item.ValueLen()
}

// Put sets the value of a field, and removes its time. It reports whether the field is new.
func (f *Fields) Put(name, value []byte) (added bool) {
	key := hashed("", name)
	if f.amongTimes(key) {
		f.store.Fail(ErrLastHash)
	}
	wasDead := f.dropTime(name)
	existed := f.tree.Put(key, value)
	return !existed || wasDead
}

// Change is Put, but a field that exists keeps its time.
func (f *Fields) Change(name, value []byte) {
	if f.Time(name) > f.horizon {
		f.tree.Put(hashed("", name), value)
		return
	}
	f.Put(name, value)
}

// Remove deletes a field, and reports whether it existed.
func (f *Fields) Remove(name []byte) bool {
	key := hashed("", name)
	if f.amongTimes(key) || f.isDead(name) {
		return false
	}
	f.dropTime(name)
	return f.tree.Remove(key)
}

func (f *Fields) dropTime(name []byte) (wasDead bool) {
	if f.timed == 0 {
		return false
	}
	named := hashed(timeByName, name)
	old, had := f.tree.Take(named)
	return had && f.unlist(parseTime(old), named[len(timeByName):])
}

// unlist takes a field out of the order of times.
func (f *Fields) unlist(at int64, key []byte) (wasDead bool) {
	f.tree.Remove(timeKey(at, key))
	f.timed--
	f.stale = f.stale || at == f.due
	if wasDead = at <= f.horizon; wasDead {
		f.dead--
	}
	return wasDead
}

// SetTime sets the time of a field that exists. The time must be 0, or after Now.
func (f *Fields) SetTime(name []byte, at int64) {
	if at == 0 {
		f.dropTime(name)
		return
	}
	if f.timed == 0 {
		if rank, _ := f.tree.Rank([]byte(afterFields)); rank < f.tree.Len() {
			f.store.Fail(ErrLastHash)
		}
	}
	named := hashed(timeByName, name)
	key := named[len(timeByName):]
	ordered := timeKey(at, key)
	if old, had := f.tree.Swap(named, ordered[len(nameByTime):][:timeBytes:timeBytes]); had {
		f.unlist(parseTime(old), key)
	}
	f.tree.Put(ordered, nil)
	if f.timed++; f.due == 0 || at < f.due {
		f.due = at
	}
}

// purgeBytes ends a Purge early, because it must read the values that it removes.
const purgeBytes = 1 << 20

// Purge removes up to limit dead fields. It returns how much of the limit it has used.
func (f *Fields) Purge(limit int) (used int) {
	if f.Len() == 0 { // Close removes all at once
		return 0
	}
	f.gatherDead(min(limit, f.dead))
	n, size := 0, 0
	for ; n < min(limit, f.dead) && size < purgeBytes; n++ {
		key := f.tree.At(f.firstTime() + n).Key[len(nameByTime)+timeBytes:]
		value, _ := f.tree.Take(key)
		f.tree.Remove(append([]byte(timeByName), key...))
		size += len(key) + len(value)
	}
	f.tree.Delete(f.firstTime(), f.firstTime()+n)
	f.timed, f.dead = f.timed-n, f.dead-n
	return max(n, min(size/(purgeBytes/limit+1), limit))
}

// Close prepares the tree for Save. It empties a tree without live fields.
func (f *Fields) Close() {
	if f.timed == 0 && len(f.tree.Extra) == 0 {
		return
	}
	if f.Len() == 0 {
		f.tree.Delete(0, f.tree.Len())
		f.timed, f.dead, f.stale = 0, 0, true
	}
	extra := make([]byte, 0, 24)
	for _, n := range [...]int64{int64(f.timed), int64(f.dead), f.horizon, f.Due()} {
		extra = binary.AppendUvarint(extra, uint64(n))
	}
	f.tree.Extra = extra
}

// At returns the field with a rank from 0 to Len()-1. The hash must not have been changed.
func (f *Fields) At(rank int) (name, value []byte) {
	item := f.tree.At(f.itemRank(rank))
	return item.Key[hashBytes:], item.Value
}

// NameAt is At without the value.
func (f *Fields) NameAt(rank int) []byte { return f.tree.RefAt(f.itemRank(rank)).Key()[hashBytes:] }

// itemRank turns a rank among the live fields into one among all.
func (f *Fields) itemRank(rank int) int {
	if f.dead > 0 && f.deadRanks == nil {
		for _, item := range f.tree.Ascend(f.firstTime(), f.firstTime()+f.dead) {
			at, _ := f.tree.Rank(item.Key[len(nameByTime)+timeBytes:])
			f.deadRanks = append(f.deadRanks, at)
		}
		slices.Sort(f.deadRanks)
		for i := range f.deadRanks {
			f.deadRanks[i] -= i // the number of live fields before it
		}
	}
	before, _ := slices.BinarySearch(f.deadRanks, rank+1)
	return rank + before
}

// All yields the fields with their values.
func (f *Fields) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for _, item := range f.tree.Ascend(0, f.items()) {
			if name := item.Key[hashBytes:]; !f.isDead(name) && !yield(name, item.Value) {
				return
			}
		}
	}
}

// Names is All without the values.
func (f *Fields) Names() iter.Seq[[]byte] {
	return func(yield func(name []byte) bool) {
		for _, item := range f.tree.Refs(0, f.items(), false) {
			if name := item.Key()[hashBytes:]; !f.isDead(name) && !yield(name) {
				return
			}
		}
	}
}

// Scan is like Hash.Scan, but visit takes the value from the item if it needs it. Scan also visits
// dead fields, so that a call ends among many of them.
func (f *Fields) Scan(cursor uint64, visit func(name []byte, item tree.Ref, dead bool) (more bool)) (next uint64) {
	return scan(f.tree, "", f.items(), cursor, func(name []byte, item tree.Ref) bool { return visit(name, item, f.isDead(name)) })
}

// Fill puts fields into an empty hash; see Hash.Fill. It gets them by calling all once. Each time
// must be 0, or after Now.
func (f *Fields) Fill(all func(add func(name, value []byte, at int64))) {
	var fields, times Pile
	var when [8]byte
	last := false
	all(func(name, value []byte, at int64) {
		hash := Cursor(name)
		last = last || hash == Cursors-1
		if fields.Add(hash, name, value); at != 0 {
			times.Add(hash, name, appendHash(when[:0], uint64(at)))
		}
	})
	if last && times.Len() > 0 {
		f.store.Fail(ErrLastHash)
	}
	f.tree.Fill(func(yield func(tree.Item) bool) { // Tree.Fill never stops early
		for key, value := range fields.byName("") {
			yield(tree.Item{Key: key, Value: value})
		}
		var ordered Pile
		for key, at := range times.byName(timeByName) {
			yield(tree.Item{Key: key, Value: at})
			ordered.Add(uint64(parseTime(at)), key[len(timeByName):], nil)
		}
		ordered.Sort()
		for _, r := range ordered.refs {
			key, _ := ordered.pair(r)
			yield(tree.Item{Key: timeKey(int64(r.order), key)})
		}
		f.timed, f.stale = ordered.Len(), true
	})
}
