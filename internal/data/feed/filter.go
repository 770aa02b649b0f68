package feed

import (
	"slices"
	"strings"
	"unsafe"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Filter says which keys a reader wants. It is immutable.
type Filter struct {
	keys      []string  // sorted
	prefixes  []string  // sorted; none begins with another one
	databases Databases // those that have the keys
	hidden    bool      // the prefixes are those of a database other than 0
}

// everyEntry is the filter of those who want each entry, even one that changes nothing.
var everyEntry = &Filter{}

// NewFilter returns a filter for some keys, and for the keys with some prefixes. A hidden key
// matches only if it is named in full.
func NewFilter(keys, prefixes [][]byte) *Filter { return NewFilterIn(0, keys, prefixes) }

// NewFilterIn is NewFilter for keys and prefixes as the clients of a database name them.
func NewFilterIn(database int, keys, prefixes [][]byte) *Filter {
	keys, prefixes = inDatabase(database, keys), inDatabase(database, prefixes)
	f := &Filter{keys: slices.Compact(sorted(keys)), hidden: database != 0}
	for _, key := range keys {
		if db, _, ok := keyspace.SplitDatabase(key); ok {
			f.databases |= 1 << db
		}
	}
	for _, p := range sorted(prefixes) {
		f.databases |= 1 << database
		if n := len(f.prefixes); n == 0 || !strings.HasPrefix(p, f.prefixes[n-1]) {
			f.prefixes = append(f.prefixes, p)
		}
	}
	return f
}

func inDatabase(database int, keys [][]byte) [][]byte {
	if database == 0 {
		return keys
	}
	stored := make([][]byte, len(keys))
	for i, key := range keys {
		stored[i] = keyspace.InDatabase(database, key)
	}
	return stored
}

func sorted(list [][]byte) []string {
	out := make([]string, len(list))
	for i, b := range list {
		out[i] = string(b)
	}
	slices.Sort(out)
	return out
}

// Matches reports whether the reader wants a key.
func (f *Filter) Matches(key []byte) bool {
	k := unsafe.String(unsafe.SliceData(key), len(key))
	if _, found := slices.BinarySearch(f.keys, k); found {
		return true
	}
	i, found := slices.BinarySearch(f.prefixes, k)
	return (found || i > 0 && strings.HasPrefix(k, f.prefixes[i-1])) && keyspace.Reserved(key) == f.hidden
}

// flushedBy reports whether an entry begins by deleting all keys of a database that the reader wants.
func (f *Filter) flushedBy(e *Entry) bool { return e.Flush || e.Flushed&f.databases != 0 }

// hits reports whether an entry has something for the reader.
func (f *Filter) hits(e *Entry) bool {
	if f.flushedBy(e) || f == everyEntry {
		return true
	}
	for i := range e.Changes {
		if f.Matches(e.Changes[i].Key) {
			return true
		}
	}
	return false
}

// Bytes returns about how much memory a waiter with this filter takes.
func (f *Filter) Bytes() int {
	const overhead = 256 // a place in a map of maps
	n := overhead
	for _, list := range [][]string{f.keys, f.prefixes} {
		for _, s := range list {
			n += len(s) + overhead
		}
	}
	return n
}
