package server

// The costs of lasting loads, on disks whose syncs take time. Rates are counted for each sync, and
// latencies in syncs. A write waits for the running sync and then for its own, so at best half of
// the writers are served by each one.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"
)

func atEachRole(t *testing.T, syncTime time.Duration, test func(c *loadCluster)) {
	t.Parallel()
	for role, name := range []string{"leader", "follower"} {
		t.Run(name, func(t *testing.T) {
			withLoad(t, syncTime, func(c *loadCluster) {
				c.at = c.roles()[role]
				test(c)
			})
		})
	}
}

func TestCostsOfASharedConnection(t *testing.T) {
	atEachRole(t, 10*time.Millisecond, func(c *loadCluster) {
		sets := c.share(64, setOf(100))
		c.measure(5, 20)
		c.atLeast("SETs of 64 callers for each sync", sets.perSync(), 24)
	})
}

func TestCostsOfSlightlyLargerValuesInAPipeline(t *testing.T) {
	t.Parallel()
	withLoad(t, 20*time.Millisecond, func(c *loadCluster) {
		rate := func(bytes int) float64 {
			sets := c.share(500, setOf(bytes))
			c.measure(10, 40)
			return sets.perSync() * float64(bytes)
		}
		smaller := rate(6000)
		c.atLeast("the rate of 8 KB, as a share of that of 6 KB", rate(8000)/smaller, 0.9)
	})
}

func TestCostsOfSlightlyLargerValuesBesideSmallWrites(t *testing.T) {
	t.Parallel()
	for _, syncTime := range []time.Duration{2 * time.Millisecond, 50 * time.Millisecond} {
		withLoad(t, syncTime, func(c *loadCluster) {
			rate := func(bytes int) float64 {
				c.write(1, setOf(1), 10*time.Millisecond)
				sets := c.write(1, setOf(bytes), 0)
				c.measure(10, 40+int(400*time.Millisecond/syncTime))
				return sets.perSync() * float64(bytes)
			}
			smaller := rate(500_000)
			c.atLeast("the rate of 600 KB, as a share of that of 500 KB", rate(600_000)/smaller, 0.9)
		})
	}
}

func TestCostsOfSmallWritesBesideTheLargestValues(t *testing.T) {
	t.Parallel()
	withLoad(t, 5*time.Millisecond, func(c *loadCluster) {
		alone := c.write(2, setOf(1), 0)
		c.measure(10, 50)
		beside, large := c.write(2, setOf(1), 0), c.write(1, setOf(7_000_000), 0)
		c.measure(10, 1000)
		c.atLeast("the rate of small writes, as a share of their rate alone", beside.perSync()/alone.perSync(), 0.8)
		c.atLeast("values of 7 MB in 5 s", float64(len(large.latencies)), 2)
	})
}

// A lock may live for four syncs, and is renewed after a third of that time.
const renewalSyncs = 2.63

func (c *loadCluster) renew() *meter {
	return c.write(20, encodeCommand("SET", "first", "1", "IFEQ", "1", "PX", "900000"), 2*c.syncTime())
}

func TestCostsOfBulkWritersOnSlowDisks(t *testing.T) {
	atEachRole(t, 200*time.Millisecond, func(c *loadCluster) {
		sets := c.write(32, setOf(128<<10), 0)
		renewals := c.renew()
		c.measure(20, 20)
		c.atLeast("values of 128 KiB for each sync", sets.perSync(), 8)
		c.atMost("the longest renewal", slices.Max(renewals.latencies), renewalSyncs)
	})
}

// Many libraries renew a lock with an ordinary write.
func TestCostsOfSmallWritesBesideRenewalsOnSlowDisks(t *testing.T) {
	t.Parallel()
	withLoad(t, 200*time.Millisecond, func(c *loadCluster) {
		for _, writers := range []int{1, 16} {
			c.write(writers, setOf(100_000), 0)
			c.renew()
			small := c.write(4, setOf(1), 2*c.syncTime())
			c.measure(10, 15)
			c.atMost("the median small write", small.median(), 2.2)
		}
	})
}

func TestCostsOfRenewalsOnSlowDisksAndAFullLink(t *testing.T) {
	t.Parallel()
	withLoad(t, 200*time.Millisecond, func(c *loadCluster) {
		c.narrowLinks(0, 4_000_000)
		c.write(32, setOf(128<<10), 0)
		renewals := c.renew()
		c.measure(20, 30)
		const oneMiB = 1.3 // its time on the link, in syncs; docs/reference/limits.md allows it
		c.atMost("the median renewal", renewals.median(), renewalSyncs)
		c.atMost("the longest renewal", slices.Max(renewals.latencies), renewalSyncs+oneMiB)
	})
}

func TestCostsOfBulkWritersWhoseDisksAreThrottled(t *testing.T) {
	atEachRole(t, 5*time.Millisecond, func(c *loadCluster) {
		sets := c.write(32, setOf(64<<10), 0)
		time.Sleep(10 * c.syncTime())
		c.latency.Store(int64(70 * time.Millisecond))
		c.measure(70, 15)
		c.atLeast("values of 64 KiB for each sync", sets.perSync(), 8)
	})
}

// A job needs two commits, and each may first wait for another one.
func TestCostsOfJobsForIdleWorkers(t *testing.T) {
	atEachRole(t, 5*time.Millisecond, func(c *loadCluster) {
		lone := c.write(1, setOf(1), 0)
		c.measure(5, 20)

		jobs := c.newMeter()
		for range 30 {
			worker := c.dial()
			c.loop(func() {
				if job := worker.ask(encodeCommand("BRPOP", "queue:default", "1")); len(job.Elements) == 2 {
					pushed, _ := strconv.ParseInt(job.Elements[1].Text, 10, 64)
					jobs.note(time.Unix(0, pushed))
				}
			})
		}
		const producers, perSecond = 20, 100
		for i := range producers {
			producer, random := c.dial(), rand.New(rand.NewPCG(uint64(i), 0))
			c.loop(func() {
				time.Sleep(time.Duration(random.ExpFloat64() * float64(producers*time.Second/perSecond)))
				producer.ask(encodeCommand("LPUSH", "queue:default", fmt.Sprint(time.Now().UnixNano())))
			})
		}
		c.measure(50, 1000)
		c.atMost("commits until a worker has its job", jobs.median()/lone.median(), 3.3)
	})
}
