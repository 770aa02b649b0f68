package integration

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// readsAt returns how many linearizable reads a node has answered itself, as a follower.
func readsAt(n *harness.Node) float64 {
	reads, _ := n.Metric("raftcask_follower_reads_total")
	return reads
}

func TestFollowersAnswerReadsThemselves(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 4, "--voters", "3") // one of them has no vote
	awaitReceipts(t, c)
	leader := c.Leader()
	writer := harness.DialRedis(t, leader.Resp)
	for _, n := range c.Others(leader) {
		reader := harness.DialRedis(t, n.Resp)
		for i := 0; i < 50 || readsAt(n) == 0 && i < 2000; i++ {
			writer.Do("SET", "k", strconv.Itoa(i))
			if got := reader.Do("GET", "k"); got != strconv.Itoa(i) {
				t.Fatalf("%s shows %v after %d was acknowledged", n.ID, got, i)
			}
		}
		if readsAt(n) == 0 {
			t.Errorf("%s has answered no read itself", n.ID)
		}
		for range 20 { // a key that is gone at the leader is gone here too, and stays so
			writer.Do("SET", "brief", "v", "PX", "3")
			for writer.Do("PTTL", "brief") != int64(-2) && reader.Do("GET", "brief") != nil {
				continue
			}
			if here, there := reader.Do("GET", "brief"), writer.Do("GET", "brief"); here != nil || there != nil {
				t.Fatalf("an expired key is %v at %s, and %v at the leader", here, n.ID, there)
			}
		}
	}
}

// farConn is a connection to a node far away.
type farConn struct{ net.Conn }

func (c farConn) Write(b []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return c.Conn.Write(b)
}

func TestSDKSpreadsReadsOrPrefersTheNearestNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitReceipts(t, c)
	leader := c.Leader()
	leader.Ask("SET", "k", "v")
	near, far := c.Others(leader)[0], c.Others(leader)[1]
	db, err := client.New(client.Options{Addrs: c.Addrs(), Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil && addr != near.Resp {
			conn = farConn{conn}
		}
		return conn, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	// share reads six times, and returns how many of these reads each follower has got.
	share := func(db *client.Client) string {
		gets := func(n *harness.Node) (count int) {
			_, stats, _ := strings.Cut(fmt.Sprint(n.Ask("INFO", "commandstats")), "cmdstat_get:calls=")
			_, _ = fmt.Sscanf(stats, "%d", &count) // 0 before the first GET
			return count
		}
		atNear, atFar := gets(near), gets(far)
		for range 6 {
			if value, err := db.Get(t.Context(), "k"); string(value) != "v" {
				t.Fatalf("GET: %q, %v", value, err)
			}
		}
		return fmt.Sprint(gets(near)-atNear, gets(far)-atFar)
	}
	for want, db := range map[string]*client.Client{"0 0": db, "2 2": db.With(client.SpreadReads()), "6 0": db.With(client.NearestReads())} {
		harness.Eventually(t, time.Minute, "the followers get "+want+" of six reads", func() error {
			if got := share(db); got != want {
				return fmt.Errorf("they get %s", got)
			}
			return nil
		})
	}
}
