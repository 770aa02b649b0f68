package server

// These tests run the SDK's waits beside one follower that is unwell. The follower is the first
// address of each client.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const (
	// leaveTime is how long a wait may stay with an unwell node.
	leaveTime = 8 * time.Second
	// linkStall is added on the slow link. A follower knows that it lags only when its late writes
	// arrive, and those queue for seconds behind gossip, whose timing is random.
	linkStall = 5 * time.Second
)

// unwell is a cluster with a follower that can be made unwell.
type unwell struct {
	*locking
	follower *rackMachine
	slow     *atomic.Pointer[rackMachine]
	fallIll  func()
}

var illnesses = map[string]func(u *unwell){
	"slow disk": func(u *unwell) { u.slow.Store(u.follower) },
	"slow link": func(u *unwell) {
		u.net.Shape(u.leader().ip, u.follower.ip, 3000, 1000)
	},
	"frozen":      func(u *unwell) { u.cut(u.follower, true) },
	"cut off":     func(u *unwell) { u.cut(u.follower, false) },
	"cannot call": func(u *unwell) { u.refuseCalls(u.follower) },
}

// oneSegment avoids rotations. Their syncs hold a mutex, and virtual time stands still for its waiters.
func oneSegment(cfg *Config) { cfg.Engine.SegmentBytes = 4 << 20 }

func withUnwellFollower(t *testing.T, test func(u *unwell)) {
	t.Parallel()
	for name, illness := range illnesses {
		t.Run(name, func(t *testing.T) {
			withLocking(t, func(l *locking) {
				u := &unwell{locking: l, slow: l.slowSegments(500 * time.Millisecond)}
				defer u.slow.Store(nil)
				u.follower = l.roles()[1]
				u.fallIll = func() { illness(u) }
				test(u)
			}, oneSegment)
		})
	}
}

func (u *unwell) hasSlowLink() bool { return strings.HasSuffix(u.t.Name(), "slow_link") }

// letWaitsLeave lets the time pass in which waits must leave the follower.
func (u *unwell) letWaitsLeave() {
	time.Sleep(leaveTime)
	if u.hasSlowLink() {
		time.Sleep(linkStall)
	}
}

func (u *unwell) options() client.Options {
	opts := client.Options{Dialer: u.client.DialContext}
	for _, m := range slices.Concat([]*rackMachine{u.follower}, u.machines) {
		if addr := netip.AddrPortFrom(m.ip, 7379).String(); !slices.Contains(opts.Addrs, addr) {
			opts.Addrs = append(opts.Addrs, addr)
		}
	}
	return opts
}

func (u *unwell) newClient() *client.Client {
	db, err := client.New(u.options())
	u.must(err)
	return db
}

// run runs a program until the test ends.
func (u *unwell) run(program func(db *client.Client)) {
	db, done := u.newClient(), make(chan struct{})
	go func() {
		defer close(done)
		program(db)
	}()
	u.stops = append(u.stops, func() {
		<-done
		_ = db.Close()
	})
}

// delays has the longest of some delays, and how many there were.
type delays struct {
	mu      sync.Mutex
	longest time.Duration
	count   int
}

func (d *delays) note(since time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.longest = max(d.longest, time.Since(since))
	d.count++
}

// noteSent notes the age of a value of keepSending.
func (d *delays) noteSent(value []byte) {
	sent, _ := strconv.ParseInt(string(value), 10, 64)
	d.note(time.Unix(0, sent))
}

func (d *delays) take() (longest time.Duration, count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	longest, count = d.longest, d.count
	d.longest, d.count = 0, 0
	return longest, count
}

// wantPrompt lets time pass, in which there must be so many delays, and only short ones.
func (u *unwell) wantPrompt(d *delays, length time.Duration, least int) {
	u.t.Helper()
	d.take()
	time.Sleep(length)
	if longest, count := d.take(); longest > promptly || count < least {
		u.t.Errorf("%d arrivals, want %d; the slowest took %v", count, least, longest)
	}
}

// keepSending sends the time with a command, four times a second.
func (u *unwell) keepSending(command string) {
	leader := u.leader()
	u.run(func(*client.Client) {
		for ; u.ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			leader.do(fmt.Sprint(command, " ", time.Now().UnixNano()))
		}
	})
}

// takeTurns lets programs share the lock, and notes for how long it is free.
func (u *unwell) takeTurns(programs int) *delays {
	idle := new(delays)
	var freed atomic.Int64
	freed.Store(time.Now().UnixNano())
	for range programs {
		u.run(func(db *client.Client) {
			for u.ctx.Err() == nil {
				if held := u.acquire(u.ctx, &contender{db: db}, lockTTL); held != nil {
					idle.note(time.Unix(0, freed.Load()))
					time.Sleep(100 * time.Millisecond)
					freed.Store(time.Now().UnixNano())
					_ = held.Release()
				}
			}
		})
	}
	return idle
}

func TestUnwellFollowerDelaysNoLock(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		idle := u.takeTurns(5)
		time.Sleep(time.Second)
		u.fallIll()
		u.wantPrompt(idle, 15*time.Second, 100)
	})
}

// Each run of "raftcask lock" has a new client.
func TestUnwellFollowerDelaysNoLockOfANewClient(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		u.keepSending("SET other")
		u.fallIll()
		time.Sleep(leaveTime)
		limit := promptly
		if u.hasSlowLink() {
			limit += 300 * time.Millisecond // without waiters, the follower does not know that it lags
		}
		for range 6 {
			holder, waiter := u.newClient(), u.newClient()
			began := time.Now()
			held, err := lock.Acquire(u.ctx, holder, "k", lockTTL)
			u.must(err)
			time.AfterFunc(time.Second, func() { _ = held.Release() })
			next, err := lock.Acquire(u.ctx, waiter, "k", lockTTL)
			u.must(err)
			if took := time.Since(began) - time.Second; took > limit {
				u.t.Errorf("two programs have waited for %v in all", took)
			}
			u.must(next.Release())
			_, _ = holder.Close(), waiter.Close()
		}
	})
}

func TestWaiterForALockFollowsTheLeader(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		held, waiter := u.take(), u.lineUp(1, lockTTL)[0]
		former := u.leader()
		former.do("RAFTCASK TRANSFER " + u.follower.name)
		u.await("the follower leads", func() bool { return u.leader() == u.follower })
		u.follower = former
		time.Sleep(2 * leaveTime)
		u.fallIll()
		time.Sleep(100 * time.Millisecond)
		u.must(held.Release())
		u.serve(promptly, waiter)
	})
}

// The client's only connection for writes leads to the former leader.
func TestHolderReleasesAtTheNewLeader(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		db := u.contender("").db
		held, err := lock.Acquire(u.ctx, db, "k", time.Hour)
		u.must(err)
		u.must(db.Set(u.ctx, "other", nil))
		former := u.leader()
		former.do("RAFTCASK TRANSFER " + u.follower.name)
		u.await("the follower leads", func() bool { return u.leader() == u.follower })
		u.follower = former
		time.Sleep(leaveTime)
		_, err = db.Get(u.ctx, "other") // the client learns who leads
		u.must(err)
		time.Sleep(time.Second)
		u.fallIll()
		began := time.Now()
		if u.must(held.Release()); time.Since(began) > promptly {
			u.t.Errorf("the release has taken %v", time.Since(began))
		}
	})
}

// watch notes the events of keepSending, until it has had so many or the test ends.
func (u *unwell) watch(db *client.Client, events int, ages *delays) {
	for changes, err := range db.WatchKeys(u.ctx, []string{"k"}) {
		if err != nil && u.ctx.Err() == nil {
			u.t.Errorf("the watch has ended: %v", err)
		}
		for _, e := range changes.Events {
			ages.noteSent(e.Value)
		}
		events -= len(changes.Events)
		if events <= 0 {
			return
		}
	}
}

func TestWatchesLeaveAnUnwellFollowerAndStayAway(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		var ages delays
		u.keepSending("SET k")
		u.run(func(db *client.Client) {
			var lasting sync.WaitGroup
			for range 3 {
				lasting.Go(func() { u.watch(db, math.MaxInt, &ages) })
				time.Sleep(100 * time.Millisecond)
			}
			for u.ctx.Err() == nil {
				u.watch(db, 2, &ages)
			}
			lasting.Wait()
		})
		u.await("a watch waits at the follower", func() bool { return u.follower.node().Group().Feed().InUse() })
		u.fallIll()
		u.letWaitsLeave()
		u.wantPrompt(&ages, 20*time.Second, 4*70)
	})
}

func TestQuietWatchLeavesAnUnwellFollower(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		var ages delays
		u.keepSending("SET other")
		u.run(func(db *client.Client) {
			var watches sync.WaitGroup
			for range 4 {
				watches.Go(func() { u.watch(db, math.MaxInt, &ages) })
				time.Sleep(100 * time.Millisecond)
			}
			watches.Wait()
		})
		u.await("a watch waits at the follower", func() bool { return u.follower.node().Group().Feed().InUse() })
		time.Sleep(time.Second)
		u.fallIll()
		time.Sleep(2 * leaveTime)
		u.keepSending("SET k")
		u.wantPrompt(&ages, time.Second, 3)
	})
}

func TestWaiterReturnsToALeaderThatRefusedAConnection(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		held, opts := u.take(), u.options()
		opts.Addrs = opts.Addrs[:1]
		leader := netip.AddrPortFrom(u.leader().ip, 7379).String()
		var refuses atomic.Bool
		opts.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == leader && refuses.Load() {
				return nil, errors.New("too many clients")
			}
			return u.client.DialContext(ctx, network, addr)
		}
		db, err := client.New(opts)
		u.must(err)
		defer db.Close()
		for range 3 { // the client gets its shared connections
			u.must(db.Set(u.ctx, "other", nil))
			time.Sleep(time.Second)
		}
		refuses.Store(true)
		waiter := &contender{db: db, result: make(chan *lock.Lock, 1)}
		go func() { waiter.result <- u.acquire(u.ctx, waiter, lockTTL) }()
		time.Sleep(time.Second)
		refuses.Store(false)
		time.Sleep(5 * time.Second)
		for _, u.follower = range u.roles()[1:] {
			if u.follower.node().Group().Feed().InUse() {
				break
			}
		}
		u.fallIll()
		u.must(held.Release())
		u.serve(promptly, waiter)
	})
}

func TestPopsLeaveAFormerLeaderThatIsUnwell(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		var ages delays
		former, next := u.leader(), u.follower
		u.follower = former
		u.run(func(db *client.Client) {
			for u.ctx.Err() == nil {
				if _, job, err := db.BLPop(u.ctx, "jobs"); err == nil {
					ages.noteSent(job)
				}
			}
		})
		time.Sleep(time.Second)
		former.do("RAFTCASK TRANSFER " + next.name)
		u.await("the follower leads", func() bool { return u.leader() == next })
		u.keepSending("RPUSH jobs")
		u.fallIll()
		time.Sleep(leaveTime)
		u.wantPrompt(&ages, 20*time.Second, 75)
	})
}

func TestSubscriberLeavesAnUnwellFollowerAndStaysAway(t *testing.T) {
	withUnwellFollower(t, func(u *unwell) {
		var ages delays
		var dials atomic.Int32
		u.keepSending("PUBLISH news")
		u.run(func(*client.Client) {
			for u.ctx.Err() == nil {
				dials.Add(1)
				u.subscribe(u.ctx, u.options(), &ages)
			}
		})
		u.wantPrompt(&ages, 3*time.Second, 10)
		u.fallIll()
		u.letWaitsLeave()
		u.wantPrompt(&ages, 20*time.Second, 75)
		if dials.Load() != 2 {
			u.t.Errorf("the subscriber has connected %d times", dials.Load())
		}
	})
}

// subscribe notes messages until its connection fails.
func (u *unwell) subscribe(ctx context.Context, opts client.Options, ages *delays) {
	conn, err := client.Dial(ctx, opts)
	if err != nil {
		return
	}
	defer conn.Close()
	for _, err = conn.Do(ctx, "SUBSCRIBE", "news"); err == nil; {
		var message any
		if message, err = conn.Receive(ctx); err == nil {
			ages.noteSent(message.([]any)[2].([]byte))
		}
	}
}

func TestLoneReachableFollowerServesWaitsAlthoughItLags(t *testing.T) {
	withLocking(t, func(l *locking) {
		u := &unwell{locking: l, slow: l.slowSegments(500 * time.Millisecond)}
		defer u.slow.Store(nil)
		u.follower = l.roles()[1]
		u.slow.Store(u.follower)
		opts := u.options()
		opts.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != opts.Addrs[0] {
				return nil, errors.New("the tunnel leads only to the follower")
			}
			return u.client.DialContext(ctx, network, addr)
		}
		var events, messages delays
		u.keepSending("SET k")
		u.keepSending("PUBLISH news")
		u.run(func(*client.Client) { u.subscribe(u.ctx, opts, &messages) })
		db, err := client.New(opts)
		u.must(err)
		u.run(func(*client.Client) {
			defer db.Close()
			u.watch(db, math.MaxInt, &events)
		})
		time.Sleep(20 * time.Second)
		for _, d := range []*delays{&events, &messages} {
			if _, count := d.take(); count < 65 || !u.follower.node().Group().Feed().Lagging() {
				u.t.Errorf("%d arrivals; the follower says that it lags: %v", count, u.follower.node().Group().Feed().Lagging())
			}
		}
	}, oneSegment)
}

func TestWatchesStaySpreadOverNodesThatAreEquallyWell(t *testing.T) {
	withLocking(t, func(l *locking) {
		syncTime := l.slowAllSyncs()
		defer syncTime.Store(0)
		u := &unwell{locking: l, follower: l.roles()[1]}
		distant := l.roles()[2]
		for _, m := range l.roles()[:2] {
			l.net.Delay(m.ip, distant.ip, 150*time.Millisecond)
			l.net.Delay(distant.ip, m.ip, 150*time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		u.keepSending("SET k")
		u.run(func(db *client.Client) {
			var watches sync.WaitGroup
			for range 9 {
				watches.Go(func() { u.watch(db, math.MaxInt, new(delays)) })
				time.Sleep(100 * time.Millisecond)
			}
			watches.Wait()
		})
		wantSpread := func(when string) {
			time.Sleep(15 * time.Second)
			for _, m := range l.machines {
				if !m.node().Group().Feed().InUse() {
					l.t.Fatalf("all watches have left %s %s", m.name, when)
				}
			}
		}
		wantSpread("while one node is distant")
		l.leader().do("RAFTCASK TRANSFER " + u.follower.name)
		wantSpread("after a transfer")
		syncTime.Store(int64(500 * time.Millisecond))
		wantSpread("on slow disks")
	}, oneSegment)
}

// slowAllSyncs restarts the nodes. Each sync then takes as long as the result says.
func (r *rack) slowAllSyncs() *atomic.Int64 {
	var each atomic.Int64
	r.kill(r.machines...)
	for _, m := range r.machines {
		m.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
				time.Sleep(time.Duration(each.Load()))
			}
			return nil
		}
	}
	r.start(r.machines...)
	r.awaitWhole()
	return &each
}
