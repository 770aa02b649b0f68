package datadir

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

var backupTime = time.Date(2027, 3, 14, 0, 0, 0, 0, time.UTC)

func TestRestoreAfterARepeatedRecoverHasHigherRevisions(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(backupTime))
		backup, dir := clustertest.Backup(t, true), t.TempDir()
		var reached uint64
		mustRise := func(r *Recovery, err error) {
			t.Helper()
			must(t, err)
			r, err = new(Computer).Inspect(r.Dir)
			must(t, err)
			if r.Applied <= reached {
				t.Errorf("revision %d follows %d", r.Applied, reached)
			}
			reached = r.Applied
		}
		mustRise(new(Computer).Restore(t.Context(), backup, dir, "n1"))
		for _, pause := range []time.Duration{time.Hour, 0, time.Second} {
			time.Sleep(pause)
			mustRise(new(Computer).Recover(dir))
		}
		changeOffline(t, dir, func(*engine.Batch) {}) // as the first entry of a leader, which has no time
		for _, from := range []string{storeDir(dir), backup} {
			time.Sleep(time.Second)
			mustRise(new(Computer).Restore(t.Context(), from, t.TempDir(), "n1"))
		}
	})
}

func TestRecoverExpiresNoKeyOfAClusterWhoseClockWasCorrected(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(backupTime))
		dir := t.TempDir()
		_, err := new(Computer).Restore(t.Context(), clustertest.Backup(t, true), dir, "n1")
		must(t, err)
		changeOffline(t, dir, func(b *engine.Batch) {
			must(t, b.Put(keyspace.Clock, fmt.Append(nil, time.Hour.Milliseconds()), 0))
		})
		time.Sleep(time.Hour + time.Second)
		_, err = new(Computer).Recover(dir)
		must(t, err)
		store, err := engine.OpenReadOnly(storeDir(dir), nil)
		must(t, err)
		if aged := time.UnixMilli(store.LoggedTime()).Sub(backupTime); aged != time.Second {
			t.Errorf("the keys have aged by %s", aged)
		}
		must(t, store.Close())
	})
}

// changeOffline commits an entry without a time.
func changeOffline(t *testing.T, dir string, fill func(*engine.Batch)) {
	o, err := Computer{}.openOffline(dir, Lock)
	must(t, err)
	var batch engine.Batch
	batch.Reset(0, 0)
	fill(&batch)
	must(t, errors.Join(o.commit(&batch), o.close()))
}
