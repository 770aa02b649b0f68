package backups

import (
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
)

// storedStep is how much later a moment must be than the recorded one to replace it.
const storedStep = 500 * time.Millisecond

// Stored records that a continuous backup has all writes before a moment. Of several such backups,
// the most current one counts.
func (k *Keeper) Stored(upTo time.Time) {
	k.mu.Lock()
	later := upTo.Sub(k.stored) >= storedStep
	if later {
		k.stored = upTo
	}
	k.mu.Unlock()
	if !later {
		return
	}
	// The record is the time of a real file. A node on a simulated disk has no real directory.
	if _, err := os.Stat(filepath.Join(k.Dir, datadir.IdentityFile)); err == nil {
		_ = lastbackup.RecordStored(k.Dir, upTo) // after a failure, the lag looks higher, and somebody looks
	}
}

// Holds reports whether a connection has begun a whole copy.
func (k *Keeper) Holds(conn Connection) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.backups[conn] != nil
}
