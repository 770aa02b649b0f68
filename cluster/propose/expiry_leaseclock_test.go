package propose

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

const sweepPause = 50 * time.Millisecond

// sweepingLeader returns a leader at feature level 2 that is past its first grace. The test must
// run in a bubble of synctest.
func sweepingLeader(t *testing.T, more ...func(*Options)) leaseLeader {
	p, r := testProposerAt(t, time.Now, func(o *Options) {
		o.Timeout = 1800 * time.Millisecond
		for _, change := range more {
			change(o)
		}
	})
	must(t, <-do(p, put(string(keyspace.Level), "2")))
	go p.SweepExpired(t.Context(), sweepPause)
	time.Sleep(leaseGrace)
	return leaseLeader{t, p, r}
}

// lastChange returns the number of the last entry that has written or deleted a key.
func (r *fakeRaft) lastChange(key string) (last int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, data := range r.entries {
		e := engine.Entry{Term: r.term, Data: data}
		_, _, err := e.Changes(func(c engine.Change) {
			if string(c.Key) == key {
				last = i + 1
			}
		})
		must(r.t, err)
	}
	return last
}

// holdLock grants a lease with the key "lock".
func (l leaseLeader) holdLock(ms int) (id string) {
	id = l.grant(ms)
	l.ask("SET lock v LEASE %s", id)
	return id
}

func (l leaseLeader) locked() bool {
	_, found := l.raft.store.Lookup([]byte("lock"))
	return found
}

// outages are the ways in which a cluster cannot take a renewal for some time.
var outages = map[string]func(l leaseLeader, d time.Duration){
	"no leader": func(l leaseLeader, d time.Duration) {
		l.SetTerm(0)
		time.Sleep(d)
		l.SetTerm(1)
	},
	"a slow commit": func(l leaseLeader, d time.Duration) {
		l.raft.setHold(true)
		time.Sleep(d)
		l.raft.release(nil)
	},
	"a stalled proposer": func(l leaseLeader, d time.Duration) {
		must(l.t, l.Pause(l.t.Context()))
		time.Sleep(d)
		l.Resume()
	},
}

func TestOutageDoesNotCountAgainstALease(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				l := sweepingLeader(t)
				id := l.holdLock(10_000)
				time.Sleep(3 * time.Second)
				outage(l, time.Minute)
				time.Sleep(6500 * time.Millisecond)
				if !l.locked() {
					t.Fatal("the outage has taken the lock of a holder that had time left")
				}
				if left := l.ask("LEASE INFO %s", id).Elems()[5].Int(); left < 250 || left > 850 {
					t.Errorf("LEASE INFO says that %d ms remain, want about 500", left)
				}
				time.Sleep(time.Second)
				if l.locked() {
					t.Error("the lease has outlived its time")
				}
			})
		})
	}
}

func TestOutageRightAfterTheFirstGrantDoesNotCount(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		time.Sleep(sweepPause / 2) // so that no tick comes in between
		l.holdLock(10_000)
		outages["no leader"](l, time.Minute)
		if time.Sleep(9 * time.Second); !l.locked() {
			t.Error("the outage has taken the lock of a holder that had time left")
		}
	})
}

// The renewal is sent at the last moment, and reaches the proposer only after the delay has ended.
func TestRenewalThatIsHeldUpIsNotTooLate(t *testing.T) {
	for name, outage := range outages {
		for _, delay := range []time.Duration{600 * time.Millisecond, 1500 * time.Millisecond, 8 * time.Second} {
			t.Run(fmt.Sprint(name, " for ", delay), func(t *testing.T) {
				vtime.Test(t, func(t *testing.T) {
					l := sweepingLeader(t)
					id := l.holdLock(1000)
					time.Sleep(990 * time.Millisecond)
					outage(l, delay)
					time.Sleep(delay / 6)
					if got := l.ask("LEASE RENEW %s", id); got.Int() != 1000 {
						t.Fatalf("a renewal that was sent in time got %v", got)
					}
				})
			})
		}
	}
}

func TestDeadHoldersLockComesFreeInARestlessCluster(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				l := sweepingLeader(t)
				l.holdLock(3000)
				for range 8 { // the lease and the longest grace take 5 s of working time
					time.Sleep(700 * time.Millisecond)
					outage(l, time.Second)
				}
				if l.locked() {
					t.Error("the lock of a dead holder is still taken")
				}
			})
		})
	}
}

func TestLeaseEndsOnTimeWhileManyKeysExpire(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		const keys = 10 * sweepStep
		must(t, <-do(l.Proposer, func(tx *Tx, _ int) {
			for i := range keys {
				_ = tx.Put(fmt.Append(nil, "k", i), nil, tx.Now()+990)
			}
		}))
		l.holdLock(1000)
		time.Sleep(900 * time.Millisecond)
		for l.locked() { // each entry takes 50 ms
			l.raft.setHold(true)
			time.Sleep(50 * time.Millisecond)
			l.raft.release(nil)
		}
		if left := l.raft.store.Len(); left < keys/4 {
			t.Errorf("the lease has waited for other keys: only %d of them were left", left)
		}
	})
}

func TestClusterWithoutLeasesWritesNoTicks(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		id := l.holdLock(500)
		time.Sleep(700 * time.Millisecond)
		if got := l.ask("LEASE RENEW %s", id); !strings.HasPrefix(got.Text(), "NOLEASE") {
			t.Fatalf("the lease has not ended on time: %v", got)
		}
		before := l.raft.count()
		time.Sleep(time.Minute)
		if n := l.raft.count() - before; n != 0 {
			t.Errorf("an idle cluster has written %d entries", n)
		}
	})
}

func renew(id string) func(tx *Tx) { return leaseCommand("RENEW " + id) }

// undone takes an operation back. A long command that has nearly renewed or ended a lease holds its
// renewals up.
func undone(op func(tx *Tx)) func(tx *Tx) {
	return func(tx *Tx) { tx.Try(func() bool { op(tx); return false }) }
}

func leaseCommand(args string) func(tx *Tx) {
	lease, _ := command.Find([]byte("LEASE"))
	call := command.Call{Args: bytes.Fields([]byte("LEASE " + args))}
	call.Spec, _ = lease.Sub(call.Args)
	call = call.By(command.Caller{})
	return func(tx *Tx) { call.Run(tx, nil) }
}

// wantHeld offers an operation that must wait for the long command.
func (l leaseLeader) wantHeld(op func(tx *Tx)) {
	l.t.Helper()
	if err := errors.Join(l.Offer(l.t.Context(), Proposal{N: 1, Eval: func(tx *Tx, _ int) { op(tx) }})...); HeldBy(err) == 0 {
		l.t.Fatalf("the lease is not frozen: %v", err)
	}
}

func TestDeadHoldersLeaseEndsOnTimeBesideALongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		l.holdLock(2000)
		alive, renewed, frozen := l.grant(2000), l.grant(2000), l.grant(2000)
		long := beginPaused(l.Proposer, func(tx *Tx) {
			lines("SET a v LEASE " + alive + "; SET b v LEASE " + frozen)(tx)
			undone(renew(alive))(tx)
			renew(renewed)(tx)
		}, nil)
		l.wantHeld(renew(alive))
		if time.Sleep(2200*time.Millisecond - longestTurn); l.locked() {
			t.Error("a dead holder keeps its lock, because a long command uses other leases")
		}
		time.Sleep(10 * time.Second)
		must(t, long.end())
		time.Sleep(3 * sweepPause)
		if _, found := l.raft.get("b"); found {
			t.Error("a lease that nobody has renewed outlasts the command that has frozen it")
		}
		time.Sleep(time.Second)
		for _, id := range []string{alive, renewed} {
			if got := l.ask("LEASE INFO %s", id); got.IsErr() {
				t.Errorf("a lease that was renewed in time has ended: %v", got)
			}
		}
		time.Sleep(time.Second)
		if _, found := l.raft.get("a"); found {
			t.Error("a spared lease has outlived its time")
		}
	})
}

func TestRenewalThatALongCommandHoldsOutlastsTheLeader(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		id := l.holdLock(2000)
		long := beginPaused(l.Proposer, undone(leaseCommand("REVOKE "+id)), nil)
		l.wantHeld(renew(id))
		time.Sleep(10 * time.Second)
		l.SetTerm(0)
		_ = long.end()
		l.long.spared.mu.Lock()
		clear(l.long.spared.until) // the next leader is another node
		l.long.spared.mu.Unlock()
		l.SetTerm(1)
		time.Sleep(time.Second)
		if got := l.ask("LEASE RENEW %s", id); got.Int() != 2000 {
			t.Errorf("a renewal that was sent in time got %v", got)
		}
	})
}

func TestEtcdLeaseOutlastsAHeldRenewalOnItsStream(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		var ttl int64
		etcd := func(verb mvcc.Verb, id int64) func(tx *Tx) {
			return func(tx *Tx) {
				r := mvcc.Request{Verb: verb, Lease: id, TTL: 2}
				if verb == mvcc.Renew {
					r.Then = []mvcc.Request{r}
				}
				if result, _ := mvcc.Run(command.EtcdRecords(tx), &r, "user"); verb == mvcc.Renew {
					ttl = result.Results[0].TTL
				}
			}
		}
		mustAll(t, do(l.Proposer, func(tx *Tx, _ int) { etcd(mvcc.Grant, 1)(tx); etcd(mvcc.Grant, 2)(tx) }))
		long := beginPaused(l.Proposer, undone(etcd(mvcc.Revoke, 1)), nil)
		l.wantHeld(etcd(mvcc.Renew, 1))
		time.Sleep(10 * time.Second)
		must(t, long.end())
		time.Sleep(3 * sweepPause)
		if mustAll(t, do(l.Proposer, func(tx *Tx, _ int) { etcd(mvcc.Renew, 2)(tx) })); ttl != 2 {
			t.Error("the lease has ended while its renewal waited behind another")
		}
	})
}

// The list reads all leases, also those that its user does not see.
func TestLongTransactionThatListsLeasesEndsNone(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		id := l.holdLock(2000)
		lease, _ := command.Find([]byte("LEASE"))
		list := command.Call{Args: bytes.Fields([]byte("LEASE LIST 10"))}
		list.Spec, _ = lease.Sub(list.Args)
		list = list.By(command.Caller{User: "other", Limited: true})
		long := beginPaused(l.Proposer, func(tx *Tx) { list.Run(tx, nil) }, nil)
		for range 10 {
			must(t, offerOp(l.Proposer, t, renew(id)))
			time.Sleep(time.Second)
		}
		must(t, long.end())
		if got := l.ask("LEASE RENEW %s", id); got.Int() != 2000 {
			t.Errorf("a renewal that was sent in time got %v", got)
		}
	})
}

func TestDeadHoldersLockEndsOnTimeBetweenFarNodes(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const trip, ttl = 320 * time.Millisecond, 10 * time.Second
		l := sweepingLeader(t, func(o *Options) { o.Gap = func() time.Duration { return testGap } })
		for ms := 1000; ms < 10_000; ms += 500 { // their ends take a round trip each
			l.grant(ms)
		}
		l.holdLock(int(ttl.Milliseconds()))
		began := time.Now()
		l.raft.setHold(true)
		for ; l.locked(); time.Sleep(testGap) {
			l.NoteStored()
			l.raft.releaseOlder(trip)
		}
		l.raft.release(nil)
		if took := time.Since(began); took < ttl || took > ttl+4*trip {
			t.Errorf("a lock of %v has ended after %v", ttl, took)
		}
	})
}

// restingLeader is a sweepingLeader at the level at which ticks rest, with an idle lease of an hour.
func restingLeader(t *testing.T) (l leaseLeader, idle string) {
	l = sweepingLeader(t)
	must(t, <-do(l.Proposer, put(string(keyspace.Level), fmt.Sprint(keyspace.FloorLevel))))
	idle = l.grant(3_600_000)
	time.Sleep(time.Second)
	return l, idle
}

func TestIdleLeaseCausesFewWrites(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l, idle := restingLeader(t)
		before := l.raft.count()
		time.Sleep(time.Minute)
		if n := l.raft.count() - before; n > 6 {
			t.Errorf("%d entries in a minute", n)
		}
		if left := l.ask("LEASE INFO %s", idle).Elems()[5].Int(); left != 3_600_000-61_000 {
			t.Errorf("%d ms remain after 61 s", left)
		}
	})
}

func TestShortLeaseThatBeginsInARestOutlastsAnOutage(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				l, _ := restingLeader(t)
				l.holdLock(2000)
				outage(l, time.Minute)
				if time.Sleep(1500 * time.Millisecond); !l.locked() {
					t.Fatal("the outage has taken the lock of a holder that had time left")
				}
				if time.Sleep(time.Second + leaseGrace); l.locked() {
					t.Error("the lease has outlived its time")
				}
			})
		})
	}
}

// The tick that would begin a rest is evaluated after the grant, but before that is applied.
func TestNoRestBeginsBesideAShortLeaseOnItsWay(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l, _ := restingLeader(t)
		must(t, <-do(l.Proposer, func(tx *Tx, _ int) {
			_ = tx.Put(keyspace.Timer([]byte("short")), nil, tx.Now()+2000)
			if rest := (ticking{tx, l.Proposer}).LeaseRest(); rest != 0 {
				t.Errorf("a rest of %d ms", rest)
			}
		}))
	})
}

func TestLongLeaseEndsOnTimeAcrossOutages(t *testing.T) {
	const ttl = 5 * time.Minute
	for name, outage := range outages {
		for _, length := range []time.Duration{time.Second, 10 * time.Minute} {
			t.Run(fmt.Sprint(name, " for ", length), func(t *testing.T) {
				vtime.Test(t, func(t *testing.T) {
					l, _ := restingLeader(t)
					l.holdLock(int(ttl.Milliseconds()))
					time.Sleep(time.Minute)
					outage(l, length)
					if time.Sleep(ttl - time.Minute - ttl/50); !l.locked() {
						t.Fatal("the outage has taken more than a fiftieth of the lease")
					}
					if time.Sleep(ttl/50 + 3*sweepPause); l.locked() {
						t.Error("the lease has outlived its time")
					}
				})
			})
		}
	}
}

// For a moment, a new leader has heard only from a follower whose disk has hung earlier.
func TestHangOfAFollowersDiskKeepsNoDeadHoldersLock(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var estimate atomic.Int64
		l := sweepingLeader(t, func(o *Options) { o.SlowCommit = func() time.Duration { return time.Duration(estimate.Load()) } })
		must(t, <-do(l.Proposer, put(string(keyspace.Level), fmt.Sprint(keyspace.FloorLevel))))
		l.holdLock(3000)
		estimate.Store(int64(7500 * time.Millisecond))
		time.Sleep(2 * command.LeaseTick)
		estimate.Store(0)
		if time.Sleep(3 * time.Second); l.locked() {
			t.Error("the lease has outlived its time")
		}
	})
}
