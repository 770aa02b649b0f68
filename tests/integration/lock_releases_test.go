package integration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// noteTokenTwice is the work of a holder. Two holders at a time would mix their lines.
const noteTokenTwice = `echo $LOCK_TOKEN >> "$0"; sleep 0.01; echo $LOCK_TOKEN >> "$0"`

func TestLockIsSharedWithRelease012(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, "0.12")
	for name, program := range map[string]string{"old cluster": old, "new cluster": ""} {
		t.Run(name, func(t *testing.T) {
			c := harness.NewCluster(t, 3)
			for _, n := range c.Nodes {
				n.Program = program
			}
			c.StartAll()
			c.WaitReady()
			if program == old {
				awaitStatus(t, c.Nodes[0], "feature level 7")
			} else {
				awaitHighestLevel(t, c.Nodes[0])
			}
			db := openForLocks(t, c)
			file := filepath.Join(t.TempDir(), "tokens")
			asOld := func(ctx context.Context) error {
				return exec.CommandContext(ctx, old, "lock", "k", "--addr", c.AddrList(), "--", "sh", "-c", noteTokenTwice, file).Run()
			}
			asNew := func(ctx context.Context) error {
				return lock.Lead(ctx, db, "k", 10*time.Second, func(_ context.Context, token int64) error {
					return exec.Command("env", fmt.Sprint("LOCK_TOKEN=", token), "sh", "-c", noteTokenTwice, file).Run()
				})
			}
			repeatUntilEachHasRun(t, 20, asOld, asOld, asOld, asOld, asNew, asNew, asNew, asNew)
			wantRisingPairs(t, file)
		})
	}
}

func TestLocksFor100000NamesLeaveNoKey(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 100,000 locks")
	}
	t.Parallel()
	db := openForLocks(t, harness.StartCluster(t, 1))
	var workers sync.WaitGroup
	for worker := range 100 {
		workers.Go(func() {
			var last int64
			rises := func(_ context.Context, token int64) error {
				if token <= last {
					return fmt.Errorf("token %d follows %d", token, last)
				}
				last = token
				return nil
			}
			for i := range 1001 { // the first name comes again
				name := fmt.Sprintf("order:%d:%d", worker, i%1000)
				err := lock.Lead(t.Context(), db, name, time.Minute, rises)
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	harness.Eventually(t, 10*time.Second, "no key is left", func() error {
		n, err := db.Len(t.Context())
		if n > 0 {
			return fmt.Errorf("%d keys", n)
		}
		return err
	})
}

func openForLocks(t *testing.T, c *harness.Cluster) *client.Client {
	db, err := client.New(client.Options{Addrs: c.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() }) // never fails
	return db
}

// repeatUntilEachHasRun keeps all functions running, until the slowest has run often enough.
func repeatUntilEachHasRun(t *testing.T, times int, all ...func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var behind atomic.Int64
	behind.Store(int64(len(all)))
	counts := make([]int, len(all))
	var running sync.WaitGroup
	for i, run := range all {
		running.Go(func() {
			for behind.Load() > 0 {
				if err := run(ctx); err != nil {
					t.Errorf("contender %d: %v", i, err)
					cancel()
					return
				}
				counts[i]++
				if counts[i] == times {
					behind.Add(-1)
				}
			}
		})
	}
	running.Wait()
	t.Log("runs of each contender:", counts)
}

func wantRisingPairs(t *testing.T, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var last, began, ended int64
	for rest := strings.NewReader(strings.TrimSpace(string(text))); rest.Len() > 0; last = began {
		_, err := fmt.Fscan(rest, &began, &ended)
		if err != nil || began != ended || began <= last {
			t.Fatalf("after token %d come %d and %d: %v", last, began, ended, err)
		}
	}
}
