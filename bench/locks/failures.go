package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// startPause keeps the drills from starting their clusters all at once.
const startPause = 3 * time.Second

const failuresText = `- Versions: %s.

Each store has three machines, TLS and a restricted user. raftcask follows the production checklist. Redis syncs every write, and has
three Sentinels that wait for 3 s. Each store meets each fault %d times, on a new cluster, and is then observed for %.0f s.

The faults strike the leader. A killed one stays down. For %.0f s, a silent one reaches nobody, and one that is cut off reaches only the
applications. A rolling restart is graceful, and ends with the leader. The applications can always reach a majority, so every loss is needless.

Two machines contend for six locks of each library. Four are *kept* for as long as possible, and two are *busy*: each holder works for %v.
The TTL is %v. Consul's lock has its defaults, and goes through [the manual's HAProxy](../../docs/from-consul.md#connect-through-haproxy).
For redis-py and redsync, the application renews the lock, and stops by its own clock. Their commands time out after 2 s.

The time without a holder is each lock's longest gap, as the median and the maximum of the locks.

| fault | library | store | locks with two holders | for at most | kept locks lost | no holder: kept | no holder: busy |
|---|---|---|--:|--:|--:|--:|--:|
`

func measureFailures(ctx context.Context, o *options, stdout io.Writer) (string, error) {
	var drills []*drill
	for range o.failures {
		for _, f := range faults {
			for _, s := range systems {
				drills = append(drills, &drill{system: s, fault: f})
			}
		}
	}
	var running errgroup.Group
	running.SetLimit(o.parallel)
	for _, d := range drills {
		if ctx.Err() != nil {
			break
		}
		running.Go(func() error { return d.runInNewDir(ctx, o, stdout) })
		sleep(ctx, startPause)
	}
	err := running.Wait()
	anyCounted := slices.ContainsFunc(drills, func(d *drill) bool { return d.counts != nil })
	if ctx.Err() != nil || !anyCounted {
		return "", cmp.Or(ctx.Err(), err)
	}
	text := fmt.Sprintf(failuresText, versions(ctx, o), o.failures, observation.Seconds(), outage.Seconds(), busyHold, ttl)
	return text + failureRows(drills), err
}

func (d *drill) runInNewDir(ctx context.Context, o *options, stdout io.Writer) (err error) {
	d.dir, err = os.MkdirTemp(o.Dir, "tmp-locks-")
	if err != nil {
		return err
	}
	err = d.run(ctx, o)
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(stdout, "%s, %s: %v; the logs are in %s\n", systemNames[d.system], d.fault, err, d.dir)
		return err
	}
	fmt.Fprintf(stdout, "%s, %s: ended\n", systemNames[d.system], d.fault)
	return os.RemoveAll(d.dir)
}

func failureRows(drills []*drill) (text string) {
	for _, f := range faults {
		for _, l := range libraries {
			for _, s := range systems {
				text += failureRow(drills, f, l, s)
			}
		}
	}
	for _, d := range drills {
		if d.counts == nil {
			text += fmt.Sprintf("\nA drill broke, and is not counted: %s, %s.\n", systemNames[d.system], d.fault)
		}
	}
	return text
}

// failureRow returns nothing if no drill has counts for the row.
func failureRow(drills []*drill, f fault, l library, s testbed.System) string {
	var keptGaps, busyGaps []float64
	var shared, losses int
	var longestShared time.Duration
	for _, d := range drills {
		if d.fault != f || d.system != s {
			continue
		}
		for i, c := range d.counts[l.name] {
			if c.twoHolders > 0 {
				shared++
				longestShared = max(longestShared, c.twoHolders)
			}
			if strings.Contains(lockNames[i], busyWord) {
				busyGaps = append(busyGaps, c.gap.Seconds())
				continue
			}
			keptGaps = append(keptGaps, c.gap.Seconds())
			if c.lost {
				losses++
			}
		}
	}
	if keptGaps == nil {
		return ""
	}
	return fmt.Sprintf("| %s | %s | %s | %d of %d | %.1f s | %d of %d | %.1f / %.1f s | %.1f / %.1f s |\n",
		f, l.title, systemNames[s], shared, len(keptGaps)+len(busyGaps), longestShared.Seconds(), losses, len(keptGaps),
		median(keptGaps), slices.Max(keptGaps), median(busyGaps), slices.Max(busyGaps))
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func versions(ctx context.Context, o *options) string {
	redis, _, _ := strings.Cut(machine.Output(ctx, "redis-server", "--version"), " sha=")
	list := []string{
		strings.Replace(redis, "server v=", "", 1),
		strings.Replace(machine.Output(ctx, o.etcd, "--version"), "Version: ", "", 1),
		"redis-py " + machine.Output(ctx, python, "-c", "import redis; print(redis.__version__)"),
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			for _, name := range []string{"redsync", "go-redis", "consul/api", "etcd/client/v3"} {
				if strings.Contains(module.Path, name) {
					list = append(list, name+" "+module.Version)
				}
			}
		}
	}
	return strings.Join(list, ", ")
}
