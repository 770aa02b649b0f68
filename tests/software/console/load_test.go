package console

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// lostFileLeavesNoBlankPage loses one module on its way, as Chromium does when a VPN or a container
// changes the machine's network. None of the page's code runs then.
func lostFileLeavesNoBlankPage(t *testing.T, b *tab, n *harness.Node) {
	var arrives atomic.Bool
	node := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", n.HTTP }}
	way := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "keys.js" && !arrives.Load() {
			panic(http.ErrAbortHandler)
		}
		node.ServeHTTP(w, r)
	}))
	defer way.Close()

	b.do(chromedp.Navigate(way.URL + "/ui/#/keys"))
	b.sees("body", "reload the page")
	arrives.Store(true)
	b.eval("location.reload()")
	b.sees("header", "Keys")
	b.holds("!document.body.innerText.includes('reload the page')")
	b.do(chromedp.Navigate("about:blank"))
}
