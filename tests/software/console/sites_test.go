package console

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// otherSite has each way in which a page can send a request. It hides its own address.
const otherSite = `<!doctype html><meta name="referrer" content="no-referrer"><body><script>
const load = (tag, attributes) => new Promise((resolve) => {
  const e = Object.assign(document.createElement(tag), attributes);
  e.onload = () => resolve('loaded');
  e.onerror = () => resolve('failed');
  document.body.append(e);
});
const ask = (url, options) => fetch(url, options).then((r) => r.text(), (error) => error.name);

// read returns all that the page can learn about an address.
async function read(url) {
  return JSON.stringify({
    fetch: await ask(url), opaque: await ask(url, { mode: 'no-cors' }),
    script: await load('script', { src: url }), style: await load('link', { rel: 'stylesheet', href: url }),
    image: await load('img', { src: url }), frame: await load('iframe', { src: url }), object: await load('object', { data: url }),
    ran: window.ran,
  });
}

// waits reports whether the node holds a query back, although the page cannot read the answer.
const waits = (url) => ask(url, { mode: 'no-cors', signal: AbortSignal.timeout(20000) }).then((outcome) => outcome === 'TimeoutError');

async function write(node) {
  const body = '{"run":[["SET","secret","overwritten="]]}';
  await ask(node + '/v1/kv/secret', { method: 'PUT', body });
  await ask(node + '/v1/kv/secret', { method: 'DELETE' });
  await ask(node + '/ui/api/commands', { method: 'POST', body });
  await ask(node + '/ui/api/commands', { method: 'POST', body, mode: 'no-cors' });
  await load('iframe', { name: 'answer' });
  const frame = document.body.lastChild;
  const form = Object.assign(document.createElement('form'), { method: 'POST', action: node + '/ui/api/commands', enctype: 'text/plain', target: 'answer' });
  const [name, value] = body.split('=');
  form.append(Object.assign(document.createElement('input'), { name, value }));
  document.body.append(form);
  await new Promise((resolve) => { frame.onload = resolve; form.submit(); });
  frame.remove();
}
</script>`

// TestPageOfAnotherSiteLearnsAndChangesNothing uses a cluster without a password. Chromium says who
// has caused a request to 127.0.0.1, but not who has caused one to node.test, which stands for any
// address in a network.
func TestPageOfAnotherSiteLearnsAndChangesNothing(t *testing.T) {
	const secret = "window.ran = true"
	n := harness.StartCluster(t, 1, "--http-advertise", "node.test:8379").Nodes[0]
	awaitLevel(t, n)
	run(t, n, "SET", "secret", secret)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprint(w, otherSite) }))
	t.Cleanup(site.Close)
	_, port, _ := net.SplitHostPort(n.HTTP)

	b := startBrowser(t)
	for _, host := range []string{"127.0.0.1", "node.test"} {
		node := "http://" + host + ":" + port
		b.do(chromedp.Navigate(node + "/"))
		harness.Eventually(t, testTimeout, "the browser to go on to the console", func() error {
			// Unlike b.holds, this survives an evaluation that the change of page interrupts.
			path, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("location.pathname"))
			if err == nil && path != "/ui/" {
				err = fmt.Errorf("it is at %s", path)
			}
			return err
		})
		b.do(chromedp.Navigate("about:blank"), chromedp.Navigate(node+"/ui/#/keys?key=secret"))
		b.sees("#value", secret)

		for _, page := range []string{site.URL, strings.Replace(site.URL, "127.0.0.1", "site.test", 1)} {
			b.do(chromedp.Navigate(page))
			read := func(path string) string { return b.eval("read(" + quote(node+path) + ")") }
			if found, missing := read("/v1/kv/secret?raw"), read("/v1/kv/missing?raw"); found != missing || strings.Contains(found, "ran") {
				t.Errorf("%s can tell whether %s has a key:\n  found %s\nmissing %s", page, node, found, missing)
			}
			// A query waits only if no key has its prefix. That gives the names away, letter by letter.
			waits := func(prefix string) string {
				return b.eval("waits(" + quote(node+"/v1/kv/"+prefix+"?keys&index=1") + ")")
			}
			if waits("s") != waits("x") {
				t.Errorf("%s can tell that %s has a key that begins with s, and none with x", page, node)
			}
			b.eval("write(" + quote(node) + ")")
		}
	}

	// The site has pointed its own name at the node.
	b.do(chromedp.Navigate("http://site.test:" + port + "/livez"))
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		if status := b.eval("fetch('/v1/kv/secret', {method: " + quote(method) + "}).then(r => r.status)"); status != "403" {
			t.Errorf("%s under the name of the site: %s", method, status)
		}
	}
	if value := run(t, n, "GET", "secret"); value != secret {
		t.Errorf("the key has the value %q", value)
	}
}
