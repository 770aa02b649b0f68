package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/bytesize"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

const (
	maxClockOffset = time.Second
	// maxOwnOffset applies between a node and the machine that asks, which may be a laptop.
	maxOwnOffset = 5 * time.Second
	// minSlowSyncs keeps one hiccup of an idle disk from counting as more than 1 % of its syncs.
	minSlowSyncs   = 3
	maxDiskPercent = 90
	maxUsePercent  = 80 // of memory, files and clients
	expiryWarning  = 14 * day
	// A disk is too slow if minDiskWaits reads or more have waited slowDiskWait on average.
	minDiskWaits = 10
	slowDiskWait = 50 * time.Millisecond
)

func (e *exam) clocks() string {
	for _, n := range e.measured {
		offset := time.Duration(n.Vitals.ClockOffsetMS) * time.Millisecond
		// If all clocks are wrong in the same way, only a comparison with this machine shows it.
		own := max(n.Vitals.Time.Sub(e.Answered), 0) + min(n.Vitals.Time.Sub(e.Asked), 0)
		switch {
		case offset.Abs() > maxClockOffset:
			e.add(Action, n.ID, "the clock is "+aheadOf(offset)+" the cluster's", "Run NTP on its machine. Keys expire on time as long as most clocks are right.")
		case own.Abs() > maxOwnOffset:
			e.add(Action, n.ID, "the clock is "+aheadOf(own)+" this machine's", "Run NTP on all machines. EXPIREAT and certificates depend on the time of day.")
		}
	}
	return "they agree within a second"
}

func aheadOf(offset time.Duration) string {
	text := span(offset.Round(time.Second))
	if offset < 0 {
		return text + " behind"
	}
	return text + " ahead of"
}

func (e *exam) syncs() string {
	for _, n := range e.measured {
		if problem, remedy := vitals.VolatileData(n.Vitals.Volatile); problem != "" {
			status := Note // a node on loopback may be an experiment
			if n.Vitals.OnNetwork {
				status = Action
			}
			e.add(status, n.ID, problem, remedy)
		}
		if r := n.Vitals.Recent; r.SlowSyncs >= minSlowSyncs && r.SlowSyncs*100 > r.Syncs {
			e.add(Action, n.ID, fmt.Sprintf("%d of the last %d syncs took more than %v", r.SlowSyncs, r.Syncs, vitals.SlowSync),
				"Writes wait for syncs. Give the node an SSD of its own, or a volume with more IOPS.")
		}
	}
	slowest, mean := highest(e, func(v *vitals.Vitals) float64 { return v.Recent.SyncSeconds / float64(max(v.Recent.Syncs, 1)) })
	if slowest.Vitals.Recent.Syncs == 0 {
		return "none in the last minutes"
	}
	return fmt.Sprintf("%.1f ms on average (slowest: %s)", mean*1000, slowest.ID)
}

func (e *exam) reads() string {
	describe := func(r vitals.Events) string {
		return fmt.Sprintf("%s waited for the disk in the last minutes, %.1f ms on average", plural(r.DiskWaits, "read"), 1000*r.DiskWaitSeconds/float64(r.DiskWaits))
	}
	for _, n := range e.measured {
		if r := n.Vitals.Recent; r.DiskWaits >= minDiskWaits && r.DiskWaitSeconds > float64(r.DiskWaits)*slowDiskWait.Seconds() {
			e.add(Action, n.ID, describe(r), "Give the node more memory for the page cache, or a volume with more IOPS.")
		}
	}
	coldest, waits := highest(e, func(v *vitals.Vitals) uint64 { return v.Recent.DiskWaits })
	if waits == 0 {
		return "no waits for the disk in the last minutes"
	}
	return describe(coldest.Vitals.Recent) + " (most: " + coldest.ID + ")"
}

// highest returns the node with the highest value, and that value.
func highest[T cmp.Ordered](e *exam, value func(*vitals.Vitals) T) (*cluster.Status, T) {
	n := slices.MaxFunc(e.measured, func(a, b *cluster.Status) int { return cmp.Compare(value(a.Vitals), value(b.Vitals)) })
	return n, value(n.Vitals)
}

func (e *exam) disk() string {
	free := func(u vitals.Use) string {
		return bytesize.Human(u.Limit-u.Used) + " of " + bytesize.Human(u.Limit) + " free"
	}
	for _, n := range e.measured {
		switch d := n.Vitals.Disk; {
		case d.Percent() >= maxDiskPercent:
			e.add(Action, n.ID, free(d), "Enlarge the disk, or delete other files or keys. Writes stop when most voters have no room.")
		case d.Limit > 0 && d.Limit-d.Used < 2*n.Vitals.SegmentBytes:
			e.add(Action, n.ID, free(d)+", less than two segments", "Enlarge the disk, or lower --segment-bytes: merges need room to make room.")
		}
	}
	return e.fullest(func(v *vitals.Vitals) vitals.Use { return v.Disk }, free)
}

// fullest describes the node that is closest to a limit.
func (e *exam) fullest(use func(*vitals.Vitals) vitals.Use, describe func(vitals.Use) string) string {
	n, _ := highest(e, func(v *vitals.Vitals) float64 {
		return float64(use(v).Used) / float64(cmp.Or(use(v).Limit, -1)) // nodes that don't know their limit come last
	})
	if use(n.Vitals).Limit == 0 {
		e.add(Unknown, "", notReported, "")
	}
	return describe(use(n.Vitals)) + " (fullest: " + n.ID + ")"
}

// limit reports each node that is close to a limit, and returns the text for the case that none is.
func (e *exam) limit(use func(*vitals.Vitals) vitals.Use, describe func(vitals.Use) string, remedy string) string {
	for _, n := range e.measured {
		if u := use(n.Vitals); u.Percent() >= maxUsePercent {
			e.add(Action, n.ID, describe(u), remedy)
		}
	}
	return e.fullest(use, describe)
}

func (e *exam) memory() string {
	for _, n := range e.measured {
		if problem, remedy := n.Vitals.MemoryShortage(); problem != "" {
			e.add(Action, n.ID, problem, remedy)
		}
		if problem, remedy := n.Memory.Warning(n.Role); problem != "" {
			e.add(Action, n.ID, problem, remedy)
		}
	}
	return e.limit(func(v *vitals.Vitals) vitals.Use { return v.Memory },
		func(u vitals.Use) string {
			return bytesize.Human(u.Used) + " of " + bytesize.Human(u.Limit) + " in use"
		},
		"Give the node more memory before the system kills it. All keys, without their values, must fit.")
}

func (e *exam) files() string {
	const raise = "Raise the limit of open files (LimitNOFILE, ulimit -n)"
	for _, n := range e.measured {
		if v := n.Vitals; v.ClientsWanted > 0 {
			e.add(Action, n.ID, fmt.Sprintf("%d descriptors are too few for --max-clients %d", v.Files.Limit, v.ClientsWanted), raise+", or lower --max-clients.")
		}
	}
	return e.limit(func(v *vitals.Vitals) vitals.Use { return v.Files },
		func(u vitals.Use) string { return fmt.Sprintf("%d of %d descriptors in use", u.Used, u.Limit) }, raise+".")
}

func (e *exam) clients() string {
	const raise = "Raise --max-clients, or find who leaks connections with CLIENT LIST. --idle-timeout closes idle ones."
	for _, n := range e.measured {
		if rejected := n.Vitals.Recent.RejectedClients; rejected > 0 {
			e.add(Action, n.ID, plural(rejected, "connection")+" refused in the last minutes", raise)
		}
		if evicted := n.Vitals.Recent.EvictedClients; evicted > 0 {
			e.add(Action, n.ID, plural(evicted, "client")+" closed for lack of memory in the last minutes",
				"The node's log names them. Let them read their replies sooner, or raise --client-memory.")
		}
		for _, l := range n.Vitals.Hanging {
			text := fmt.Sprintf("%s %s can hang for ever if a failover meets a SUBSCRIBE, as in Celery's delay() and get(); it has %s, such as %s",
				l.Name, l.Version, plural(l.Connections, "connection"), l.Example)
			e.add(Note, n.ID, text, "Install redis-py 6.4 or later. With the settings in docs/queues.md, Celery polls for results, and is not affected.")
		}
	}
	return e.limit(func(v *vitals.Vitals) vitals.Use { return v.Clients },
		func(u vitals.Use) string { return fmt.Sprintf("%d of %d connections", u.Used, u.Limit) }, raise)
}

func (e *exam) certificates() string {
	const replace = "Replace the file. The node reads it without a restart."
	var first time.Time
	for _, n := range e.measured {
		for _, c := range n.Vitals.Certificates {
			switch left := c.Until.Sub(e.Answered); {
			case left < 0:
				e.add(Action, n.ID, fmt.Sprintf("--%s expired %s ago, so new connections fail", c.Setting, span(left)), replace)
			case c.From.After(e.Answered):
				e.add(Action, n.ID, fmt.Sprintf("--%s is not valid for another %s", c.Setting, span(c.From.Sub(e.Answered))), "Correct the clocks, or replace the file.")
			case left < expiryWarning:
				e.add(Action, n.ID, fmt.Sprintf("--%s expires in %s", c.Setting, span(left)), replace)
			}
			if first.IsZero() || c.Until.Before(first) {
				first = c.Until
			}
		}
		for _, flaw := range n.Vitals.CertificateFlaws {
			e.add(Action, n.ID, flaw, "A node reads a changed file by itself. A changed flag needs a restart.")
		}
	}
	if first.IsZero() {
		return "the nodes use none that you must renew"
	}
	return "the first one expires in " + span(first.Sub(e.Answered))
}
