package propose

import (
	"slices"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// leaseGrace is how long a new leader ends no lease, so that holders can find it and renew theirs.
const leaseGrace = 2 * time.Second

func isTimer(key []byte) bool {
	_, timer := keyspace.LeaseOfTimer(key)
	return timer
}

// spareLeases leaves the timers of leases out of the expired keys, if this leader is new.
func (p *Proposer) spareLeases(expired [][]byte) [][]byte {
	p.mu.Lock()
	fresh := time.Since(p.leadsSince) < leaseGrace
	p.mu.Unlock()
	if fresh {
		return slices.DeleteFunc(expired, isTimer)
	}
	return expired
}

// endLease ends the lease of an expired timer.
func (tx *Tx) endLease(timer []byte) {
	tx.expiring = true
	tx.tidy(func() error { return command.EndLease(tx, timer) })
	tx.expiring = false
}

// dropAttributes follows the deletion of a key.
func (tx *Tx) dropAttributes(key []byte) {
	if keyspace.Reserved(key) {
		return
	}
	name := keyspace.AttributesOf(key)
	if _, _, pending := tx.overlay.find(name); !pending {
		if _, stored := tx.store.Lookup(name); !stored {
			return
		}
	}
	tx.tidy(func() error { return command.DropAttributes(tx, key) })
}

// tidy runs the bookkeeping of a deletion. Its puts replace records that exist, so it is allowed on
// a full disk.
func (tx *Tx) tidy(fn func() error) {
	grows, wrote := tx.grows, tx.wrote
	tx.refuse(fn())
	tx.grows, tx.wrote = grows, wrote
}
