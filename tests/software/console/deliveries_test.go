package console

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// loseJobs pops three jobs of a list, and resets the connection in the middle of the reply. It
// gives the key another type, so the jobs stay unconfirmed until the caller deletes the key.
func loseJobs(t *testing.T, n *harness.Node, key string) {
	t.Helper()
	job := strings.Repeat("x", 2<<20) // more than the client's kernel acknowledges
	run(t, n, "RPUSH", key, job, job, job)
	conn, err := net.Dial("tcp", n.Resp)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "LPOP "+key+" 3\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	run(t, n, "SET", key, "text")
}

func TestQueuesShowWhatBecomesOfPoppedJobs(t *testing.T) {
	c := harness.StartCluster(t, 3, "--redeliver", "queue:lost,secret")
	n, own := c.Leader(), c.Follower()
	awaitLevel(t, own)
	b := openBrowser(t)
	enqueueJobs(t, n)
	fillStream(t, n, 0, "orders", "worker-2")
	loseJobs(t, n, "secret")
	loseJobs(t, n, "queue:lost")

	b.open(own, "/queues")
	b.sees(queue(0, "secret")+" .unconfirmed", "3")
	b.sees(queue(0, "queue:lost")+" .unconfirmed", "3")
	run(t, n, "DEL", "queue:lost")
	b.sees(queue(0, "queue:lost")+" .returned", "3")
	run(t, n, "DEL", "queue:lost")
	loseJobs(t, n, "queue:lost")
	b.sees(queue(0, "queue:lost")+" .unconfirmed", "3")
	if *screens != "" {
		b.shoot("deliveries")
	}
	b.resize(360, 740, 1)
	b.fits()
	b.fill("#filter", "secret")
	b.holds("document.querySelectorAll('.queues a').length === 1")

	t.Log("a reader learns nothing about other keys and databases")
	run(t, n, "ACL", "SETUSER", "reader", "on", ">password", "%R~queue:*", "+@read")
	run(t, n, "ACL", "SETUSER", "default", ">first")
	b.follow("/queues")
	b.fill("#user", "reader")
	b.fill("#password", "password"+kb.Enter)
	b.sees(queue(0, "queue:lost")+" .returned", "3")
	b.holds("import('./api.js').then(api => api.request('deliveries')).then(d => !/secret|celery|default/.test(JSON.stringify(d)))")
}
