package keyspace

import "bytes"

// fieldTimers is followed by one byte with the database, and the client's key.
const fieldTimers = Prefix + "H"

// FieldTimerOverhead is how much longer the key of a field timer is than the client's key.
const FieldTimerOverhead = len(fieldTimers) + 1

// FieldTimer returns the key of the empty record that each hash with expiring fields has. The
// record expires no later than the next field. It needs feature level 3.
func FieldTimer(db int, key []byte) []byte {
	timer := make([]byte, 0, FieldTimerOverhead+len(key))
	return append(append(append(timer, fieldTimers...), byte(db)), key...)
}

// HashOfTimer is the inverse of FieldTimer. It returns false for any other key.
func HashOfTimer(timer []byte) (db int, key []byte, ok bool) {
	rest, ok := bytes.CutPrefix(timer, []byte(fieldTimers))
	if !ok || len(rest) == 0 || rest[0] >= Databases {
		return 0, nil, false
	}
	return int(rest[0]), rest[1:], true
}

// IsFieldTimer reports whether a key is one that FieldTimer returns.
func IsFieldTimer(key []byte) bool {
	_, _, ok := HashOfTimer(key)
	return ok
}

// FieldTimerOf returns the timer that a record may have, and that must be deleted with it. It
// returns nil if the record is no hash.
func FieldTimerOf(stored []byte, kind Kind) []byte {
	if kind.Type() != Hash {
		return nil
	}
	db, key, _ := SplitDatabase(stored)
	return FieldTimer(db, key)
}
