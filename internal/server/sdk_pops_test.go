package server

import (
	"bytes"
	"context"
	"net"
	"strings"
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
