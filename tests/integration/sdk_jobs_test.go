package integration

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// deafConn takes all replies while deaf is set, and passes none on.
type deafConn struct {
	net.Conn
	deaf *atomic.Bool
}

func (c deafConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if !c.deaf.Load() {
			return n, err
		}
		if err != nil {
			return 0, err
		}
	}
}

// abandonJob lets an SDK pop a new job of queue:abandoned, and closes it before it has the reply.
func abandonJob(t *testing.T, c *harness.Cluster) {
	var deaf atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return deafConn{conn, &deaf}, err
	}
	a, leader := c.Checklist.Application(), c.Leader()
	db, err := client.New(client.Options{Addrs: []string{leader.Resp}, TLS: a.TLS, Username: a.User, Password: a.Password, Dialer: dial})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.RPush(t.Context(), "queue:abandoned", []byte("job")); err != nil {
		t.Fatal(err)
	}
	deaf.Store(true)
	go func() { _, _ = db.LPop(t.Context(), "queue:abandoned") }() // Close ends it
	awaitLength(t, leader, "queue:abandoned", 0)
}

func awaitLength(t *testing.T, n *harness.Node, list string, want int64) {
	t.Helper()
	harness.Eventually(t, time.Minute, fmt.Sprint(list, " has the length ", want), func() error {
		if got := n.Ask("LLEN", list); got != want {
			return fmt.Errorf("it has %v", got)
		}
		return nil
	})
}

// popEachOnce lets workers drain queue:a, and causes an event meanwhile.
func popEachOnce(t *testing.T, db harness.SDK, event func()) {
	const workers, jobsEach = 8, 50
	jobs := make([][]byte, workers*jobsEach)
	for i := range jobs {
		jobs[i] = fmt.Append(nil, i)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := db.RPush(ctx, "queue:a", jobs...); err != nil {
		t.Fatal(err)
	}
	var seen sync.Map
	var running sync.WaitGroup
	popped := make(chan struct{}, len(jobs))
	for range workers {
		running.Go(func() {
			for range jobsEach {
				job, err := db.LPop(ctx, "queue:a")
				_, twice := seen.LoadOrStore(string(job), true)
				if err != nil || twice {
					t.Errorf("a pop got %q, %v; twice: %v", job, err, twice)
				}
				popped <- struct{}{}
			}
		})
	}
	for range jobsEach {
		<-popped
	}
	event()
	running.Wait()
}

func TestSDKNeitherLosesNorRepeatsJobsInAnElectionOverTLS(t *testing.T) {
	t.Parallel()
	c := harness.StartChecklistCluster(t, 3)
	popEachOnce(t, c.Checklist.Application().OpenSDK(t, c.Addrs()), c.Leader().Kill)
	abandonJob(t, c)
	awaitLength(t, c.Leader(), "queue:abandoned", 1) // by now, any earlier job would be back too
	wantReply(t, c.Leader().Ask("LLEN", "queue:a"), int64(0))
}
