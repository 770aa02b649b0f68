package web_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// users is a backend that has only the user "default".
type users struct {
	dispatchtest.Store // nil: the tests run no command on data
	now                atomic.Pointer[acl.Users]
	password           atomic.Value
	logins             atomic.Int64
}

func (u *users) set(password string) {
	u.password.Store(password)
	u.now.Store(acl.New(password))
}

func (u *users) Users() *acl.Users             { return u.now.Load() }
func (*users) UsersKnown(context.Context) bool { return true }

func (u *users) Login(_ context.Context, _ net.Addr, name, password string) *acl.User {
	u.logins.Add(1)
	if right := u.password.Load(); right != "" && right != password {
		return nil
	}
	return u.Users().Find(name)
}

// newRouter returns the router of a node with --insecure, so only the router keeps clients out. Its route
// answers with the body of the request.
func newRouter(cfg web.Config, password string) (*web.Router, *users, *dispatch.Dispatcher) {
	u := new(users)
	u.set(password)
	cfg.Dispatcher = dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: u})
	cfg.Local = func(remote, _ string) bool { return strings.HasPrefix(remote, "127.") }
	cfg.MaxConns, cfg.Names = 2, func() []string { return []string{"db.example"} }
	rt := web.New(cfg)
	rt.Handle("/data/", func(v *web.Request) {
		if body, ok := v.Body(100 << 10); ok {
			v.Text(http.StatusOK, string(body))
		}
	})
	return rt, u, cfg.Dispatcher
}

// TestWhoGetsIn opens no connection: the addresses stand only in the requests.
func TestWhoGetsIn(t *testing.T) {
	const remote, login = "from=192.0.2.9:1", "X-Consul-Token=pw"
	for _, test := range []struct {
		about    string
		cfg      web.Config
		password string
		request  string // headers, and from, host, query and tls
		status   int
	}{
		{"a local client", web.Config{}, "", "", 200},
		{"another machine without a password", web.Config{}, "", remote, 403},
		{"the same with any token", web.Config{}, "", remote + "|" + login, 403},
		{"the same if the operator wants it", web.Config{Open: true}, "", remote, 200},
		{"the same with a certificate", web.Config{}, "", remote + "|tls=certified", 200},
		{"a proxy on this machine", web.Config{}, "", "X-Forwarded-For=192.0.2.9", 403},

		{"no login", web.Config{}, "pw", "", 401},
		{"a wrong password", web.Config{}, "pw", "X-Consul-Token=guess", 401},
		{"a password", web.Config{}, "pw", remote + "|" + login, 200},
		{"a password with a colon", web.Config{}, "p:w", "Authorization=Bearer default:p:w", 200},
		{"Basic", web.Config{}, "pw", "Authorization=Basic OnB3", 200},
		{"broken Basic", web.Config{}, "", "Authorization=Basic !", 401},
		{"a token in the query", web.Config{}, "pw", "query=token=default:pw", 200},

		{"no certificate", web.Config{NeedCertificate: true}, "pw", "tls=|" + login, 403},
		{"a certificate", web.Config{NeedCertificate: true}, "pw", "tls=certified|" + login, 200},
		{"a certificate is no password", web.Config{NeedCertificate: true}, "pw", "tls=certified", 401},
		{"the Redis port is on loopback", web.Config{RedisIPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, "pw", remote + "|" + login, 403},
		{"it is in another network", web.Config{RedisIPs: []net.IP{net.IPv4(198, 51, 100, 1)}}, "pw", remote + "|" + login, 403},
		{"it is at this address", web.Config{RedisIPs: []net.IP{net.IPv4(192, 0, 2, 1)}}, "pw", remote + "|" + login, 200},
		{"this is its second address", web.Config{RedisIPs: []net.IP{net.IPv6loopback, net.IPv4(192, 0, 2, 1)}}, "pw", remote + "|" + login, 200},
		{"it is at two others", web.Config{RedisIPs: []net.IP{net.IPv6loopback, net.IPv4(192, 0, 2, 9)}}, "pw", remote + "|" + login, 403},
		{"it is at all addresses", web.Config{RedisIPs: []net.IP{net.IPv6zero}}, "pw", remote + "|" + login, 200},

		{"a page of the node", web.Config{}, "", "Origin=http://localhost:8379", 200},
		{"a page of another site", web.Config{}, "", "Origin=http://site.example", 403},
		{"a page on another port", web.Config{}, "", "Origin=http://localhost:3000", 403},
		{"a sandboxed page", web.Config{}, "", "Origin=null", 403},
		{"a script tag", web.Config{}, "", "Referer=http://site.example/", 403},
		{"a page that hides its address", web.Config{}, "", "Sec-Fetch-Site=same-site", 403},
		{"the same without TLS, in a network", web.Config{}, "", "User-Agent=Mozilla/5.0|query=token=any", 403},
		{"the console there", web.Config{}, "", "User-Agent=Mozilla/5.0|Referer=http://localhost:8379/ui/", 200},
		{"a browser with a password", web.Config{}, "pw", "User-Agent=Mozilla/5.0|query=token=pw", 200},
		{"PowerShell", web.Config{}, "", "User-Agent=Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4.0", 200},
		{"a page with a remembered password", web.Config{}, "pw", "Sec-Fetch-Site=cross-site|" + login, 403},
		{"a page whose name points here", web.Config{Open: true}, "", "host=site.example:8379|Origin=http://site.example:8379", 403},
		{"the same with any token", web.Config{}, "", "host=site.example|" + login, 403},
		{"any name with a password", web.Config{}, "pw", "host=site.example|" + login, 200},
		{"the advertised name", web.Config{}, "", "host=DB.example:8379", 200},
		{"an IP address", web.Config{}, "", "host=[::1]:8379", 200},
	} {
		own := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8379})
		r := httptest.NewRequestWithContext(own, http.MethodPut, "http://localhost:8379/data/", strings.NewReader("the route has run"))
		r.RemoteAddr = "127.0.0.1:1"
		for part := range strings.SplitSeq(test.request, "|") {
			switch name, value, _ := strings.Cut(part, "="); name {
			case "":
			case "from":
				r.RemoteAddr = value
			case "host":
				r.Host = value
			case "query":
				r.URL.RawQuery = value
			case "tls":
				if r.TLS = new(tls.ConnectionState); value != "" {
					r.TLS.VerifiedChains = make([][]*x509.Certificate, 1)
				}
			default:
				r.Header.Set(name, value)
			}
		}
		rt, _, _ := newRouter(test.cfg, test.password)
		w := httptest.NewRecorder()
		rt.ServeHTTP(w, r)
		if ran := strings.Contains(w.Body.String(), "the route has run"); w.Code != test.status || ran != (w.Code == http.StatusOK) {
			t.Errorf("%s: %d %s, want %d", test.about, w.Code, w.Body, test.status)
		}
	}
}

// connect returns a function that sends requests as on one connection.
func connect(ctx context.Context, rt *web.Router) func(token string, body io.Reader) *httptest.ResponseRecorder {
	socket, _ := net.Pipe()
	ctx = rt.Connect(ctx, socket, func() bool { return true })
	return func(token string, body io.Reader) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(ctx, http.MethodPut, "http://localhost/data/", body)
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("X-Consul-Token", token)
		w := httptest.NewRecorder()
		rt.ServeHTTP(w, r)
		return w
	}
}

// TestLoginLastsNoLongerThanItsCredentials: a proxy sends the requests of several people on one
// connection.
func TestLoginLastsNoLongerThanItsCredentials(t *testing.T) {
	rt, u, _ := newRouter(web.Config{}, "old")
	send := connect(t.Context(), rt)
	want := func(token string, status int) {
		t.Helper()
		if w := send(token, nil); w.Code != status {
			t.Errorf("with %q: %d %s, want %d", token, w.Code, w.Body, status)
		}
	}
	want("old", 200)
	want("old", 200)
	if n := u.logins.Load(); n != 1 {
		t.Errorf("the password was checked %d times", n)
	}
	want("", 401)
	want("old", 200)
	want("guess", 401)
	want("guess", 401)
	want("old", 200)
	u.set("new")
	want("old", 401)
	want("new", 200)
}

func TestOnlyLoginsCountTowardsTheLimit(t *testing.T) {
	rt, _, _ := newRouter(web.Config{}, "pw")
	for i, test := range []struct {
		token  string
		status int
	}{{"", 401}, {"", 401}, {"pw", 200}, {"pw", 200}, {"pw", 429}} {
		if w := connect(t.Context(), rt)(test.token, nil); w.Code != test.status {
			t.Errorf("connection %d: %d %s, want %d", i, w.Code, w.Body, test.status)
		}
	}
}

func TestBodyHasALimitAndItsMemoryIsGivenBack(t *testing.T) {
	rt, _, dispatcher := newRouter(web.Config{}, "")
	send := connect(t.Context(), rt)
	for size, status := range map[int]int{0: 200, 64 << 10: 200, 100 << 10: 200, 100<<10 + 1: 413} {
		body := bytes.Repeat([]byte("x"), size)
		for _, from := range []io.Reader{bytes.NewReader(body), io.MultiReader(bytes.NewReader(body))} { // the last has no length
			if w := send("", from); w.Code != status || status == http.StatusOK && w.Body.Len() != size {
				t.Errorf("%d bytes from a %T: %d, with %d bytes", size, from, w.Code, w.Body.Len())
			}
		}
	}
	if held := dispatcher.Counters().Memory; held != 0 {
		t.Errorf("an idle connection holds %d bytes", held)
	}
}
