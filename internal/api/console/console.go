// Package console is the web page at /ui/ on a node's HTTP port.
//
//	console.Mount(d, console.Config{Node: "n1", Clients: redisPort.ClientLines})
//
//	GET  /ui/               the page and its files, from the binary; they hold no data and need no login
//	GET  /ui/api/session    who is logged in, and at which node
//	POST /ui/api/commands   runs some of the commands that the page needs (commands.go)
//	GET  /ui/api/clients    CLIENT LIST, which only the Redis port can answer
//	GET  /ui/api/deliveries what the nodes report about the queues that the user may list
//
// The routes below /ui/api/ are the page's own, and may change with any release.
//
// # Decisions
//
// The page is a client like any other: all that it shows is the reply to a command, which the
// dispatcher has checked against the user's ACL. So the console has no rights of its own that could
// be wrong, and the audit log sees its changes. The routes clients and deliveries ask the
// dispatcher whether the user may run the command that lists the same things.
//
// The files in static are served as they are written: ES modules without a framework or a build
// step. Text enters the document only as text nodes (dom.js), and the content security policy makes
// the browser refuse every way to parse a string as markup or code.
//
// The page polls once a second, and the node answers from memory. With a stream, silence could mean
// that nothing has happened or that the node is gone. A poll that fails can mean only the latter.
// Each poll reads one page of keys, and asks for more only about those whose revision has changed.
// So its cost depends neither on the number of keys nor on the rate of writes.
//
// Whatever the page only shows is a stale read, which never waits for a leader, and the page says so
// when the data is more than a few seconds old. A change of a value is a compare-and-set, so old data
// cannot make it overwrite anything.
//
// The charts come from samples that each node takes of all nodes once a second, and keeps in memory
// until it restarts. So they still show the history of a node that has died. The write latency and
// the sync time are those of the slowest node, and the rates include the page's own reads.
//
// The package starts no goroutine.
package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Config has what the console needs besides the router.
type Config struct {
	// Node is the name of this node.
	Node string
	// Clients returns at most n lines of CLIENT LIST, and the number of all clients.
	Clients func(n int) (lines []string, all int)
	// Queues returns what all nodes report about job queues. It must not wait for other nodes.
	Queues func() []vitals.Queue
}

// Mount adds the routes of the package comment.
func Mount(rt *web.Router, cfg Config) {
	rt.Public("/ui", http.RedirectHandler("/ui/", http.StatusMovedPermanently))
	rt.Public("/ui/", http.HandlerFunc(serveFile))
	rt.Handle("/ui/api/", func(v *web.Request) {
		switch v.R.Method + " " + strings.TrimPrefix(v.R.URL.Path, "/ui/api/") {
		case "GET session":
			cfg.session(v)
		case "GET clients":
			cfg.clients(v)
		case "GET deliveries":
			cfg.deliveries(v)
		case "POST commands":
			serveCommands(v)
		default:
			v.Text(http.StatusNotFound, "the console has no such route")
		}
	})
}

//go:embed static
var static embed.FS

// policy lets the page load its own files and call its own node, and nothing else. With Trusted
// Types and no policy for them, an assignment to innerHTML throws.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes does not use package mime, whose answers depend on files of the machine.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

func serveFile(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "the files of the console can only be read", http.StatusMethodNotAllowed)
		return
	}
	name := strings.TrimPrefix(r.URL.Path, "/ui/")
	if name == "" {
		name = "index.html"
	}
	content, err := static.ReadFile("static/" + name)
	if err != nil {
		http.Error(w, "the console has no such file", http.StatusNotFound)
		return
	}
	header.Set("Content-Type", contentTypes[path.Ext(name)])
	header.Set("Content-Security-Policy", policy)
	header.Set("Referrer-Policy", "same-origin")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cache-Control", "no-cache") // after an upgrade, the browser must not mix old and new files
	header.Set("ETag", fmt.Sprintf(`"%.12x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}

// maxPrefixes limits the prefixes that the key browser offers to a user who may not list all keys.
const maxPrefixes = 100

func (c *Config) session(v *web.Request) {
	prefixes := []string{}
	for _, prefix := range v.Client.Prefixes() {
		if len(prefixes) < maxPrefixes {
			prefixes = append(prefixes, widen([]byte(prefix)))
		}
	}
	v.JSON(http.StatusOK, map[string]any{"node": c.Node, "user": widen([]byte(v.Client.User())), "prefixes": prefixes})
}

// maxClients is how many clients the page shows.
const maxClients = 100

func (c *Config) clients(v *web.Request) {
	if !v.Client.May(web.Args("client", "list")) {
		v.Text(http.StatusForbidden, "NOPERM this user may not run CLIENT LIST")
		return
	}
	lines, all := c.Clients(maxClients)
	wide := make([]string, len(lines))
	for i, line := range lines {
		wide[i] = widen([]byte(line))
	}
	v.JSON(http.StatusOK, map[string]any{"lines": wide, "all": all})
}
