package redeliver

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// The reports about queues travel between all nodes once a second, so they must stay small.
const (
	// maxReported applies to the queues with unconfirmed jobs, and again to those with returned ones.
	maxReported = 100
	// maxNameBytes is how much of a key is reported. The console's deliveries.js has it too.
	maxNameBytes = 200
	// reportTime is how long a queue is reported after its last return.
	reportTime = 24 * time.Hour
)

// listName names a list in reports.
type listName struct {
	db  int
	key string
}

func nameOf(db int, key []byte) listName {
	return listName{db, string(key[:min(len(key), maxNameBytes)])}
}

// counts has what a Sweeper reports. The zero value is ready.
type counts struct {
	mu          sync.Mutex // guards the fields below
	total       int64      // of the unconfirmed jobs, also in lists that are not reported
	unconfirmed []vitals.Queue
	returns     []returns // the latest last
}

type returns struct {
	list listName
	jobs int64
	at   time.Time
}

// Unconfirmed returns how many elements the last sweep has found. It is 0 unless this node leads.
func (c *counts) Unconfirmed() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

// Queues returns the lists with the most unconfirmed jobs, and those with the latest returns.
func (c *counts) Queues() []vitals.Queue {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.returns = slices.DeleteFunc(c.returns, func(r returns) bool { return time.Since(r.at) > reportTime })
	var returned []vitals.Queue
	for _, r := range c.returns {
		returned = append(returned, vitals.Queue{DB: r.list.db, Key: []byte(r.list.key), Returned: r.jobs})
	}
	return vitals.MergeQueues(c.unconfirmed, returned)
}

func (c *counts) setUnconfirmed(records map[delivery.ID]record) {
	total, jobs := int64(0), map[listName]int64{}
	for _, r := range records {
		if r.jobs > 0 {
			total += r.jobs
			jobs[r.list] += r.jobs
		}
	}
	lists := slices.SortedFunc(maps.Keys(jobs), func(a, b listName) int {
		return cmp.Or(cmp.Compare(jobs[b], jobs[a]), cmp.Compare(a.db, b.db), cmp.Compare(a.key, b.key))
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total, c.unconfirmed = total, nil
	for _, list := range lists[:min(len(lists), maxReported)] {
		c.unconfirmed = append(c.unconfirmed, vitals.Queue{DB: list.db, Key: []byte(list.key), Unconfirmed: jobs[list]})
	}
}

func (c *counts) addReturned(list listName, jobs int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.returns, func(r returns) bool { return r.list == list }); i >= 0 {
		jobs += c.returns[i].jobs
		c.returns = slices.Delete(c.returns, i, i+1)
	}
	if len(c.returns) == maxReported {
		c.returns = slices.Delete(c.returns, 0, 1)
	}
	c.returns = append(c.returns, returns{list, jobs, time.Now()})
}
