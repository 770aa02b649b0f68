package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestOneNode has the tests that need no failure. They share a node and a browser, which are slow
// to start.
func TestOneNode(t *testing.T) {
	etcd := harness.FreeAddr(t)
	n := harness.StartCluster(t, 1, "--etcd-addr", etcd).Nodes[0]
	awaitLevel(t, n)
	browser := openBrowser(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *tab, *harness.Node)
	}{
		{"keys appear as they are written", keysAppear},
		{"folders, pages, search and keyboard", browse},
		{"an edit shows a conflict instead of overwriting", editWithConflict},
		{"markup stays text", markupStaysText},
		{"bytes that are not UTF-8 survive an edit", bytesSurvive},
		{"values are shown as they are stored", valuesAsStored},
		{"collections come in pages", collectionsInPages},
		{"JSON is indented for an edit, and is not broken without a warning", editJSON},
		{"every database has its count, and its folders", databasesAndFolders},
		{"jobs of Sidekiq, Celery and RQ", realJobs},
		{"a stream shows its groups", streamGroups},
		{"many sorted sets hide no queue", crowdsHideNoQueue},
		{"leases and locks show their holders", leasesAndLocks},
		{"markup stays text in queues, leases and users", markupInNewPages},
		{"etcd's keys are shown", func(t *testing.T, b *tab, n *harness.Node) { keysOfEtcd(t, b, n, etcd) }},
		{"the overview shows what doctor finds", findingsOfDoctor},
		{"a lost file leaves no blank page", lostFileLeavesNoBlankPage},
		{"every page fits 360 pixels", fitsPhone},
		{"users see and do what their ACL allows", loginAndRights}, // last, because it sets a password
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, &tab{t, browser.ctx}, n) })
	}
}

func keysAppear(t *testing.T, b *tab, n *harness.Node) {
	b.open(n, "/keys")
	b.sees("#entries", "There are no keys yet")
	run(t, n, "SET", "greeting", "hello")
	b.click("#entries a", "greeting")
	b.sees("#value", "hello")
	run(t, n, "SET", "greeting", "good morning", "EX", "90000")
	b.sees(".value", "good morning", "in 1 d")
	run(t, n, "DEL", "greeting")
	b.sees("#value", "does not exist")
	b.sees("#entries", "There are no keys yet")
}

func browse(t *testing.T, b *tab, n *harness.Node) {
	args := []string{"MSET", "shop/name", "Corner", "user:1", "Ada"}
	for i := range 250 {
		args = append(args, fmt.Sprintf("shop/items/%03d", i), fmt.Sprint("item ", i))
	}
	run(t, n, args...)
	b.open(n, "/keys")
	b.click("#entries a.folder", "shop/")
	b.sees(".listing", "1 folder, 1 key")
	b.click("#entries a.folder", "items/")
	b.sees("#entries li:last-child", "099")
	b.click("#next", "")
	b.sees("#entries li:first-child", "100")
	b.click("#next", "")
	b.sees(".listing", "249", "50 keys")
	b.click(".pages a", "Previous")
	b.sees("#entries li:first-child", "100")

	b.press("1")
	b.sees("h1", "can lose no node")
	b.press("/")
	b.holds("document.activeElement.id === 'prefix'")
	b.eval("document.activeElement.select()") // chromedp types the slash even though the page has prevented that
	b.press("shop/items/24")
	b.sees(".listing", "240", "10 keys")
	b.press(kb.ArrowDown + kb.ArrowDown + kb.Enter)
	b.sees("#value", "item 241")
	b.open(n, strings.TrimPrefix(b.eval("location.hash"), "#"))
	b.sees("#value", "item 241")
	b.open(n, "/keys?sep=:")
	b.sees("#entries a", "shop/items/000")
	b.follow("/keys?sep=:&prefix=u")
	b.sees("#entries a.folder", "user:")
}

func wantValue(t *testing.T, n *harness.Node, key string, want any) {
	t.Helper()
	if got := run(t, n, "GET", key); got != want {
		t.Fatalf("%q is %q, want %q", key, got, want)
	}
}

func editWithConflict(t *testing.T, b *tab, n *harness.Node) {
	run(t, n, "SET", "limit", "10", "EX", "5000")
	b.open(n, "/keys?key=limit")
	b.click("#edit", "")
	b.fill("#draft", "20")
	run(t, n, "SET", "limit", "15", "KEEPTTL")
	b.sees("#value", "15") // the page behind the editor knows the new revision, which the edit must not use
	b.click("#save", "Save")
	b.sees("#conflict", "nothing was saved", "− 15", "+ 20")
	wantValue(t, n, "limit", "15")
	b.click("#save", "Overwrite")
	b.sees("#value", "20")
	wantValue(t, n, "limit", "20")
	if ttl := run(t, n, "TTL", "limit").(int64); ttl <= 0 {
		t.Errorf("after the edit, the time to live is %d", ttl)
	}

	b.click("#new", "")
	b.fill("#key", "limit")
	b.click("#save", "Create")
	b.sees("#conflict", "exists already")
	b.press(kb.Escape)

	b.click("#delete", "")
	run(t, n, "SET", "limit", "25")
	b.click("#confirm", "")
	b.sees("dialog", "nothing was deleted")
	wantValue(t, n, "limit", "25")
	b.click("dialog button", "Cancel")
	b.sees("#value", "25")
	b.click("#delete", "")
	b.click("#confirm", "")
	b.sees("#value", "does not exist")
	wantValue(t, n, "limit", nil)
}

func markupStaysText(t *testing.T, b *tab, n *harness.Node) {
	const markup = `<b id="made">&amp;'%41#?=&<img src=icon.svg>`
	run(t, n, "CONFIG", "SET", "slowlog-log-slower-than", "0")
	client := harness.DialRedis(t, n.Resp)
	client.Do("CLIENT", "SETNAME", "<b>name</b>")
	client.Do("SET", "markup/"+markup+"/"+markup, markup)
	run(t, n, "CONFIG", "SET", "slowlog-log-slower-than", "100000")

	b.open(n, "/keys?prefix=markup/")
	b.click("#entries a.folder", markup)
	b.sees(".crumbs", markup)
	b.click("#entries a:not(.folder)", markup)
	b.sees("#value", markup)
	b.lacks("main b, main img")
	b.follow("/activity")
	b.sees("#slowlog", markup)
	b.sees("#clients", "<b>name</b>")
	b.lacks("main b, main img")
	b.holds("performance.getEntriesByType('resource').every(r => r.name.startsWith(location.origin + '/ui/'))")
}

func bytesSurvive(t *testing.T, b *tab, n *harness.Node) {
	const key = "raw/\xff\x00é\u202e\\x41"
	run(t, n, "SET", key, "\x80\r\n\xfe")
	b.open(n, "/keys?prefix=raw/")
	b.click("#entries a", `\xff\x00é\xe2\x80\xae\x41`)
	b.sees("#value", "80 0d 0a fe")
	b.open(n, strings.TrimPrefix(b.eval("location.hash"), "#"))
	b.click("#edit", "")
	b.holds("document.querySelector('#draft').value === '80 0d 0a fe'")
	b.fill("#draft", "80 0d f")
	b.click("#save", "")
	b.sees("dialog", "two digits")
	b.fill("#draft", "80 0d ff")
	b.click("#save", "")
	b.sees("#value", "80 0d ff")
	wantValue(t, n, key, "\x80\r\xff")

	// A text area would drop the carriage return, and a decoder the byte order mark.
	for _, value := range []string{"a\r\nb", "\ufeffé\n"} {
		run(t, n, "SET", "raw/text", value)
		b.open(n, "/keys?key=raw/text")
		b.click("#edit", "")
		b.click("#save", "")
		b.lacks("dialog")
		wantValue(t, n, "raw/text", value)
	}
	b.fill("#prefix", `raw/\xff\x00`)
	b.sees(".listing .foot", "1 key")
}

func valuesAsStored(t *testing.T, b *tab, n *harness.Node) {
	run(t, n, "MSET", "json", `{"id":12345678901234567891,"a":"x, \"y\": {","a":[]}`, "long", strings.Repeat("0123456789", 100_000))
	b.open(n, "/keys?key=json")
	b.sees("#value", "{\n  \"id\": 12345678901234567891,\n  \"a\": \"x, \\\"y\\\": {\",\n  \"a\": []\n}")
	b.click(".segments a", "Hex")
	b.sees("#value", "000000  7b 22 69 64")
	b.follow("/keys?key=long")
	b.sees(".value", "977 KiB", "The first 16 KiB", "Revision")
	b.lacks("#edit") // saving would cut the value off
}

func collectionsInPages(t *testing.T, b *tab, n *harness.Node) {
	const members = 600
	hash, list, set, sorted := []string{"HSET", "c/hash"}, []string{"RPUSH", "c/list"}, []string{"SADD", "c/set"}, []string{"ZADD", "c/zset"}
	for i := range members {
		member := fmt.Sprintf("m%03d", i)
		hash, list, set, sorted = append(hash, member, "<b>"), append(list, member), append(set, member), append(sorted, fmt.Sprint(i, ".5"), member)
	}
	for _, args := range [][]string{hash, list, set, sorted} {
		run(t, n, args...)
	}
	run(t, n, "EVAL", "for i = 0, 599 do redis.call('XADD', KEYS[1], '*', 'n', string.format('m%03d', i)) end", "1", "c/stream")
	b.open(n, "/keys?prefix=c/")
	for key, size := range map[string]string{"hash": "600 fields", "list": "600 elements", "set": "600 members", "zset": "600 members", "stream": "600 entries"} {
		b.follow("/keys?key=c/" + key)
		b.sees(".value h2", "c/"+key)
		b.sees(".about", size)
		first := b.text("#value tbody")
		if rows := strings.Count(first, "m"); rows == 0 || rows > members/2 {
			t.Fatalf("the first page of the %s has %d members", key, rows)
		}
		_, rest, _ := strings.Cut(first, "m")
		b.click("#more", "")
		b.holds("!document.querySelector('#value tbody').innerText.includes(" + quote("m"+rest[:3]) + ")")
		b.lacks("main b")
	}
	b.follow("/keys?key=c/zset&from=550")
	b.sees("#value tr:last-child", "m599", "599.5")
	b.lacks("#more")
	run(t, n, "ZADD", "c/zset", "inf", "m599")
	b.sees("#value tr:last-child", "inf")
	run(t, n, "HSET", "c/timed", "brief", "1", "lasting", "2")
	run(t, n, "HEXPIRE", "c/timed", "216000", "FIELDS", "1", "brief")
	b.follow("/keys?key=c/timed")
	b.sees("#value tbody", "brief", "in 2 d", "never")
}

func fitsPhone(t *testing.T, b *tab, n *harness.Node) {
	long := strings.Repeat("w", 500)
	run(t, n, "SET", long, long)
	b.resize(360, 740, 1)
	defer b.resize(1280, 800, 1)
	b.open(n, "/")
	for link, text := range map[string]string{
		"/": "Writes per second", "/keys": "www", "/keys?key=" + long: "Revision", "/write": "Follow one write", "/activity": "Last command", "/node?id=n1": "Applied entry",
		"/queues": "OrderMailer", "/leases": "Fencing token", "/users": "Channels", "/keys?db=5&key=orders&view=groups": "billing",
	} {
		client := harness.DialRedis(t, n.Resp)
		client.Do("PING")
		b.follow(link)
		b.sees("main", text)
		b.fits()
	}
	light := b.eval("getComputedStyle(document.documentElement).backgroundColor")
	b.click("#theme", "")
	b.open(n, "/")
	b.holds("getComputedStyle(document.documentElement).backgroundColor !== " + quote(light))
}

func loginAndRights(t *testing.T, b *tab, n *harness.Node) {
	run(t, n, "MSET", "app/mode", "quiet", "billing/card", "hidden")
	run(t, n, "RPUSH", "app/jobs", "mine")
	runIn(t, n, 1, "SET", "app/mode", "of database 1")
	run(t, n, "ACL", "SETUSER", "reader", "on", ">pä:ss", "%R~app/*", "+@read")
	run(t, n, "ACL", "SETUSER", "default", ">first")
	logIn := func(user, password string) {
		t.Helper()
		b.fill("#user", user)
		b.fill("#password", password+kb.Enter)
	}
	b.open(n, "/keys?key=billing/card")
	logIn("default", "wrong")
	b.sees("main", "The user or the password is wrong")
	logIn("default", "first")
	b.sees("#value", "hidden") // the link has survived the login
	b.click("#logout", "")

	logIn("reader", "pä:ss")
	b.sees(".value", "No permissions")
	b.open(n, "/")
	b.click("#entries a.folder", "app/")
	b.click("#entries a", "mode")
	b.sees("#value", "quiet")
	b.lacks("#edit, #delete, #new, #prune")
	b.follow("/queues")
	b.sees("#queues", "app/jobs")
	b.holds("document.querySelectorAll('.queues a').length === 1")
	b.follow("/leases")
	b.sees("#leases", "no lease")
	b.sees("#locks", "Nobody holds a lock")
	if got := strings.Join(strings.Fields(b.text("header nav")), " "); got != "Keys Queues Leases" {
		t.Errorf("the reader is offered these pages: %q", got)
	}
	b.follow("/node?id=n1")
	b.sees("main", "may not see it")
	// The node refuses what the page does not offer.
	const ask = "import('./api.js').then(api => api.%s).then(() => 'allowed', error => error.outcome)"
	for _, request := range []string{"request('clients')", "call(['RAFTCASK', 'OVERVIEW'])", "call(['SLOWLOG', 'GET'])", "call(['SET', 'app/mode', ''])",
		"call(['RAFTCASK', 'QUEUES', '', 9])", "call(['ACL', 'LIST'])", "send({db: 1, run: [['GETREV', 'app/mode']]}).then(a => api.must(a.replies[0]))"} {
		if got := b.eval(fmt.Sprintf(ask, request)); got != "denied" {
			t.Errorf("%s by the reader: %s", request, got)
		}
	}

	admin := harness.DialRedis(t, n.Resp)
	admin.Do("AUTH", "first")
	admin.Do("ACL", "SETUSER", "reader", "resetpass", ">other")
	b.sees("main", "no longer accepts this login")
}
