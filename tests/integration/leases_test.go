package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
	wantInOrder(t, harness.RunPage(t, "locks.md#Leases", c.Nodes...), "OK\nOK\n10000\n", "svc/admin/a\t10.0.0.7:81\nsvc/web/a\t10.0.0.7:80\n2\n")
	wantInOrder(t, harness.RunPage(t, "locks.md#From the command line", c.Nodes...),
		"leads with token ", "\ndone\nleads with token ", "\ndone\nleads with token ", "\ndone\n")
	wantInOrder(t, harness.RunPage(t, "transactions.md", c.Nodes...), "OK\nOK\nstale\n")
}

// TestFirstProgramsWorkWithTLSAndALogin: the programs that open the pages on the SDK and on locks
// need only the user and the variables that the SDK's page names.
func TestFirstProgramsWorkWithTLSAndALogin(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	file := func(name string) string { return filepath.Join(c.Dir, name) }
	makeCertificate(t, file("ca.crt"), file("tls.key"))
	n := c.Nodes[0]
	n.Flags = append(n.Flags, "--tls-cert", file("ca.crt"), "--tls-key", file("tls.key"))
	n.Start()
	harness.Eventually(t, harness.ReadyTimeout, "the node takes writes", func() error {
		o := harness.RunCLI(t, time.Minute, "set", "k", "v", "--addr", n.Resp, "--tls-ca", file("ca.crt"))
		if o.Code != 0 {
			return fmt.Errorf("%v", o)
		}
		return nil
	})
	for _, page := range []string{"go-sdk", "locks"} {
		program := onPage(t, page+".md", "(?s)```go\n(package main\n.*?)```")
		if err := os.WriteFile(file(page+".go"), []byte(program), 0o644); err != nil {
			t.Fatal(err)
		}
		build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", file(page), file(page+".go"))
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("the program of %s.md: %v\n%s", page, err, out)
		}
	}
	address := "export RAFTCASK_ADDR=" + n.Resp + "\n"
	administrator := address + "export RAFTCASK_TLS_CA=ca.crt\n" + onPage(t, "go-sdk.md", "(?s)```\n(raftcask secret .*?)```")
	variables := onPage(t, "go-sdk.md", "(?s)```\nexport RAFTCASK_ADDR=[^\n]*\n(.*?)```")
	o := harness.RunShell(t, c.Dir, "("+administrator+")\n"+address+variables+"raftcask do ACL WHOAMI\n./go-sdk\n./locks 2>&1")
	if o.Code != 0 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "app", "hello\n", "working with token ")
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
