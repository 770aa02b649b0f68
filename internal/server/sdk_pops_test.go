package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
)

// dyingConn belongs to a program that is killed just after it has sent a pop.
type dyingConn struct {
	net.Conn
	dead *atomic.Bool
}

func (c dyingConn) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return 0, net.ErrClosed
	}
	if bytes.Contains(p, []byte("POP")) {
		c.dead.Store(true)
		defer c.Close()
	}
	return c.Conn.Write(p)
}

func TestJobOfAKilledSDKWorkerReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.leader().do("ACL SETUSER worker on >secret +@list ~queue:*")
		r.leader().do("RPUSH queue:a a b c")
		for _, m := range r.roles()[:2] {
			for _, pop := range [][]any{{"LPOP", "queue:a", 2}, {"BRPOP", "queue:a", 1}} {
				var dead atomic.Bool
				dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
					conn, err := r.client.DialContext(ctx, network, addr)
					return dyingConn{conn, &dead}, err
				}
				db, err := client.New(client.Options{Addrs: []string{m.ip.String()}, Dialer: dial, Username: "worker", Password: "secret"})
				if err != nil {
					r.t.Fatal(err)
				}
				got, err := db.Do(r.t.Context(), pop...)
				if err == nil || !dead.Load() {
					r.t.Errorf("the killed worker got %v, %v", got, err)
				}
				_ = db.Close()
				time.Sleep(jobsAreBack)
				r.wantList(0, "queue:a", "a b c")
			}
		}
	})
}

func TestClosingTheSDKNeitherLosesNorRepeatsJobs(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		const jobs = 200
		r.moveApart(10 * time.Millisecond)
		for _, queue := range []string{"queue:a", "unprotected"} {
			r.leader().do("RPUSH " + queue + strings.Repeat(" job", jobs))
			db := r.sdks(1)[0]
			var taken atomic.Int64
			for worker := range 4 {
				go func() {
					pop := [][]any{{"LPOP", queue}, {"BLPOP", queue, 1}}[worker%2]
					for {
						if _, err := db.Do(r.t.Context(), pop...); err != nil {
							return
						}
						if n := taken.Add(1); n == 20 {
							time.AfterFunc(5*time.Millisecond, func() { _ = db.Close() })
						}
					}
				}()
			}
			time.Sleep(2 * jobsAreBack)
			r.wantList(0, queue, strings.TrimSpace(strings.Repeat("job ", jobs-int(taken.Load()))))
		}
		r.wantNoDeliveries()
	})
}

// tunnel stands between an SDK and the nodes. Like a proxy, it takes all replies and sends no reset.
type tunnel struct {
	r *rack
	// onJob is called for each piece of a reply with the word "payload", and may drop that piece.
	onJob func() (passes bool)
	// While down is set, nothing reaches the nodes.
	down atomic.Bool
}

func (t *tunnel) sdk(database int) *client.Client {
	db, err := client.New(client.Options{Addrs: []string{t.r.leader().ip.String()}, Dialer: t.dial, Database: database, Timeout: time.Minute})
	if err != nil {
		t.r.t.Fatal(err)
	}
	return db
}

func (t *tunnel) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := t.r.client.DialContext(ctx, network, addr)
	return tunnelConn{conn, t}, err
}

// breakAtFirstJob takes the tunnel down when the first job comes. It closes the returned channel then.
func (t *tunnel) breakAtFirstJob(passes bool) <-chan struct{} {
	broken := make(chan struct{})
	var seen atomic.Bool
	t.onJob = func() bool {
		later := seen.Swap(true)
		if !later {
			t.down.Store(true)
			close(broken)
		}
		return later || passes
	}
	return broken
}

type tunnelConn struct {
	net.Conn
	t *tunnel
}

func (c tunnelConn) Write(p []byte) (int, error) {
	if c.t.down.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c tunnelConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !bytes.Contains(p[:n], []byte("payload")) || c.t.onJob == nil {
		return n, err
	}
	passes := c.t.onJob()
	if passes {
		return n, err
	}
	_, _ = io.Copy(io.Discard, c.Conn) // until either side closes
	return 0, io.EOF
}

func (r *rack) wantPop(db *client.Client, want string) {
	r.t.Helper()
	got, err := db.LPop(r.t.Context(), "queue:a")
	if string(got) != want || err != nil {
		r.t.Errorf("the SDK pops %.20q, %v; want %.20q", got, err, want)
	}
}

func TestJobThatTheSDKGivesUpBehindAProxyReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.leader().dial("SELECT 3", "RPUSH queue:a payload")
		for round := range 4 { // more than delivery.MaxResets
			swallowing := tunnel{r: r, onJob: func() bool { return false }}
			db := swallowing.sdk(3)
			ctx, cancel := context.WithCancel(r.t.Context())
			stop := []func(){cancel, func() { _ = db.Close() }}[round%2]
			time.AfterFunc(time.Second, stop)
			if _, err := db.LPop(ctx, "queue:a"); !errors.Is(err, client.ErrOutcomeUnknown) {
				r.t.Errorf("the pop ends with %v", err)
			}
			_ = db.Set(r.t.Context(), "next write", nil) // it must not confirm the job
			time.Sleep(jobsAreBack)
			r.wantList(3, "queue:a", "payload")
			cancel()
			_ = db.Close()
		}
	})
}

func TestSDKGetsAProtectedJobExactlyOnceInAFailover(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		for _, c := range []struct {
			replyPasses bool
			away        time.Duration
		}{{true, 0}, {false, 0}, {false, jobsAreBack}} {
			leader, way := r.leader(), tunnel{r: r}
			leader.dial("SELECT 3", "RPUSH queue:a payload other")
			broken := way.breakAtFirstJob(c.replyPasses)
			db := way.sdk(3)
			var worker sync.WaitGroup
			worker.Go(func() { r.wantPop(db, "payload") })
			<-broken
			r.kill(leader)
			time.Sleep(c.away)
			way.down.Store(false)
			worker.Wait()
			time.Sleep(2 * jobsAreBack)
			r.wantList(3, "queue:a", "other")
			r.wantPop(db, "other")
			_ = db.Close()
			r.wantNoDeliveries()
			r.start(leader)
			r.awaitWhole()
		}
	})
}

func TestSDKFetchesALostReplyOnFullDisks(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		jobs := []string{"payload", "payload" + strings.Repeat("x", 10_000)}
		r.leader().dial("RPUSH queue:a first "+strings.Join(jobs, " "), "LPOP queue:a")
		r.fillDisks(r.machines...)
		for _, job := range jobs {
			var seen atomic.Bool
			way := tunnel{r: r, onJob: func() bool { return seen.Swap(true) }}
			db := way.sdk(0)
			r.wantPop(db, job)
			_ = db.Close()
		}
		r.wantNoDeliveries()
		r.wantList(0, "queue:a", "")
	})
}

func TestJobThatTheSDKHasDoesNotReturn(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.leader().do("RPUSH queue:a own exits payload")
		exiting := tunnel{r: r}
		db := exiting.sdk(0)
		defer db.Close()
		if _, err := db.Do(r.t.Context(), "ONCE", "mine", 1, "LPOP", "queue:a"); err != nil {
			r.t.Error(err)
		}
		r.wantPop(db, "exits")
		exiting.down.Store(true) // the program exits without Close

		pausing := tunnel{r: r, onJob: func() bool {
			for _, m := range r.machines {
				m.do("CLIENT PAUSE 15000 WRITE")
			}
			return true
		}}
		paused := pausing.sdk(0)
		defer paused.Close()
		r.wantPop(paused, "payload")
		time.Sleep(3 * jobsAreBack)
		r.wantList(0, "queue:a", "")
		r.wantNoDeliveries()
	})
}

func TestClientConfirmsItsJobsThroughAnyNode(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m, other := r.roles()[1], r.roles()[2]
		c := m.dial("CLIENT CAPA REDELIVER", "SELECT 2", "RPUSH queue:a confirmed fetched abandoned", "RPUSH semaphore token")
		for slot := range 4 {
			c.send(fmt.Sprintf("ONCE ack:%d 7 BLPOP queue:a semaphore 1", slot)).next()
		}
		_ = c.Close()
		other.do("ONCE ack:0 8") // without the capability, as through a node of 0.10
		c = other.dial("CLIENT CAPA REDELIVER", "SELECT 2")
		for range 4 {
			time.Sleep(3 * time.Second)
			c.send("ONCE ack:1 7").gets("queue:a fetched")
		}
		c.send("ONCE ack:1 8").next()
		r.wantNoDeliveries()
		r.wantList(2, "queue:a", "abandoned")
		r.wantList(2, "semaphore", "")
	})
}

func TestJobOfABatchThatWaitsComesOnce(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		for _, c := range []struct {
			name         string
			waits, secs  int
			lost, killed bool
		}{
			{name: "one try", waits: 15, secs: 1},
			{name: "several tries", waits: 1, secs: 10},
			{name: "job from its receipt", waits: 15, secs: 1, lost: true},
			{name: "killed worker", waits: 15, secs: 1, killed: true},
		} {
			r.t.Log(c.name)
			r.leader().dial("SELECT 3", "DEL queue:a", "RPUSH queue:a payload")
			var seen atomic.Bool
			way := tunnel{r: r, onJob: func() bool { return seen.Swap(true) || !c.lost }}
			db := way.sdk(3)
			var b client.Batch
			b.Do("LPOP", "queue:a")
			for range c.waits {
				b.Do("BLPOP", "queue:empty", c.secs)
			}
			left := ""
			if c.killed {
				left = "payload"
				time.AfterFunc(3*time.Second, func() { way.down.Store(true) })
			}
			results, err := db.Run(r.t.Context(), &b)
			if err != nil || results[0].Value != "payload" {
				r.t.Errorf("the batch gives %v, %v", results, err)
			}
			_ = db.Close()
			r.wantNoDeliveries()
			r.wantList(3, "queue:a", left)
		}
	})
}

func TestSDKConfirmsWithOnlyTheRightToPop(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.leader().dial("ACL SETUSER worker on >secret +lpop ~queue:*", "RPUSH queue:a a a")
		for _, m := range r.roles()[:2] {
			db, err := client.New(client.Options{Addrs: []string{m.ip.String()}, Dialer: r.client.DialContext, Username: "worker", Password: "secret"})
			if err != nil {
				r.t.Fatal(err)
			}
			r.wantPop(db, "a")
			_ = db.Close()
			r.wantNoDeliveries()
		}
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", "")
	})
}
