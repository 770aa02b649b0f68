package redeliver

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestReportsOfQueuesAreBoundedAndEnd(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, records := new(counts), map[delivery.ID]record{}
		for i := range 1000 {
			key := fmt.Sprint("tenant", i)
			c.addReturned(listName{0, key}, 1)
			records[delivery.NewID(1, uint64(i), [6]byte{})] = record{list: listName{1, key}, jobs: 2}
		}
		c.setUnconfirmed(records)
		if len(c.Queues()) != 2*maxReported || c.Unconfirmed() != 2000 {
			t.Errorf("%d queues, %d jobs", len(c.Queues()), c.Unconfirmed())
		}
		c.setUnconfirmed(nil)
		time.Sleep(reportTime + time.Second)
		if left := c.Queues(); len(left) != 0 {
			t.Errorf("left: %v", left)
		}
	})
}
