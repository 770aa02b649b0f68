package propose

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func offerOp(p *Proposer, t *testing.T, op func(tx *Tx)) error {
	return errors.Join(p.Offer(t.Context(), Proposal{N: 1, Eval: func(tx *Tx, _ int) { op(tx) }})...)
}

// A renewal that waits is as bad as one that fails: the holder's library gives up.
func TestRenewalPassesALongCommandThatUsesItsLease(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := sweepingLeader(t)
		must(t, <-do(l.Proposer, put(string(keyspace.Level), "3")))
		etcd := func(r mvcc.Request) func(tx *Tx) {
			return func(tx *Tx) {
				if result, err := mvcc.Run(command.EtcdRecords(tx), &r, "user"); err != nil || r.Verb == mvcc.Renew && result.Results[0].TTL != 2 {
					t.Errorf("verb %d: %+v, %v", r.Verb, result, err)
				}
			}
		}
		records := l.raft.store.Len()
		id := l.holdLock(2000)
		must(t, offerOp(l.Proposer, t, etcd(mvcc.Request{Verb: mvcc.Grant, Lease: 1, TTL: 2})))
		long := beginPaused(l.Proposer, func(tx *Tx) {
			lines("SET other v LEASE " + id)(tx)
			etcd(mvcc.Request{Verb: mvcc.TimeToLive, Lease: 1})(tx)
			for i := range maxPrefixes + 1 {
				lines(fmt.Sprintf("DELPREFIX p%d/", i))(tx)
			}
		}, nil)
		for range 10 {
			must(t, offerOp(l.Proposer, t, renew(id)))
			must(t, offerOp(l.Proposer, t, etcd(mvcc.Request{Verb: mvcc.Renew, Then: []mvcc.Request{{Lease: 1}}})))
			time.Sleep(600 * time.Millisecond)
		}
		must(t, long.end()) // it writes the lease again, with its first deadline
		if time.Sleep(time.Second); !l.locked() {
			t.Error("the long command has undone the renewals")
		}
		time.Sleep(5 * time.Second)
		if left := l.raft.store.Len() - records; l.locked() || left != 2 { // the lease clock, and etcd's state
			t.Errorf("after the end of both leases, %d records are left", left)
		}
	})
}

func TestLockIsRenewedBesideALongCommandThatHasSeenOnlyItsValue(t *testing.T) {
	const renewal = "SET lock me IFEQ me PX 900000"
	for long, passes := range map[string]bool{
		"GET lock": true, "MGET a lock": true, "EXISTS lock": true, "KEYS *": true, "DBSIZE": true,
		"GET lock; PTTL lock": false, "GETREV lock": false, "GET lock; APPEND lock x": false, "RANGE lo": false,
	} {
		vtime.Test(t, func(t *testing.T) {
			p, _ := newLeveled(t)
			must(t, offer(p, "SET lock me PX 5000"))
			var left int64
			l := beginPaused(p, lines(long), func(tx *Tx) { left = new(callOf(0, "PTTL", "lock")).Run(tx, nil).Int() })
			for _, other := range []string{"SET lock you PX 900000", "SET lock me PX 100", "SET lock me", "DEL lock", renewal + "; APPEND lock x"} {
				if HeldBy(offer(p, other)) == 0 {
					t.Errorf("%s passes %s", other, long)
				}
			}
			if err := offer(p, renewal); (err == nil) != passes {
				t.Errorf("the renewal beside %s: %v", long, err)
			}
			if must(t, l.end()); (left > 5000) != passes {
				t.Errorf("at its end, %s sees that %d ms are left", long, left)
			}
		})
	}
}

func TestHashesAndSeveralLocksAreRenewedBesideALongCommand(t *testing.T) {
	for write, passes := range map[string]bool{
		"PEXPIRE hash 9000": true,
		"PEXPIRE a 9000; PEXPIRE b 9000; PEXPIRE hash 9000": true,
		"SET a me; SET b me; EXPIRE a 9; EXPIRE b 9":        true,
		"HSET hash me 1; PEXPIRE hash 9000":                 true,
		"PEXPIRE a 9000; PEXPIRE hash 100":                  false,
		"PEXPIRE a 9000; SET b you PX 9000":                 false,
		"PERSIST hash":                                      false,
		"HSET hash you 1; PEXPIRE hash 9000":                false,
		"DEL a; SET a you PX 5000; PEXPIRE a 9000":          false,
		"SET new me PX 5000; PEXPIRE new 9000":              false,
		"PEXPIRE lasting 5000; PEXPIRE lasting 9000":        false,
	} {
		vtime.Test(t, func(t *testing.T) {
			p, _ := newLeveled(t)
			must(t, offer(p, "SET a me PX 5000; SET b me PX 5000; HSET hash me 1; PEXPIRE hash 5000; SET lasting v"))
			l := beginPaused(p, lines("KEYS *; GET a"), nil)
			if err := offer(p, write); (err == nil) != passes {
				t.Errorf("%s: %v", write, err)
			}
			must(t, l.end())
		})
	}
}

func TestRenewalGoesFirstAndIsNeverSlow(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _ := testProposer(t, func(o *Options) { o.QueueBytes = 1000 })
		must(t, p.Pause(t.Context()))
		var order []string
		propose := func(name string, bytes int64) {
			err := errors.Join(p.Offer(t.Context(), Proposal{N: 1, Bytes: bytes, Renews: name == "renewal", Eval: func(tx *Tx, _ int) {
				order = append(order, fmt.Sprint(name, " slow: ", tx.Attempt(func() { tx.Spend(math.MaxInt32) }).Slow))
			}})...)
			if errors.Is(err, ErrOverloaded) != (name == "too much") {
				t.Errorf("%s: %v", name, err)
			}
		}
		for _, name := range []string{"write", "too much", "renewal"} {
			go propose(name, 600)
			synctest.Wait()
		}
		p.Resume()
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if want := []string{"renewal slow: false", "write slow: true"}; !slices.Equal(order, want) {
			t.Errorf("evaluated %q, want %q", order, want)
		}
	})
}
