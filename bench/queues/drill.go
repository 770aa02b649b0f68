package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
)

const (
	// outage is how long a master stays frozen or cut off: longer than each library's timeout.
	outage = 10 * time.Second
	// overrun is how much longer than a timeout the fault timeout lasts.
	overrun = 300 * time.Millisecond
	// aftermath is how long jobs may still return after the last recovery.
	aftermath = 15 * time.Second
)

// fault is a way to lose a server, or the workers.
type fault struct{ name, title string }

var (
	kill    = fault{"kill", "kill -9"}
	timeout = fault{"timeout", "frozen just beyond a timeout"}
	freeze  = fault{"freeze", "frozen for 10 s"}
	cut     = fault{"cut", "cut off for 10 s"}
	restart = fault{"restart", "rolling restart"}
	deploy  = fault{"deploy", "deploy"}

	storeFaults = []fault{timeout, freeze, cut, restart, kill}
)

// cell is one store that meets one kind of fault again and again, while all libraries use it.
type cell struct {
	system system
	fault  fault
	route  route
	counts [len(libraries)]count // zero unless the drill has succeeded
}

func (c *cell) name() string {
	return c.system.name + "/" + c.route.name + "/" + c.fault.name
}

// drill is a cell while it runs.
type drill struct {
	store
	apps     []*app
	rushing  *sync.Mutex // lets one drill at a time work at full speed
	failures []span
}

// span lasts from a fault until all libraries run new jobs on a healthy store.
type span struct{ from, to time.Time }

func (c *cell) measure(ctx context.Context, o *options, dir string, rushing *sync.Mutex) error {
	network, err := netns.New(trip)
	if err != nil {
		return err
	}
	defer network.Close()
	d := &drill{store: store{system: c.system, route: c.route, bin: o.Bin, dir: dir, network: network}, rushing: rushing}
	defer d.close()
	if err := d.start(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		cancel(nil)
		for _, a := range d.apps {
			a.running.Wait()
		}
	}()
	for _, l := range libraries {
		d.apps = append(d.apps, &app{library: l, dir: filepath.Join(dir, l.name), store: &d.store})
	}
	if err := d.each(func(a *app) error { return a.start(ctx, cancel) }); err != nil {
		return err
	}
	if err := d.run(ctx, c.fault, o.strikes(c)); err != nil {
		return fmt.Errorf("after %d failures: %w", len(d.failures), cmp.Or(context.Cause(ctx), err))
	}
	var counts [len(libraries)]count
	for i, a := range d.apps {
		if counts[i], err = d.count(ctx, a); err != nil {
			return err
		}
	}
	c.counts = counts
	return nil
}

func (d *drill) run(ctx context.Context, f fault, failures int) error {
	if err := d.awaitRecovery(ctx); err != nil {
		return err
	}
	var journal []byte // for tracing a lost job
	for range failures {
		if err := d.prepare(ctx, f); err != nil {
			return err
		}
		struck := time.Now()
		journal = fmt.Appendf(journal, "%s %s; the master is %s\n", struck.Format(time.RFC3339Nano), d.victim(f).IP(), d.master.IP())
		if err := os.WriteFile(filepath.Join(d.dir, "faults.log"), journal, 0o600); err != nil {
			return err
		}
		if err := d.strike(ctx, f); err != nil {
			return err
		}
		if err := d.awaitRecovery(ctx); err != nil {
			return err
		}
		d.failures = append(d.failures, span{struck, time.Now()})
	}
	return d.each(func(a *app) error { return d.drain(ctx, a) })
}

// each calls fn for all libraries at the same time.
func (d *drill) each(fn func(*app) error) error {
	errs := make([]error, len(d.apps))
	var all sync.WaitGroup
	for i, a := range d.apps {
		all.Go(func() { errs[i] = fn(a) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (d *drill) awaitRecovery(ctx context.Context) error {
	if err := d.awaitHealthy(ctx); err != nil {
		return err
	}
	return d.each(func(a *app) error { return a.awaitNewJob(ctx) })
}

// prepare returns while all producers and workers are busy. A rolling restart begins here, with the
// replicas.
func (d *drill) prepare(ctx context.Context, f fault) error {
	for h := range host(servers) {
		if f == restart && h != d.master {
			if err := d.restart(ctx, h); err != nil {
				return err
			}
		}
	}
	if err := d.each(func(a *app) error { return a.buildBacklog(ctx) }); err != nil {
		return err
	}
	sleep(ctx, scheduleDelay)
	d.rushing.Lock()
	defer d.rushing.Unlock()
	if err := d.awaitHealthy(ctx); err != nil {
		return err
	}
	busy := 300*time.Millisecond + rand.N(200*time.Millisecond)
	return d.each(func(a *app) error {
		a.busy.Store(true)
		time.AfterFunc(busy+20*time.Millisecond, func() { a.busy.Store(false) }) // just after the fault
		err := os.Remove(a.holdFile())
		sleep(ctx, busy)
		return err
	})
}

// victim returns the server that meets the next fault. HAProxy connects workers to all nodes, so
// there every second fault strikes a follower.
func (d *drill) victim(f fault) host {
	alternates := d.route == viaHAProxy && f != restart
	if alternates && len(d.failures)%2 == 1 {
		return (d.master + 1) % servers
	}
	return d.master
}

// strike causes a fault, and ends it.
func (d *drill) strike(ctx context.Context, f fault) error {
	victim := d.victim(f)
	switch f {
	case kill:
		err := d.nodes[victim].Kill()
		if victim == d.master {
			err = errors.Join(err, d.awaitSuccessor(ctx))
		}
		sleep(ctx, time.Second)
		return errors.Join(err, d.startNode(victim))
	case timeout:
		return d.freeze(ctx, victim, timeouts[len(d.failures)%len(timeouts)]+overrun)
	case freeze:
		return d.freeze(ctx, victim, outage)
	case cut:
		minority := []host{victim}
		if d.route == viaSentinels {
			minority = append(minority, producerHost)
		}
		d.network.Isolate(minority...)
		sleep(ctx, outage)
		d.network.Heal()
		return nil
	case deploy:
		return d.each(func(a *app) error { return a.deploy(ctx) })
	}
	return d.restart(ctx, victim)
}

func (d *drill) freeze(ctx context.Context, h host, length time.Duration) error {
	err := d.nodes[h].Signal(syscall.SIGSTOP)
	sleep(ctx, length)
	return errors.Join(err, d.nodes[h].Signal(syscall.SIGCONT))
}

// drain ends the producer, and waits until the workers have done all that they will do.
func (d *drill) drain(ctx context.Context, a *app) error {
	a.finished.Store(true)
	sleep(ctx, aftermath)
	// A job that is on its way between two keys is in neither, so one look is not enough.
	const quiet = 4 * time.Second
	lastBusy := time.Now()
	return poll(ctx, func() error {
		if err := d.checkIdle(ctx, a); err != nil {
			lastBusy = time.Now()
			return err
		}
		if time.Since(lastBusy) < quiet {
			return fmt.Errorf("%s does not stay idle", a.name)
		}
		return nil
	})
}

// checkIdle fails unless the producer has ended, and no job is queued or scheduled.
func (d *drill) checkIdle(ctx context.Context, a *app) error {
	select {
	case <-a.produced:
	default:
		return fmt.Errorf("the producer of %s hangs", a.name)
	}
	addr := d.dataAddr(d.master)
	queued, err := d.do(ctx, addr, a.db, "LLEN", a.queue).Int()
	if err != nil {
		return err
	}
	if queued > 0 {
		return fmt.Errorf("%s leaves %d jobs in its queue", a.name, queued)
	}
	for _, key := range a.schedules {
		members, err := d.do(ctx, addr, a.db, "ZRANGE", key, 0, -1).StringSlice()
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(members, a.awaits); i >= 0 {
			return fmt.Errorf("%s leaves %s in %s", a.name, members[i], key)
		}
	}
	return nil
}

// awaits reports whether a member of a schedule must still run. RQ schedules the id of a job before
// it saves the job, so a failed enqueue can leave an id there forever.
func (a *app) awaits(member string) bool {
	isID := kindOf(member) == scheduledKind
	return !isID || slices.Contains(a.enqueued, member)
}
