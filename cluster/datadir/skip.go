package datadir

import (
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/skip"
)

// skipIndexes drops the old cluster's log, and moves to the first index of the new one. If that
// index follows the clock, it logs the time first. Otherwise, until its first write, the new cluster
// would seem to be ahead of the clock to the next recovery or restore.
func (o *offline) skipIndexes() error {
	last, term := o.store.Applied()
	plan, err := skip.NewPlan(o.store, last+1, time.Now())
	if err != nil {
		return err
	}
	logsTime := plan.FollowsClock && !o.onlyRead
	if logsTime || plan.EtcdState != nil {
		millis := o.store.LoggedTime()
		if logsTime {
			millis = plan.Millis
		}
		var batch *engine.Batch
		if batch, err = plan.Batch(term, millis); err == nil {
			err = o.commit(batch)
		}
		if err != nil {
			return fmt.Errorf("log the time and the revision of etcd's keys: %w", err)
		}
		last++
	}
	o.store.ForgetBefore(last + 1)
	return o.store.SkipTo(plan.Index)
}
