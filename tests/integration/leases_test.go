package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestLeaseLivesThroughAnElectionAndEndsWithItsHolder: the keys of a holder that is alive stay when
// the leader dies. Those of a holder that has stopped go together.
func TestLeaseLivesThroughAnElectionAndEndsWithItsHolder(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	survivor := c.Others(leader)[0]
	hold := func(name string) (harness.SDK, *client.Lease) {
		db := harness.OpenSDK(t, c.Addrs())
		lease, err := db.Lease(t.Context(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			if err := db.Set(t.Context(), fmt.Sprint(name, i), nil, client.WithLease(lease)); err != nil {
				t.Fatal(err)
			}
		}
		return db, lease
	}
	db, alive := hold("alive") // first, so that it would end first without renewals
	stopped, lost := hold("stopped")
	_ = stopped.Close() // its renewals end
	leader.Kill()

	harness.Eventually(t, time.Minute, "the end of the lease", func() error {
		n, ok := survivor.Ask("EXISTS", "stopped0", "stopped1", "stopped2").(int64)
		if ok && n%3 != 0 {
			t.Fatalf("%d of the lease's 3 keys are left", n)
		}
		if !ok || n != 0 {
			return errors.New("the keys are still there")
		}
		return nil
	})
	if lost.Context().Err() == nil || alive.Context().Err() != nil {
		t.Fatalf("the contexts: %v of the ended lease, %v of the other", lost.Context().Err(), alive.Context().Err())
	}
	if n := survivor.Ask("DBSIZE"); n != int64(3) {
		t.Fatalf("%v keys, want those of the living holder", n)
	}
	if refused, ok := errors.AsType[*client.ServerError](db.Set(t.Context(), "late", nil, client.WithLease(lost))); !ok || refused.Code() != "NOLEASE" {
		t.Errorf("a key for the ended lease: %v", refused)
	}
	if err := alive.Revoke(t.Context()); err != nil || survivor.Ask("DBSIZE") != int64(0) {
		t.Errorf("Revoke has left keys: %v", err)
	}
	if err := alive.Revoke(t.Context()); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("a second Revoke: %v", err)
	}
}

// TestWaiterForALockWatchesIt: the holder is a client that knows nothing of watches. It dies without
// releasing the lock, and so does the leader.
func TestWaiterForALockWatchesIt(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	survivor := c.Others(leader)[0]
	survivor.Ask("SET", "job", "somebody else")
	acquired := make(chan error, 1)
	go func() {
		l, err := lock.Acquire(t.Context(), harness.OpenSDK(t, c.Addrs()).Client, "job", 5*time.Second)
		if err == nil {
			err = l.Release()
		}
		acquired <- err
	}()
	harness.Eventually(t, time.Minute, "the waiter sleeps in a watch", func() error {
		for _, n := range c.Nodes {
			if info, _ := n.Ask("INFO", "clients").(string); strings.Contains(info, "blocked_clients:1") {
				return nil
			}
		}
		return errors.New("no client is blocked")
	})
	leader.Kill()
	c.AwaitNextLeader(leader, harness.ReadyTimeout)
	harness.Eventually(t, time.Minute, "the lock is still the other client's, and expires", func() error {
		if reply := survivor.Ask("SET", "job", "somebody else", "IFEQ", "somebody else", "PX", "100"); reply != harness.SimpleString("OK") {
			return fmt.Errorf("%v", reply)
		}
		return nil
	})
	select {
	case err := <-acquired:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(time.Minute):
		t.Fatal("the waiter has not noticed that the lock is free")
	}
}

func TestLeaseAndLockPagesWork(t *testing.T) {
	t.Parallel()
	harness.Need(t, "redis-cli", "--version")
	c := harness.StartCluster(t, 1)
	wantInOrder(t, harness.RunPage(t, "leases.md", c.Nodes...), "OK\nOK\n10000\n", "svc/admin/a\t10.0.0.7:81\nsvc/web/a\t10.0.0.7:80\n2\n")
	wantInOrder(t, harness.RunPage(t, "locks.md", c.Nodes...),
		"leads with token ", "\ndone\nleads with token ", "\ndone\nleads with token ", "\ndone\n")
	wantInOrder(t, harness.RunPage(t, "transactions.md#Compare-and-set", c.Nodes...), "OK\nOK\nstale\n")
}

func TestCommandUnderALockEndsWithTheLock(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	locked := func(script string, flags ...string) harness.Result {
		script = "export RAFTCASK_ADDR=" + n.Resp + "\nraftcask lock job --ttl 3s " + strings.Join(flags, " ") + " -- sh -c '" + script + "'"
		return harness.RunShell(t, harness.TempDir(t), script)
	}
	if o := locked("exit 7"); o.Code != 7 || n.Ask("EXISTS", "job") != int64(0) {
		t.Errorf("a command that fails: %v", o)
	}
	if o := locked(`trap "" TERM; raftcask set job thief; sleep 240; echo survived`); o.Code != 1 || strings.Contains(o.Stdout, "survived") || !strings.Contains(o.Stderr, "was lost") {
		t.Errorf("a command whose lock is taken away: %v", o)
	}
	if o := locked("echo ran", "--wait 100ms"); o.Code != 1 || o.Stdout != "" || !strings.Contains(o.Stderr, "was not free") {
		t.Errorf("a lock that is taken: %v", o)
	}
}
