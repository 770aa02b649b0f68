package console

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

var (
	screens = flag.String("screens", "", "write a picture of each page in each state into this `directory`")
	picture = flag.String("picture", "", "write the picture for the README to this `file`; takes two minutes")
)

func (b *tab) save(path string) {
	b.t.Helper()
	if !filepath.IsAbs(path) {
		path = filepath.Join(here, path)
	}
	image, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(path, image, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// shoot saves the page three times: light, dark, and at 360 pixels.
func (b *tab) shoot(name string) {
	b.t.Helper()
	const drawn = "new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))"
	b.save(filepath.Join(*screens, name+".png"))
	b.eval("document.documentElement.dataset.theme = 'dark'")
	b.save(filepath.Join(*screens, name+"-dark.png"))
	b.eval("document.documentElement.dataset.theme = 'light'")
	b.resize(360, 740, 1)
	b.eval(drawn)
	b.fits()
	b.save(filepath.Join(*screens, name+"-360.png"))
	b.resize(1280, 800, 1)
	b.eval(drawn)
}

// fillShop stores the keys of a small application.
func fillShop(t *testing.T, n *harness.Node) {
	run(t, n, "MSET", "config/checkout", `{"currency":"EUR","retries":3,"timeout_ms":2500,"providers":["card","invoice"],"limits":{"order":5000,"day":20000}}`,
		"config/search", `{"replicas":2}`, "config/motd", "Maintenance on Sunday, 02:00 UTC.", "config/flags/new-cart", "on", "config/tls/ticket-key", "\x8f\x01\xfe\x10binary\x00\xc3\x28 and more of it",
		"config/caf\xe9", "a key in Latin-1", "locks/billing", "worker-7", "schema-version", "42")
	run(t, n, "EXPIRE", "config/checkout", "86000")
	n.Ask("HSET", "config/limits", "api", "1200", "export", "10", "search", "300")
	for i := range 3 {
		n.Ask("XADD", "config/audit", "*", "user", "ada", "change", fmt.Sprint("retries = ", i+1))
	}
	for batch := range 40 {
		args := []string{"MSET"}
		for i := range 500 {
			args = append(args, fmt.Sprintf("orders/%06d", 500*batch+i), harness.Filler[:400])
		}
		run(t, n, args...)
	}
}

// startShop runs real Sidekiq and Celery workers behind a backlog, and adds a stream, leases, a lock
// and users.
func startShop(t *testing.T, n *harness.Node) {
	t.Setenv("TASKS", "400")
	enqueueJobs(t, n)
	fillStream(t, n, 0, "orders:events", "worker-2")
	startProgram(t, n, "ruby", "shop.rb", "flow")
	startProgram(t, n, "sidekiq", "--require", "./shop.rb", "--concurrency", "4", "-q", "payments,1", "-q", "default,1", "-q", "mailers,1")
	startProgram(t, n, "/usr/bin/python3", "-m", "celery", "--app", "reports", "worker", "--pool", "solo")
	for i := range 3 {
		run(t, n, "SET", fmt.Sprint("services/web/", i), fmt.Sprintf("10.0.0.%d:80", 7+i), "LEASE", run(t, n, "LEASE", "GRANT", "600000").(string))
	}
	session := run(t, n, "CONSUL", "GRANT", "900000", "0", "RELEASE", `{"Name":"patroni","Node":"db2"}`).(string)
	run(t, n, "CONSUL", "WRITE", "lock", "services/postgres/leader", "db2", "0", "0", session)
	harness.StartCLI(t, "lock", "nightly-report", "--addr", n.Resp, "--", "tail", "-f", "/dev/null")
	run(t, n, "ACL", "SETUSER", "viewer", "on", ">password", "+raftcask|overview", "+select", "+@read", "%R~*")
	run(t, n, "ACL", "SETUSER", "shop", "on", ">old", ">new", "+@all", "-@dangerous", "~orders/*", "~sessions/*", "%R~config/*", "&events")
}

// startTraffic lets clients read and write at a rate that rises and falls, until the test ends.
func startTraffic(t *testing.T, c *harness.Cluster, clients int) {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	db := harness.OpenSDK(t, c.Addrs())
	t.Cleanup(func() {
		cancel()
		workers.Wait()
	})
	for range clients {
		workers.Go(func() {
			for begin := time.Now(); ctx.Err() == nil; {
				key := fmt.Sprintf("sessions/%04x", rand.IntN(1<<14))
				if rand.IntN(4) == 0 { // errors are expected while nodes fail
					_ = db.Set(ctx, key, []byte(`{"user":1042,"cart":[17,23]}`))
				} else {
					_, _ = db.Get(ctx, key)
				}
				wave := 1 + 0.25*math.Sin(time.Since(begin).Seconds()/37)
				harness.Sleep(ctx, time.Duration(rand.ExpFloat64()*wave*float64(25*time.Millisecond)))
			}
		})
	}
}

// TestScreens makes pictures for whoever changes the look of the console.
func TestScreens(t *testing.T) {
	if *screens == "" {
		t.Skip("needs -screens")
	}
	c, network := harness.NewOnNetwork(t, 3)
	for _, n := range c.Nodes {
		harness.PutOnMachine(n)
	}
	c.StartAll()
	c.WaitReady()
	leader, own := c.Leader(), c.Follower()
	third := c.Others(leader, own)[0]
	awaitLevel(t, own)
	b := openBrowser(t)
	b.open(own, "/")
	page := func(name, link, text string) {
		t.Helper()
		b.follow(link)
		b.sees("body", text)
		b.shoot(name)
	}
	page("empty-overview", "/", "Writes are safe")
	page("empty-keys", "/keys", "no keys yet")
	page("empty-queues", "/queues", "No queue")
	page("empty-write", "/write", "Follow one")
	run(t, own, "CONFIG", "SET", "slowlog-log-slower-than", "1000")
	fillShop(t, own)
	harness.DialRedis(t, own.Resp).Do("CLIENT", "SETNAME", "billing-worker")
	startTraffic(t, c, 8)
	b.click("#follow", "")
	page("write", "/write", "It is stored on")
	startShop(t, own)
	b.follow("/queues")
	harness.Sleep(t.Context(), 30*time.Second) // the charts show time
	page("queues", "/queues", "Sidekiq")
	page("sidekiq", "/keys?db=1&key=queue:mailers&order=reversed", "OrderMailer")
	page("retry", "/keys?db=1&key=retry", "ChargeCard")
	b.click("#value summary", "")
	b.shoot("job")
	page("celery", "/keys?db=2&key=reports", "monthly")
	page("results", "/keys?db=3", "celery-task-meta-")
	page("entries", "/keys?key=orders:events", "paid")
	page("groups", "/keys?key=orders:events&view=groups&group=billing", "worker-2")
	page("leases", "/leases", "nightly")
	page("leased", "/keys?key=services/web/1", "with its lease")
	page("users", "/users", "viewer")
	page("activity", "/activity", "billing-worker")
	page("keys", "/keys?prefix=config/", "checkout")
	page("hex", "/keys?key=config/tls/ticket-key", "000010")
	page("hash", "/keys?key=config/limits", "export")
	page("stream", "/keys?key=config/audit", "retries")
	page("json", "/keys?key=config/checkout", "currency")
	b.click("#edit", "")
	run(t, own, "SET", "config/checkout", `{"currency":"EUR","retries":5,"timeout_ms":2500,"providers":["card","invoice"],"limits":{"order":5000,"day":20000}}`)
	b.click("#save", "")
	b.sees("#conflict", "Conflict")
	b.shoot("conflict")
	b.press(kb.Escape)
	page("node", "/node?id="+third.ID, "Applied entry")
	b.click("#remove", "")
	b.shoot("remove")
	page("healthy", "/", "Writes are safe")

	third.Machine.Fault(harness.FullDisk)
	page("full-disk", "/", "is full")
	third.Machine.Heal()
	b.sees("h1", "Writes are safe")
	slow := netfault.Rule{Delay: 400 * time.Millisecond} // makes the election last long enough for its pictures
	harness.Partition(c, network, []*harness.Node{own}, slow, slow)
	leader.Kill()
	page("election", "/", "electing")
	harness.Partition(c, network, []*harness.Node{own}, netfault.Rule{}, netfault.Rule{})
	page("node-down", "/", "no further node")
	b.follow("/write")
	b.click("#follow", "")
	page("node-down-write", "/write", "Has not confirmed")
	b.follow("/keys?key=config/checkout")
	b.sees("#value", "currency")
	third.Kill()
	page("no-majority-keys", "/keys?key=config/checkout", "Not current")
	page("no-majority", "/", "no majority")
	own.Kill()
	page("own-node-dead", "/", "not known")
	c.StartAll()
	run(t, own, "ACL", "SETUSER", "default", ">password")
	page("login", "/", "Log in")
}

// TestPicture makes docs/console.png: the queues of real Sidekiq and Celery workers on three nodes.
func TestPicture(t *testing.T) {
	if *picture == "" {
		t.Skip("needs -picture")
	}
	b := openBrowser(t)
	b.resize(1200, 720, 1.5)
	n := harness.StartCluster(t, 3).Follower()
	awaitLevel(t, n)
	startShop(t, n)
	runIn(t, n, 4, "FLUSHDB") // RQ's queue would not fit
	harness.MustCLI(t, testTimeout, "backup", filepath.Join(t.TempDir(), "backup"), "--addr", n.Resp)
	b.open(n, "/queues")
	harness.Sleep(t.Context(), 75*time.Second) // time itself is what the picture shows
	b.sees("#queues", "Sidekiq", "Celery")
	b.save(*picture)
}
