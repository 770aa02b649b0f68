package console

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// runIn runs a command in a database.
func runIn(t *testing.T, n *harness.Node, db int, args ...string) any {
	t.Helper()
	c := harness.DialRedis(t, n.Resp)
	c.Do("SELECT", fmt.Sprint(db))
	reply := c.Do(args...)
	if err, failed := reply.(error); failed {
		t.Fatalf("%s: %v", args[0], err)
	}
	return reply
}

// startProgram starts a program in testdata, which finds the node in NODE.
func startProgram(t *testing.T, n *harness.Node, args ...string) *harness.CLI {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = filepath.Join(here, "testdata")
	cmd.Env = append(os.Environ(), "NODE=redis://"+n.Resp, "PYTHONDONTWRITEBYTECODE=1")
	return harness.StartCommand(t, cmd)
}

// enqueueJobs lets the clients of Sidekiq, Celery and RQ fill their queues.
func enqueueJobs(t *testing.T, n *harness.Node) {
	t.Helper()
	for _, p := range []*harness.CLI{startProgram(t, n, "ruby", "shop.rb"), startProgram(t, n, "/usr/bin/python3", "reports.py")} {
		if result, err := p.Finish(4 * testTimeout); err != nil || result.Code != 0 {
			t.Fatalf("%v: %+v", err, result)
		}
	}
}

// fillStream makes a stream of 120 entries. The group billing has 60 pending ones and a lag of 50.
func fillStream(t *testing.T, n *harness.Node, db int, key, consumer string) {
	t.Helper()
	runIn(t, n, db, "EVAL", `for i = 1, 120 do redis.call('XADD', KEYS[1], '*', 'event', 'paid', 'order', '{"id":' .. (70000 + i) .. ',"total":19.9}') end`, "1", key)
	runIn(t, n, db, "XGROUP", "CREATE", key, "audit", "$")
	runIn(t, n, db, "XGROUP", "CREATE", key, "billing", "0")
	runIn(t, n, db, "XREADGROUP", "GROUP", "billing", "worker-1", "COUNT", "10", "NOACK", "STREAMS", key, ">")
	runIn(t, n, db, "XREADGROUP", "GROUP", "billing", consumer, "COUNT", "60", "STREAMS", key, ">")
}

// queue returns the selector of a queue's row.
func queue(db int, key string) string {
	return fmt.Sprintf("[data-db='%d'] li:not(.group) a[href*='key=%s']", db, key)
}

func realJobs(t *testing.T, b *tab, n *harness.Node) {
	enqueueJobs(t, n)
	b.open(n, "/queues")
	b.sees("[data-db='1'] .title", "Sidekiq", "5 keys")
	b.sees(queue(1, "queue:default"), "900", `ResizeImage("products/1.jpg",640)`, " ago")
	b.sees(queue(1, "schedule"), "25", "RemindOfCart(9007199254740993)", "in 2")
	b.sees(queue(2, "reports"), "14", "reports.monthly('shop-0', {'month': '2031-05'})", "over ")
	b.sees(queue(4, "rq:queue:exports"), "3", "shop.export('orders-0.csv')", " ago")

	runIn(t, n, 1, "LPUSH", "queue:rails", `{"class":"JobWrapper","wrapped":"WelcomeJob","args":[{"job_class":"WelcomeJob","arguments":[[7],"a]"]}],"jid":"1"}`)
	runIn(t, n, 2, "LPUSH", "urgent\x06\x166", "job")
	b.sees(queue(1, "queue:rails"), `WelcomeJob([7],"a]")`)
	b.sees(queue(2, "urgent"), "urgent priority 6")

	runIn(t, n, 1, "LTRIM", "queue:default", "0", "99")
	runIn(t, n, 1, "DEL", "queue:payments")
	runIn(t, n, 2, "LPUSH", "celery", "one more")
	b.sees(queue(1, "queue:default"), "100", "−", "products/801.jpg")
	b.sees(queue(1, "queue:payments"), "empty")
	b.sees(queue(2, "celery"), "31", "+")

	b.click(queue(1, "queue:mailers"), "")
	b.sees("#value tbody tr:first-child", "1,199", "OrderMailer(70001,")
	b.click("#value summary", "")
	b.sees("#value details pre", "\n  \"queue\": \"mailers\",\n")
	runIn(t, n, 1, "RPOP", "queue:mailers")
	b.sees(".value", "1,199 elements", "paused")
	b.sees("#value tbody tr:first-child", "OrderMailer(70001,")
	b.click("#value summary", "")
	b.sees("#value tbody tr:first-child", "1,198", "OrderMailer(70002,")
	b.click(".segments a", "Head")
	b.sees("#value tbody tr:first-child", "OrderMailer(71200,")
}

func streamGroups(t *testing.T, b *tab, n *harness.Node) {
	fillStream(t, n, 5, "orders", "worker-2")
	b.open(n, "/queues?db=5")
	b.sees(queue(5, "orders"), "120", "70001")
	b.sees(".group", "up to date", "0 consumers")
	b.sees(".group a[href*=billing]", "110", "lag 50 · 60 pending · 2 consumers", " ago")
	b.click(".group a", "billing")
	b.sees("#value", "2 consumers in billing", "worker-1", "worker-2", "50 on this page")
	b.click("#more", "")
	b.sees("#value .foot", "10 on this page")
	b.click("#value a.data", "")
	b.sees("#value tbody tr:first-child", "70061")
	b.click(".segments a", "Newest")
	b.sees("#value tbody tr:first-child", "70120", " ago")
}

func crowdsHideNoQueue(t *testing.T, b *tab, n *harness.Node) {
	runIn(t, n, 6, "EVAL", "for i = 1000, 1299 do redis.call('ZADD', 'feed:' .. i, 7, 'post') redis.call('SET', 'a' .. i, '') end", "0")
	runIn(t, n, 6, "RPUSH", "work", `{"timestamp":1700000000}`, `{"timestamp":1600000000}`)
	b.open(n, "/queues")
	b.sees(queue(6, "feed:1049"), "score 7")
	b.click("[data-db='6'] .next", "")
	b.sees(queue(6, "feed:1050"), "post")
	b.click(".skip", "feed:")
	b.sees(queue(6, "work"), "1600000000", " ago")
	b.fill("#filter", "feed:129*")
	b.holds("document.querySelectorAll('.queues a').length === 10")
}

func databasesAndFolders(t *testing.T, b *tab, n *harness.Node) {
	runIn(t, n, 7, "EVAL", `for i = 1000, 1249 do
		for _, prefix in ipairs({'session:', 'celery-task-meta-', 'img/'}) do redis.call('SET', prefix .. i, 'v') end
	end`, "0")
	runIn(t, n, 7, "MSET", "svc/web:80", "up", "a-b", "12345", "a-c", "")
	runIn(t, n, 7, "EXPIRE", "a-b", "9000")
	runIn(t, n, 7, "RPUSH", "unacked", "x", "y", "z")
	run(t, n, "SET", "a-b", "of database 0")
	b.open(n, "/keys")
	b.click("#databases a[href$='db=7']", "754")
	b.sees(".listing .foot", "4 folders, 3 keys")
	want := "celery-task-meta- › img/ › session: › svc/ › string a-b ttl 2 h 5 B string a-c 0 B list unacked 3"
	if got := strings.Join(strings.Fields(b.text("#entries")), " "); got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}

	b.click("#entries a", "a-b")
	b.click("#edit", "")
	b.fill("#draft", "changed")
	b.click("#save", "")
	b.sees("#value", "changed")
	wantValue(t, n, "a-b", "of database 0")
	b.click("#entries a", "unacked")
	b.sees(".about", "3 elements")
	b.click("#delete", "")
	b.click("#confirm", "")
	b.sees("#value", "does not exist")
	b.click("#entries a.folder", "celery-task-meta-")
	b.sees("#entries li:first-child", "\n1000")
	b.click("#prune", "")
	b.sees("dialog", "in database 7", "250 keys now")
	b.click("#confirm", "")
	b.sees("#databases a[aria-current]", "503")
	b.fill("#prefix", "sess*")
	b.sees("#entries a.folder", "session:")
	b.fill("#prefix", "*:10")
	b.sees("#entries", "no pattern")
}

func leasesAndLocks(t *testing.T, b *tab, n *harness.Node) {
	lease := run(t, n, "LEASE", "GRANT", "9000000").(string)
	run(t, n, "SET", "svc/web/a", "10.0.0.7", "LEASE", lease)
	session := run(t, n, "CONSUL", "GRANT", "0", "0", "RELEASE", `{"Name":"patroni","Node":"db2"}`).(string)
	run(t, n, "CONSUL", "WRITE", "lock", "svc/leader", "db2", "0", "0", session)
	harness.StartCLI(t, "lock", "nightly", "--addr", n.Resp, "--", "tail", "-f", "/dev/null")
	run(t, n, "MSET", "user:7", "Ada", "user:7:token", "12") // no lock: it never ends

	b.open(n, "/leases")
	b.sees("#leases", "svc/web/a", "default", "2 h", lease, "svc/leader", "patroni on db2")
	b.sees("#locks tbody", "nightly", "process ")
	b.holds("document.querySelector('#locks tbody span.clip').textContent.startsWith('process ')")
	b.holds("document.querySelectorAll('#locks tbody tr').length === 1")
	b.click("#leases a", "svc/web/a")
	b.sees(".about", "with its lease", "default", "in 2 h", lease)
	b.sees("#entries", "lease")
	b.follow("/keys?key=svc/leader")
	b.sees(".about", "the lease only locks it", session)

	ids := []string{lease, session}
	for range 110 {
		ids = append(ids, run(t, n, "LEASE", "GRANT", "9000000").(string))
	}
	slices.Sort(ids)
	b.follow("/leases")
	b.sees("#leases tr:last-child", ids[99])
	b.click("#next", "")
	b.sees("#leases tbody tr:first-child", ids[100])
	b.sees("#leases .foot", "12 leases")
	for _, id := range ids {
		run(t, n, "LEASE", "REVOKE", id)
	}
}

func markupInNewPages(t *testing.T, b *tab, n *harness.Node) {
	const markup = `<b/id="made">&amp;'%41#?=&<img/src=icon.svg>`
	job := `{"jid":"1","class":` + quote(markup) + `,"args":[],"error_class":` + quote(markup) + `,` + quote(markup) + `:1}`
	job = strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(job)
	runIn(t, n, 8, "RPUSH", markup, job)
	fillStream(t, n, 8, "s"+markup, markup)
	runIn(t, n, 8, "XGROUP", "CREATE", "s"+markup, markup, "0")
	session := run(t, n, "CONSUL", "GRANT", "0", "0", "DELETE", `{"Name":`+quote(markup)+`}`).(string)
	run(t, n, "SET", "leased"+markup, "v", "LEASE", session)
	run(t, n, "SET", markup, markup, "EX", "9000")
	run(t, n, "SET", markup+":token", "3")
	run(t, n, "ACL", "SETUSER", markup, "on", ">secret", "%R~"+markup, "+get")
	shows := func(selectors ...string) {
		t.Helper()
		for _, selector := range selectors {
			b.sees(selector, markup)
		}
		b.lacks("main b, main img")
	}

	b.open(n, "/queues?db=8")
	shows("li:not(.group) .what", ".group .what", ".oldest strong", ".oldest .failure")
	b.click(".group a", "billing")
	shows(".value h2", ".groups a", ".groups .wide > span")
	b.follow("/queues?db=8")
	b.click(".queues a", "list")
	b.click("#value summary", "")
	b.sees("#value pre", "<img/src=icon.svg>")
	shows("#value summary")
	b.follow("/leases")
	shows("#leases a", "#leases small", "#locks a", "#locks td:nth-child(2)")
	b.follow("/users")
	shows("#users strong", "#users .rules")
	b.sees("#users", "1 password", "(read)", "+get", "needs no password")
	b.holds("!/pbkdf2|#[0-9a-f$]{8}/i.test(document.querySelector('#users').innerText)")
}

func editJSON(t *testing.T, b *tab, n *harness.Node) {
	const stored = `{"replicas": 3}`
	run(t, n, "SET", "deploy", stored)
	b.open(n, "/keys?key=deploy")
	b.click("#edit", "")
	b.holds(`document.querySelector('#draft').value === '{\n  "replicas": 3\n}'`)
	b.click("#save", "")
	b.lacks("dialog")
	wantValue(t, n, "deploy", stored)

	b.open(n, "/keys?key=deploy")
	b.click("#edit", "")
	b.fill("#draft", `{"replicas": 3,`)
	b.click("#save", "")
	b.sees("#conflict", "the value was JSON")
	wantValue(t, n, "deploy", stored)
	b.fill("#draft", `{ "replicas": 4, "note": "a b" }`)
	b.click("#save", "")
	b.sees("#value", "note")
	wantValue(t, n, "deploy", `{"replicas":4,"note":"a b"}`)

	b.click("#copy-value", "")
	b.sees("#copy-value", "Copied")
}

func findingsOfDoctor(t *testing.T, b *tab, n *harness.Node) {
	b.open(n, "/")
	b.sees("#checks .action", "No backup is known", "raftcask backup DEST")
	b.click("#checks summary", "")
	b.sees("#checks", "The user default has no password", "Clocks")
	harness.MustCLI(t, testTimeout, "backup", filepath.Join(t.TempDir(), "backup"), "--addr", n.Resp)
	b.sees("#checks .ok", "The last one was made")
}

func keysOfEtcd(t *testing.T, b *tab, n *harness.Node, addr string) {
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	body := fmt.Sprintf(`{"key":%q,"value":%q}`, encode("/registry/<b>pod</b>"), encode(`{"<b>":1}`))
	harness.Eventually(t, testTimeout, "a put through etcd's API", func() error {
		response, err := http.Post("http://"+addr+"/v3/kv/put", "application/json", strings.NewReader(body))
		if err == nil && (response.Body.Close() != nil || response.StatusCode != http.StatusOK) {
			err = errors.New(response.Status)
		}
		return err
	})
	b.open(n, "/keys")
	b.click("#databases a", "etcd")
	b.click("#entries a", "/registry/<b>pod</b>")
	b.sees(".value", "Version", `"<b>": 1`)
	b.lacks("main b")
}
