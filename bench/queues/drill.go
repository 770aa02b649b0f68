package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	// outage is how long a master stays frozen or cut off: longer than each library's timeout.
	outage = 10 * time.Second
	// aftermath is how long jobs may still return after the last recovery.
	aftermath = 15 * time.Second
)

// fault is a way to lose the master.
type fault struct{ name, title string }

var (
	kill    = fault{"kill", "kill -9"}
	freeze  = fault{"freeze", "frozen"}
	cut     = fault{"cut", "cut off with its producers"}
	restart = fault{"restart", "rolling restart"}
)

// cell is one store that meets one kind of fault again and again, while all libraries use it.
type cell struct {
	system system
	fault  fault
	trip   time.Duration
	counts [len(libraries)]count // zero unless the drill has succeeded
}

func (c *cell) name() string {
	return fmt.Sprintf("%s/%s/%dms", c.system.name, c.fault.name, c.trip.Milliseconds())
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
	network, err := newNetwork(c.trip)
	if err != nil {
		return err
	}
	defer network.close()
	d := &drill{store: store{system: c.system, bin: o.Bin, dir: dir, network: network}, rushing: rushing}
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
		d.apps = append(d.apps, &app{library: l, dir: filepath.Join(dir, l.name), network: network})
	}
	if err := d.each(func(a *app) error { return a.start(ctx, cancel) }); err != nil {
		return err
	}
	failures := o.otherFailures
	if c.system == redeliver {
		failures = o.failures
	}
	if err := d.run(ctx, c.fault, failures); err != nil {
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
	for range failures {
		if err := d.prepare(ctx, f); err != nil {
			return err
		}
		struck := time.Now()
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
	d.rushing.Lock()
	defer d.rushing.Unlock()
	if err := d.each(func(a *app) error { return a.buildBacklog(ctx) }); err != nil {
		return err
	}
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

// strike lets the master meet a fault, and ends the fault.
func (d *drill) strike(ctx context.Context, f fault) error {
	master := d.nodes[d.master]
	switch f {
	case kill:
		err := errors.Join(master.Kill(), d.awaitSuccessor(ctx))
		sleep(ctx, time.Second)
		return errors.Join(err, d.startNode(d.master))
	case freeze:
		err := master.Signal(syscall.SIGSTOP)
		sleep(ctx, outage)
		return errors.Join(err, master.Signal(syscall.SIGCONT))
	case cut:
		d.network.setCutOff(true, d.master, producerHost)
		sleep(ctx, outage)
		d.network.setCutOff(false, d.master, producerHost)
		return nil
	}
	return d.restart(ctx, d.master)
}

// drain ends the producer, and waits until the workers have done all that they will do.
func (d *drill) drain(ctx context.Context, a *app) error {
	a.finished.Store(true)
	sleep(ctx, aftermath)
	err := poll(ctx, func() error {
		select {
		case <-a.produced:
		default:
			return fmt.Errorf("the producer of %s hangs", a.name)
		}
		waiting, err := d.do(ctx, d.dataAddr(d.master), a.db, "LLEN", a.queue).Int()
		if waiting > 0 {
			return fmt.Errorf("%s leaves %d jobs in its queue", a.name, waiting)
		}
		return err
	})
	sleep(ctx, 2*time.Second) // for the jobs that were popped last
	return err
}
