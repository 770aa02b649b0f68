package skip

import (
	"testing"
	"time"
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
