//go:build simulation

package confirm

import "time"

// Left returns how long the lease in a term still lasts. Unlike Leased, it starts no round.
func (r *Rounds) Left(term uint64) time.Duration { return r.lease.left(term) }

// Left returns how long the promise still lasts.
func (v *Voter) Left() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.until - v.clock.Now()
}
