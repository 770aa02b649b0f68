package console

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestMain(m *testing.M) {
	var err error
	if here, err = os.Getwd(); err == nil {
		err = os.Chdir("../../..") // the harness builds the program, for which it needs the product's module
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(harness.Main(m))
}

// here is the directory of this package.
var here string

// testTimeout is how long the page may take to show something.
const testTimeout = time.Minute

// tab is a browser with one page.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// startBrowser starts a Chromium that reaches nothing but this machine, also by the names below
// "test".
func startBrowser(t *testing.T) *tab {
	t.Helper()
	harness.Need(t, "chromium", "--version")
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.NoSandbox, // the tests run as root
		chromedp.DisableGPU, chromedp.WSURLReadTimeout(testTimeout), chromedp.Flag("hide-scrollbars", true), chromedp.Flag("font-render-hinting", "none"),
		chromedp.Flag("disable-lcd-text", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	allocator, stopBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(func() {
		closeTab()
		stopBrowser()
	})
	if err := chromedp.Do(ctx); err != nil { // the browser ends with the context of its first use
		t.Fatal(err)
	}
	b := &tab{t, ctx}
	b.resize(1280, 800, 1)
	return b
}

// openBrowser is startBrowser, but the test fails if the page throws an exception, or if its
// content security policy has to block something.
func openBrowser(t *testing.T) *tab {
	t.Helper()
	var reader sync.WaitGroup
	t.Cleanup(reader.Wait) // after the browser has stopped
	b := startBrowser(t)
	messages := chromedp.Console(b.ctx)
	reader.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.Type == chromedp.ConsoleException || m.Type == "error" && m.Source != "network" {
				t.Errorf("the browser reports: %s (%s:%d)", m.Text, m.URL, m.Line+1)
			}
		}
	})
	return b
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		b.t.Fatalf("%v; the page shows:\n%s", err, b.text("body"))
	}
}

func (b *tab) resize(width, height int64, scale float64) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, height, chromedp.EmulateScale(scale)))
}

// open loads the console of a node afresh. The link is the part of the address after the #.
func (b *tab) open(n *harness.Node, link string) {
	b.t.Helper()
	b.do(chromedp.Navigate("about:blank"), chromedp.Navigate("http://"+n.HTTP+"/ui/#"+link))
}

// follow goes to a link without loading the page again.
func (b *tab) follow(link string) {
	b.t.Helper()
	b.eval("location.hash = " + quote(link))
}

// pageChanged matches the errors of an expression whose page was left meanwhile.
var pageChanged = regexp.MustCompile(`target navigated|context was destroyed|Cannot find (default execution )?context`)

// eval returns the value of an expression as text. If a click has just led to another page, that
// one answers.
func (b *tab) eval(expression string) string {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testTimeout)
	defer cancel()
	for {
		text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("(async () => String(await ("+expression+")))()", chromedp.EvalAwaitPromise))
		if err == nil {
			return text
		}
		if ctx.Err() != nil || !pageChanged.MatchString(err.Error()) {
			b.t.Fatalf("%s: %v", expression, err)
		}
	}
}

func quote(s string) string {
	text, _ := json.Marshal(s) // a string can always be encoded
	return string(text)
}

// text returns what a user can read in the elements that match a selector.
func (b *tab) text(selector string) string {
	b.t.Helper()
	return b.eval("[...document.querySelectorAll(" + quote(selector) + ")].filter(e => e.checkVisibility()).map(e => e.innerText).join('\\n')")
}

// sees waits until the elements that match a selector show all of these texts.
func (b *tab) sees(selector string, texts ...string) {
	b.t.Helper()
	harness.Eventually(b.t, testTimeout, selector, func() error {
		got := b.text(selector)
		for _, want := range texts {
			if !strings.Contains(got, want) {
				return fmt.Errorf("%q is not in %q; the page shows:\n%s", want, got, b.text("body"))
			}
		}
		return nil
	})
}

// holds waits until an expression is true.
func (b *tab) holds(expression string) {
	b.t.Helper()
	harness.Eventually(b.t, testTimeout, expression, func() error {
		if got := b.eval(expression); got != "true" {
			return fmt.Errorf("it is %s; the page shows:\n%s", got, b.text("body"))
		}
		return nil
	})
}

// lacks waits until no element that matches a selector can be seen.
func (b *tab) lacks(selector string) {
	b.t.Helper()
	b.holds("![...document.querySelectorAll(" + quote(selector) + ")].some(e => e.checkVisibility())")
}

// click clicks, with the mouse, on the first element that matches a selector and contains a text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	find := "[...document.querySelectorAll(" + quote(selector) + ")].find(e => e.checkVisibility() && !e.disabled && e.innerText.includes(" + quote(text) + "))"
	// The page may move between the look and the click. Such a click is swallowed, and repeated.
	guard := "window.missed = false, addEventListener('click', (event) => { if (!event.target.closest(" + quote(selector) + ")?.innerText.includes(" + quote(text) +
		")) { window.missed = true; event.preventDefault(); event.stopPropagation() } }, {capture: true, once: true})"
	harness.Eventually(b.t, testTimeout, "click on "+selector+" "+text, func() error {
		at := b.eval("(e => { if (!e) return ''; e.scrollIntoView({block: 'nearest'}); const r = e.getBoundingClientRect(); " +
			"return (r.x + r.width / 2) + ' ' + (r.y + r.height / 2) })(" + find + ")")
		var x, y float64
		if _, err := fmt.Sscan(at, &x, &y); err != nil {
			return fmt.Errorf("there is no such element; the page shows:\n%s", b.text("body"))
		}
		b.eval(guard)
		b.do(chromedp.MouseClickXY(x, y))
		if b.eval("String(window.missed)") == "true" {
			return fmt.Errorf("the click at %v, %v hit something else", x, y)
		}
		return nil
	})
}

// fill replaces the text of a field, with the keyboard.
func (b *tab) fill(selector, text string) {
	b.t.Helper()
	b.click(selector, "")
	b.eval("document.activeElement.select()")
	b.press(text)
}

func (b *tab) press(keys string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(keys))
}

// fits checks that the page needs no scrolling to the side.
func (b *tab) fits() {
	b.t.Helper()
	b.holds("document.documentElement.scrollWidth <= innerWidth")
}

// run runs a command on a node, and returns its reply, which must be no error.
func run(t *testing.T, n *harness.Node, args ...string) (reply any) {
	t.Helper()
	harness.Eventually(t, testTimeout, args[0], func() error {
		reply = n.Ask(args...)
		err, _ := reply.(error)
		return err
	})
	return reply
}

// awaitLevel waits until the cluster has the feature level that the console needs for its keys.
func awaitLevel(t *testing.T, n *harness.Node) {
	t.Helper()
	run(t, n, "RANGE", "")
}
