package keyspace

import "bytes"

// A flush deletes any number of records by writing one: a marker. From then on, the records of its
// scope that have a lower version than the marker are stale. They count as absent, and the leader
// removes them by and by, and then the marker. Markers need feature level 2.

// Scope says which records a flush deletes: those of the database with this number, or LeaseScope.
type Scope int

const (
	// LeaseScope has the records of the leases of LEASE GRANT, and the attributes of keys.
	LeaseScope Scope = Databases
	// Scopes is the number of scopes.
	Scopes = LeaseScope + 1
)

// markers is followed by one byte with the scope. It ends in arbitrary digits, as Level does.
const markers = Prefix + "F.4be1a7c09d53"

// Marker returns the key of the empty record that flushes the scope.
func (s Scope) Marker() []byte { return append([]byte(markers), byte(s)) }

// signs is followed by one byte with the scope.
const signs = Prefix + "F-4be1a7c09d53"

// Sign returns a key that never exists. An entry that flushes the scope key by key, without a
// marker, deletes that key too. So readers of the log can tell the flush from other deletes.
func (s Scope) Sign() []byte { return append([]byte(signs), byte(s)) }

// ScopeOfSign is the inverse of Sign. It returns false for any other key.
func ScopeOfSign(key []byte) (s Scope, ok bool) { return scopeAfter(signs, key) }

// ScopeOfMarker is the inverse of Marker. It returns false for any other key.
func ScopeOfMarker(key []byte) (s Scope, ok bool) { return scopeAfter(markers, key) }

func scopeAfter(prefix string, key []byte) (s Scope, ok bool) {
	if len(key) != len(prefix)+1 || string(key[:len(prefix)]) != prefix {
		return 0, false
	}
	s = Scope(key[len(prefix)])
	return s, s < Scopes
}

// leaseIDBytes is the length of the ids of LEASE GRANT. Other front ends have timers with other ids.
const leaseIDBytes = 16

// ScopeOf returns the scope of a stored key, or false if no flush deletes it.
func ScopeOf(stored []byte) (s Scope, ok bool) {
	if db, _, ok := SplitDatabase(stored); ok {
		return Scope(db), true
	}
	if id, timer := LeaseOfTimer(stored); timer {
		return LeaseScope, len(id) == leaseIDBytes
	}
	for _, prefix := range leasePrefixes {
		if bytes.HasPrefix(stored, prefix) {
			return LeaseScope, true
		}
	}
	return 0, false
}

var leasePrefixes = [...][]byte{Leases, LeaseCount, deadlines, members, attributes, lockDelays}

// Span is the keys from From up to, but not including, To. If To is nil, the span has no end.
type Span struct{ From, To []byte }

// Spans returns where the keys of the scope are. It leaves out timers, which lie between others.
func (s Scope) Spans() (spans []Span) {
	switch s {
	case 0:
		hidden := spanOf([]byte(Prefix))
		return []Span{{To: hidden.From}, {From: hidden.To}}
	case LeaseScope:
		for _, prefix := range leasePrefixes {
			spans = append(spans, spanOf(prefix))
		}
		return spans
	}
	return []Span{spanOf(InDatabase(int(s), nil))}
}

// spanOf returns the keys with a prefix, whose last byte must not be 0xff.
func spanOf(prefix []byte) Span {
	to := bytes.Clone(prefix)
	to[len(to)-1]++
	return Span{prefix, to}
}

// Has reports whether a key is in the span.
func (s Span) Has(key []byte) bool {
	return bytes.Compare(key, s.From) >= 0 && (s.To == nil || bytes.Compare(key, s.To) < 0)
}

// Flushes has the version of the last marker of each scope, or 0.
type Flushes [Scopes]uint64

// Stale reports whether a flush has deleted the record with this key and version. f may be nil.
func (f *Flushes) Stale(stored []byte, version uint64) bool {
	if f == nil {
		return false
	}
	s, ok := ScopeOf(stored)
	return ok && version < f[s]
}
