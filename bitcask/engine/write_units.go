package engine

import (
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// A time in the wrong unit destroys data without an error: the new value replaces the old one, and
// has expired already. This file recognizes such times.

// checkTTL refuses a time to live that is probably a number of seconds.
func checkTTL(ttl time.Duration) error {
	if ttl < time.Millisecond {
		return fmt.Errorf("bitcask: time to live %s is less than a millisecond; a time.Duration counts nanoseconds, so write a minute as time.Minute, not as 60", ttl)
	}
	return nil
}

// checkTimes refuses a batch whose times cannot be meant as ms since 1970.
func (s *Store) checkTimes(b *Batch) error {
	if at := disk.LeaderTime(b.buf); at != 0 && at > s.Now()+time.Minute.Milliseconds() {
		return fmt.Errorf("bitcask: the batch was reset to the time %d, which is in the future, and would make keys expire early: call Reset(0, 0); nothing was applied", at)
	}
	if b.soonest == 0 {
		return nil
	}
	// Seconds since 1970 and short durations are far in the past. A longer time.Duration may be less so.
	if now := s.Now(); b.soonest < now/2 || (b.soonest <= now && b.soonest%int64(time.Second) == 0) {
		return fmt.Errorf("bitcask: expireAt %d is long past, and looks like a duration or like seconds: pass time.Now().Add(ttl).UnixMilli(), or 0 for never; nothing was applied", b.soonest)
	}
	return nil
}
