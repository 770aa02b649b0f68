package engine

import (
	"math"
	"time"
)

// NoTTL is the time to live of a key that never expires. It is longer than any other.
const NoTTL time.Duration = math.MaxInt64

// PutWithTTL is Put for a value that expires after ttl, which must be at least a millisecond.
func (s *Store) PutWithTTL(key, value []byte, ttl time.Duration) error {
	if err := checkTTL(ttl); err != nil {
		return err
	}
	return s.put(key, value, expiryAfter(s.Now(), ttl))
}

// TTL returns the time that a key has left, or NoTTL. It reads nothing from the disk.
func (s *Store) TTL(key []byte) (time.Duration, error) {
	if err := s.awaitEarlierWrite(key); err != nil {
		return 0, err
	}
	return readFunc(s.Read).ttl(key, s.Now())
}

func (read readFunc) ttl(key []byte, now int64) (time.Duration, error) {
	it, err := read.item(key, now)
	switch {
	case err != nil:
		return 0, err
	case it.ExpireAt == 0:
		return NoTTL, nil
	}
	return time.Duration(min(it.ExpireAt-now, NoTTL.Milliseconds())) * time.Millisecond, nil
}

// expiryAfter is the inverse of readFunc.ttl.
func expiryAfter(now int64, ttl time.Duration) (expireAt int64) {
	if ttl == NoTTL {
		return 0
	}
	return now + ttl.Milliseconds()
}
