package datadir

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

var backupTime = time.Date(2027, 3, 14, 0, 0, 0, 0, time.UTC)

func TestLaterRestoreHasHigherRevisionsWhicheverBackupItUses(t *testing.T) {
	type backup struct {
		index  uint64
		millis int64
	}
	const entriesPerHour = 3600 * 20_000
	now := backupTime
	backups := []backup{{1000, now.UnixMilli()}}
	for _, chosen := range []int{0, 0, 2, 2, 4, 1, 0, 5} {
		now = now.Add(time.Hour)
		reached := backups[len(backups)-1].index + entriesPerHour
		first, _ := firstIndex(backups[chosen].index, backups[chosen].millis, now)
		if first <= reached || first >= 1e14 {
			t.Fatalf("backup %d begins at %d, after a cluster that has reached %d", chosen, first, reached)
		}
		backups = append(backups, backup{first + 1000, now.Add(time.Second).UnixMilli()})
	}
}

func TestRestoreWithAWrongClockStillSkipsTheLostRevisions(t *testing.T) {
	millis := backupTime.UnixMilli()
	for name, c := range map[string]struct {
		last uint64
		now  time.Time
	}{
		"the clock was never set":        {1000, time.Unix(0, 0)},
		"the clock is behind the backup": {indexAt(millis - 2000), backupTime.Add(-time.Second)},
		"an earlier clock was ahead":     {indexAt(millis + 1000), backupTime.Add(2 * time.Second)},
	} {
		if first, _ := firstIndex(c.last, millis, c.now); first < c.last+skipped {
			t.Errorf("%s: %d follows %d", name, first, c.last)
		}
	}
}

func TestRestoreAfterARepeatedRecoverHasHigherRevisions(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(backupTime))
		backup, dir := clustertest.Backup(t, true), t.TempDir()
		var reached uint64
		mustRise := func(r *Recovery, err error) {
			t.Helper()
			must(t, err)
			r, err = Inspect(r.Dir)
			must(t, err)
			if r.Applied <= reached {
				t.Errorf("revision %d follows %d", r.Applied, reached)
			}
			reached = r.Applied
		}
		mustRise(Restore(t.Context(), backup, dir, "n1"))
		for _, pause := range []time.Duration{time.Hour, 0, time.Second} {
			time.Sleep(pause)
			mustRise(Recover(dir))
		}
		changeOffline(t, dir, func(*bitcask.Batch) {}) // as the first entry of a leader, which has no time
		for _, from := range []string{storeDir(dir), backup} {
			time.Sleep(time.Second)
			mustRise(Restore(t.Context(), from, t.TempDir(), "n1"))
		}
	})
}

func TestRecoverExpiresNoKeyOfAClusterWhoseClockWasCorrected(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(backupTime))
		dir := t.TempDir()
		_, err := Restore(t.Context(), clustertest.Backup(t, true), dir, "n1")
		must(t, err)
		changeOffline(t, dir, func(b *bitcask.Batch) {
			must(t, b.Put(keyspace.Clock, fmt.Append(nil, time.Hour.Milliseconds()), 0))
		})
		time.Sleep(time.Hour + time.Second)
		_, err = Recover(dir)
		must(t, err)
		store, err := bitcask.OpenReadOnly(storeDir(dir), nil)
		must(t, err)
		if aged := time.UnixMilli(store.LoggedTime()).Sub(backupTime); aged != time.Second {
			t.Errorf("the keys have aged by %s", aged)
		}
		must(t, store.Close())
	})
}

// changeOffline commits an entry without a time.
func changeOffline(t *testing.T, dir string, fill func(*bitcask.Batch)) {
	o, err := Computer{}.openOffline(dir, LockOn)
	must(t, err)
	var batch bitcask.Batch
	batch.Reset(0, 0)
	fill(&batch)
	must(t, errors.Join(o.commit(&batch), o.close()))
}
