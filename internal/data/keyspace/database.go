package keyspace

// Databases is the number of databases that SELECT offers.
const Databases = 16

// DatabasePrefix begins the stored keys of the databases 1 to 15. One byte with the number follows,
// and then the client's key.
const DatabasePrefix = Prefix + "D"

// DatabaseOverhead is how much longer a key of the databases 1 to 15 is in the store.
const DatabaseOverhead = len(DatabasePrefix) + 1

// InDatabase returns the key under which a client's key is stored. For database 0 that is the key
// itself.
func InDatabase(db int, key []byte) []byte {
	if db == 0 {
		return key
	}
	stored := make([]byte, 0, DatabaseOverhead+len(key))
	return append(append(append(stored, DatabasePrefix...), byte(db)), key...)
}

// SplitDatabase is the inverse of InDatabase. It returns false for any other key with Prefix.
func SplitDatabase(stored []byte) (db int, key []byte, ok bool) {
	if !Reserved(stored) {
		return 0, stored, true
	}
	if len(stored) < DatabaseOverhead || string(stored[:len(DatabasePrefix)]) != DatabasePrefix {
		return 0, nil, false
	}
	if db = int(stored[len(DatabasePrefix)]); db == 0 || db >= Databases {
		return 0, nil, false
	}
	return db, stored[DatabaseOverhead:], true
}

// Counts reports whether a stored key is a client's key, in any database.
func (r Rule) Counts(stored []byte) bool {
	_, _, ok := SplitDatabase(stored)
	return ok || !r.Hides(stored)
}

// KeyCounts counts the records of a store by what they are.
type KeyCounts struct {
	Databases [Databases]struct{ Keys, Expiring int }
	Nodes     int
	Trash     int
	Stale     int // keys that a flush has deleted, and that are not removed yet

	FieldTimers [Databases]int // one for each hash with fields that expire
}
