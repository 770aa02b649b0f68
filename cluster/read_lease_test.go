package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/confirm"
)

// askedBy asks a voter to confirm the leader of a term, as that leader would. It also asks for a
// promise to elect nobody else for most of a minute.
func (g *Group) askedBy(t *testing.T, term uint64) error {
	t.Helper()
	leader := confirm.New(confirm.Options{
		Leading: func() (uint64, bool) { return term, true }, Voters: func() ([]string, bool) { return []string{"voter"}, false },
		Call:      (&Node{group: g}).HandleConfirm,
		Heartbeat: time.Minute, Leases: true, Clock: g.steady, Stalled: func() error { return nil }, Stats: &confirm.Stats{},
	})
	defer leader.Stop()
	return leader.Confirm(t.Context())
}

// withLeases starts a cluster of three with read leases.
func withLeases(t *testing.T, change func(cfg *Config)) (c *testCluster, leader, a, b *testNode) {
	t.Helper()
	c, leader, a, b = threeNodes(t, func(cfg *Config) {
		cfg.ReadLease = true
		if change != nil {
			change(cfg)
		}
	})
	c.write("k", "1")
	return c, leader, a, b
}

// awaitLease waits until the leader has a lease. The returned function reports whether this lease
// still holds.
func awaitLease(t *testing.T, leader *testNode) (held func() bool) {
	t.Helper()
	clustertest.While(t, "there is no lease", func() bool {
		if leader.group.ConfirmLeader(t.Context()) == nil {
			held = leader.group.Lease(t.Context())
		}
		return held == nil
	})
	return held
}

// awaitNoPromise waits until a voter is free to elect another leader.
func awaitNoPromise(t *testing.T, g *Group) {
	t.Helper()
	clustertest.While(t, "the voter has promised to elect nobody", g.voter.Promised)
}

// TestLeaseEndsBeforeAnotherLeaderWrites: otherwise the old leader would answer with old data. Here
// a node starts an election because of an order that a former leader sent long ago. In such an
// election, raft's voters give their votes although they have a leader.
func TestLeaseEndsBeforeAnotherLeaderWrites(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, next, _ := withLeases(t, nil)
		held := awaitLease(t, old)
		c.isolate(old, true)
		next.stand(t)
		c.writeWithout(old, "k", "2")
		if held() {
			t.Error("another leader has acknowledged a write, and the old one reads by its lease")
		}
	})
}

// TestTransferDoesNotWaitForPromises: the leader first releases the voters from their promises.
// Otherwise the next leader would get no votes.
func TestTransferDoesNotWaitForPromises(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, next, _ := withLeases(t, nil)
		held := awaitLease(t, leader)
		term := leader.group.term()
		if err := leader.group.Transfer(t.Context(), "x"); err == nil {
			t.Error("nobody is called x, and leads")
		}
		if held = awaitLease(t, leader); leader.group.term() != term {
			t.Error("the leader gave up its lease for good")
		}
		err := leader.group.instance().change(t.Context(), func() raft.IndexFuture { // while the voters still keep their promises
			if held() {
				t.Error("the voters change, and the leader still reads by the promises of those before")
			}
			return leader.group.instance().raft.AddVoter(raft.ServerID(next.ID()), raft.ServerAddress(next.ID()), 0, 0)
		})
		must(t, err)
		leader.group.instance().rounds.ReleaseVoters(t.Context(), leader.group.term())
		if err := leader.group.ConfirmLeader(t.Context()); err != nil { // clients can still read
			t.Fatal(err)
		}
		for _, n := range c.others(leader) {
			if err := n.group.askedBy(t, leader.group.term()); err != nil { // as if the leader had sent this request before the release
				t.Fatal(err)
			}
			if n.group.voter.Promised() {
				t.Errorf("%s still has to keep its promise", n.id)
			}
		}
		if held() {
			t.Error("the leader still has a lease")
		}
	})
}

// TestReplacedLeaderReleasesNobody: while a leader looked for a successor, another node took over.
// The new leader reads by the voters' promises. If the old one released the voters now, the new one
// would not know, and could read old data.
func TestReplacedLeaderReleasesNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var change atomic.Pointer[func(op string, a answerFields)]
		c, old, next, now := withLeases(t, func(cfg *Config) { cfg.Peers = answers{cfg.Peers, &change} })
		c.awaitValue(next, "k", "1") // the successor must have the whole log when it is first asked
		awaitNoPromise(t, next.group)
		awaitNoPromise(t, now.group)
		asked, answer := make(chan struct{}, 100), make(chan struct{})
		change.Store(new(func(op string, _ answerFields) {
			if op == opHolds {
				asked <- struct{}{}
				<-answer
			}
		}))
		transferred := make(chan error, 1)
		go func() { transferred <- old.group.Transfer(t.Context(), next.ID()) }()
		<-asked
		now.stand(t)
		clustertest.While(t, "the leader is not replaced yet", func() bool {
			return !now.group.IsLeader() || old.group.term() != now.group.term()
		})
		term := now.group.term()
		close(answer)
		if err := <-transferred; err != nil {
			t.Error(err)
		}
		for _, n := range c.others(now) {
			if err := n.group.askedBy(t, term); err != nil || !n.group.voter.Promised() {
				t.Errorf("the new leader reads by promises of %s, which does not keep them any more: %v", n.id, err)
			}
		}
	})
}

// TestTransferWhileClientsRead: reads must not get new promises during a transfer. Otherwise the
// next leader would get no votes, and there would have to be another election.
func TestTransferWhileClientsRead(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, _, _ := withLeases(t, nil)
		for range 5 {
			leader := c.leader()
			awaitLease(t, leader)
			term := leader.group.term()
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			for range 4 {
				clients.Go(func() {
					for ctx.Err() == nil {
						_ = leader.group.ConfirmLeader(ctx) // fails after the transfer
						time.Sleep(100 * time.Microsecond)  // or else the virtual clock would stand still
					}
				})
			}
			err := leader.group.Transfer(t.Context(), "")
			stop()
			clients.Wait()
			must(t, err)
			if now := c.leader().group.term(); now != term+1 {
				t.Errorf("the transfer took %d elections", now-term)
			}
		}
	})
}

// TestTransferToANodeThatHasJustStarted: such a node keeps the promises of its last process, but
// the leader can release the node from them.
func TestTransferToANodeThatHasJustStarted(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, next, _ := withLeases(t, nil)
		term := leader.group.term()
		c.kill(next)
		next = c.restart(next)
		c.awaitReady(next)
		next.group.instance().transport.Committed.Add(1) // as if the others had one more entry
		if !next.group.instance().othersMayHaveMore("", datadir.Watermark{}) {
			t.Error("it would help to elect a node without any entry, and asks nobody")
		}
		if err := next.group.askedBy(t, term); err != nil || !next.group.voter.Promised() {
			t.Fatalf("it gave no promise: %v", err)
		}
		must(t, leader.group.Transfer(t.Context(), next.ID()))
		if now := c.leader().group.term(); now != term+1 {
			t.Errorf("the transfer took %d elections", now-term)
		}
	})
}

// TestVoterPromisesBeforeItKnowsTheTerm: a voter may learn the leader's term just before it
// answers. Then the leader counts the promise, so the voter must have given one.
func TestVoterPromisesBeforeItKnowsTheTerm(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, _, voter, _ := withLeases(t, nil)
		g := voter.group
		awaitNoPromise(t, g)
		if err := g.askedBy(t, g.term()+1); !errors.Is(err, ErrNotConfirmed) {
			t.Fatalf("it has confirmed a leader of another term: %v", err)
		}
		if !g.voter.Promised() {
			t.Error("the voter gave no promise")
		}
	})
}

// TestPromiseDoesNotOutliveTheVotersRaft: a voter's raft is restarted just when the voter gives a
// promise, and the new raft votes for another node. Before this was fixed, the voter then answered
// with the term of the old raft. So the leader counted the promise, and read old values while the
// other node acknowledged writes.
func TestPromiseDoesNotOutliveTheVotersRaft(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var meanwhile atomic.Pointer[func()]
		c := newTestCluster(t, func(cfg *Config) {
			uptime := cfg.Host.SinceBoot
			cfg.ReadLease, cfg.Host.SinceBoot = true, func() (string, time.Duration) {
				if do := meanwhile.Swap(nil); do != nil {
					(*do)()
				}
				return uptime()
			}
		})
		voter := c.mustStart("n1", "", 3)
		voter.hearFrom(t, "old", 6)
		awaitNoPromise(t, voter.group) // a new process first keeps the promise that an earlier one may have given
		candidate, vote := rawTransport(t), raft.RequestVoteResponse{}
		meanwhile.Store(new(func() { // called when the voter reads its clock
			if err := voter.group.supervisor.restart(errors.New("test")); err != nil {
				t.Error(err)
			}
			req := raft.RequestVoteRequest{RPCHeader: headerOf("new"), Term: 7, LeadershipTransfer: true}
			if err := candidate.RequestVote("r", voter.raftAddr(), &req, &vote); err != nil {
				t.Error(err)
			}
		}))
		if err := voter.group.askedBy(t, 6); !vote.Granted || !errors.Is(err, ErrNotLeader) {
			t.Errorf("it has voted in term 7, %v, and promises the leader of term 6 not to: %v", vote.Granted, err)
		}
	})
}

// TestReadByLeaseKnowsHowAWriteEnded: a client is told that the outcome of its write is unknown,
// and reads the key. Meanwhile the leader loses its leadership and gets it back. Before this was
// fixed, the client got the old value, although the write was applied after all.
func TestReadByLeaseKnowsHowAWriteEnded(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disks := newCuttableDisks()
		c, _, _, _ := withLeases(t, disks.install)
		clustertest.Until(t, time.Minute, func() error {
			leader := c.leader()
			g, term := leader.group, leader.group.term()
			awaitLease(t, leader)
			release := disks.hang(t, leader.id, nil)
			defer release()
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			value := fmt.Sprint("of term ", term)
			errs := g.Propose(ctx, 1, 256, func(tx *Tx, _ int) { _ = tx.Put([]byte("k"), []byte(value), 0) })
			if err := errors.Join(errs...); !errors.Is(err, ErrUnknown) {
				return fmt.Errorf("the write ended with %w", err)
			}
			// The read waits for the write as long as this node leads.
			waits, lease := noticedContext{t.Context(), make(chan struct{}, 10)}, make(chan func() bool, 1)
			go func() { lease <- g.Lease(waits) }()
			select {
			case <-waits.asked:
			case <-lease:
				return errors.New("the lease was over")
			}
			leader.voteFor(t, "x", term+1)
			held := <-lease
			if held == nil {
				return errors.New("there is no lease")
			}
			if got, _ := leader.local("k"); got == value {
				return errors.New("the write was applied before the read")
			}
			release()
			disks.heal(leader.id)
			for !g.IsLeader() {
				leader.stand(t)
				time.Sleep(200 * time.Millisecond)
			}
			awaitLease(t, leader)
			if got, _ := leader.local("k"); got != value {
				return errors.New("the write was not applied")
			}
			if held() {
				t.Error("the read has not seen the write, which is applied, and counts")
			}
			return nil
		})
	})
}

// noticedContext tells when somebody waits for its end.
type noticedContext struct {
	context.Context
	asked chan struct{}
}

func (c noticedContext) Done() <-chan struct{} {
	select {
	case c.asked <- struct{}{}:
	default:
	}
	return c.Context.Done()
}

// slowChange is a change of the configuration that raft answers when the channel is closed.
type slowChange chan struct{}

func (c slowChange) Error() error { <-c; return nil }
func (slowChange) Index() uint64  { return 0 }

// TestLeaseOutlastsNoTwoChanges: somebody gives up a change of the voters while raft still stores
// it. The next change must wait, or it would end the lease while the old voters can still renew it.
func TestLeaseOutlastsNoTwoChanges(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		n := c.mustStart("n1", "", 1)
		c.awaitReady(n)
		slow, started := make(slowChange), 0
		change := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return n.group.instance().change(ctx, func() raft.IndexFuture { started++; return slow })
		}
		for started == 0 {
			_ = change(10 * time.Millisecond) // it gives up
		}
		if _ = change(10 * time.Millisecond); started > 1 {
			t.Error("a change began before the last one had ended")
		}
		close(slow)
		must(t, change(time.Minute))
	})
}

// TestStandbyReadsNoOldValueAfterALateTransfer: an order to take over arrives after the node has
// lost its vote. Before this was fixed, the standby could lead. The only voter needs no vote to
// replace it, so nothing made that voter keep its promise.
func TestStandbyReadsNoOldValueAfterALateTransfer(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, voter := oneNode(t, func(cfg *Config) { cfg.ReadLease = true })
		standby := c.mustStart("n2", "", 0, voter.GossipAddr())
		c.awaitReady(standby)
		c.write("k", "1")
		c.awaitValue(standby, "k", "1")
		clustertest.While(t, "the standby neither leads nor restarts raft", func() bool {
			if s := standby.group.instance(); s != nil && s.raft.State() == raft.Follower {
				standby.stand(t)
			}
			return standby.group.Counters().Restarts.Load() == 0 && standby.group.ConfirmLeader(t.Context()) != nil
		})
		held := standby.group.Lease(t.Context())
		c.isolate(standby, true)
		voter.stand(t)
		c.writeWithout(standby, "k", "2")
		if got, _ := standby.local("k"); held != nil && held() {
			t.Errorf("the value 2 is acknowledged, and the standby reads %s by its lease", got)
		}
		c.isolate(standby, false)
		c.awaitValue(standby, "k", "2")
	})
}
