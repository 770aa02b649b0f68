package http

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	nethttp "net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// complete sets the required fields that a test has left out.
func complete(cfg Config) Config {
	cfg.Addr = cmp.Or(cfg.Addr, "127.0.0.1:0")
	if cfg.Live == nil {
		cfg.Live = check(nil)
	}
	if cfg.Ready == nil {
		cfg.Ready = check(nil)
	}
	if cfg.Trusted == nil {
		cfg.Trusted = func(*nethttp.Request) bool { return true }
	}
	if cfg.Gatherer == nil {
		cfg.Gatherer = prometheus.NewRegistry()
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	return cfg
}

func start(t *testing.T, cfg Config) *Server {
	t.Helper()
	s, err := New(complete(cfg))
	must(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return s
}

func request(t *testing.T, s *Server, method, path string) (int, nethttp.Header, string) {
	t.Helper()
	req, err := nethttp.NewRequestWithContext(t.Context(), method, "http://"+s.Addr().String()+path, nethttp.NoBody)
	must(t, err)
	client := &nethttp.Client{Transport: &nethttp.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return resp.StatusCode, resp.Header, string(body)
}

func check(err error) Check { return func(context.Context) error { return err } }

func TestHealthSaysWhyNot(t *testing.T) {
	ill := func(ctx context.Context) error {
		if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > checkTimeout {
			t.Errorf("a check that hangs is not asked to stop in time: %v", deadline)
		}
		return errors.New("no leader\nis known")
	}
	for sick, cfg := range map[string]Config{"": {}, "/livez": {Live: ill}, "/readyz": {Ready: ill}} {
		s := start(t, cfg)
		for _, path := range []string{"/livez", "/readyz"} {
			wantStatus, want := 200, "ok\n"
			if path == sick {
				wantStatus, want = 503, "node: no leader is known\n"
			}
			if status, _, body := request(t, s, "GET", path); status != wantStatus || body != want {
				t.Errorf("%s: %d %q, want %d %q", path, status, body, wantStatus, want)
			}
		}
	}
}

// TestUnauthenticatedClientsLearnOnlyTheStatus: they learn neither why the node is not ready, nor
// its metrics.
func TestUnauthenticatedClientsLearnOnlyTheStatus(t *testing.T) {
	s := start(t, Config{
		Ready:   check(errors.New("the disk is full")),
		Trusted: func(*nethttp.Request) bool { return false },
	})
	if status, _, body := request(t, s, "GET", "/readyz"); status != 503 || strings.Contains(body, "disk") {
		t.Errorf("/readyz: %d %q", status, body)
	}
	if status, _, body := request(t, s, "GET", "/metrics"); status != 401 {
		t.Errorf("/metrics: %d %q", status, body)
	}
}

func TestOtherMethodsAndPathsAreRefused(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "raftcask_test_total", Help: "A test."}))
	s := start(t, Config{Gatherer: registry})
	for path, want := range map[string]string{"/": "/livez", "/livez": "ok", "/readyz": "ok", "/metrics": "raftcask_test_total 0"} {
		if status, header, body := request(t, s, "GET", path); status != 200 || !strings.Contains(body, want) || !strings.HasPrefix(header.Get("Content-Type"), "text/plain") {
			t.Errorf("GET %s: %d %v %q", path, status, header, body)
		}
		if status, _, body := request(t, s, "HEAD", path); status != 200 || body != "" {
			t.Errorf("HEAD %s: %d %q", path, status, body)
		}
		for _, method := range []string{"POST", "PUT", "DELETE", "PATCH"} {
			if status, header, _ := request(t, s, method, path); status != 405 || header.Get("Allow") != "GET, HEAD" {
				t.Errorf("%s %s: %d, Allow %q, want 405", method, path, status, header.Get("Allow"))
			}
		}
	}
	for _, path := range []string{"/nothing", "/livez/", "/metrics/x"} {
		if status, _, _ := request(t, s, "GET", path); status != 404 {
			t.Errorf("GET %s: %d, want 404", path, status)
		}
	}
}

func TestOversizedHeadersAreRefused(t *testing.T) {
	conn := dial(t, start(t, Config{}).Addr(), "")
	go func() {
		_, _ = fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: x\r\nX: %s\r\n\r\n", strings.Repeat("x", 2*maxHeaderBytes))
	}()
	resp, err := nethttp.ReadResponse(bufio.NewReader(conn), nil)
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != nethttp.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("%d, want 431", resp.StatusCode)
	}
}

// dial connects and sends a text.
func dial(t *testing.T, addr net.Addr, says string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr.String())
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := io.WriteString(conn, says); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestCloseLetsRunningRequestsFinish(t *testing.T) {
	s := start(t, Config{})
	running, release := make(chan struct{}), make(chan struct{})
	s.mux.Handle("GET /slow", nethttp.HandlerFunc(func(w nethttp.ResponseWriter, _ *nethttp.Request) {
		close(running)
		<-release
		_, _ = io.WriteString(w, "done")
	}))
	answered, closed := make(chan string, 1), make(chan error, 1)
	go func() {
		_, _, body := request(t, s, "GET", "/slow")
		answered <- body
	}()
	<-running
	go func() { closed <- s.Close() }()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		conn, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			break
		}
		_ = conn.Close()
		if time.Now().After(deadline) {
			t.Fatal("the closing server still accepts")
		}
	}
	close(release)
	if body := <-answered; body != "done" {
		t.Errorf("got %q", body)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

func TestCloseWithoutServeFreesTheAddress(t *testing.T) {
	s, err := New(complete(Config{}))
	must(t, err)
	addr := s.Addr().String()
	if _, err := New(complete(Config{Addr: addr})); err == nil {
		t.Error("a second server on the same address")
	}
	if err := errors.Join(s.Close(), s.Serve()); err != nil {
		t.Errorf("close, and serve after that: %v", err)
	}
	start(t, Config{Addr: addr})
}

// serveLimited starts a server that accepts at most the given number of connections.
func serveLimited(t *testing.T, most int, handler nethttp.HandlerFunc) (l *crowd, addr net.Addr) {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l = limit(inner, most)
	srv := &nethttp.Server{ConnState: l.changed, ConnContext: l.began, Handler: handler}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		_ = <-done
	})
	return l, inner.Addr()
}

// TestProbeIsAnsweredBesideHalfSentRequests: otherwise the node would be restarted.
func TestProbeIsAnsweredBesideHalfSentRequests(t *testing.T) {
	l, addr := serveLimited(t, 8, func(nethttp.ResponseWriter, *nethttp.Request) {})
	for range 20 {
		dial(t, addr, "GET / HTTP/1.1\r\n")
	}
	probe := &nethttp.Client{Timeout: 20 * time.Second, Transport: &nethttp.Transport{}}
	defer probe.CloseIdleConnections()
	for range 3 {
		answer, err := probe.Get("http://" + addr.String() + "/livez")
		must(t, err)
		_ = answer.Body.Close()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if open := len(l.conns); open > 8 {
		t.Errorf("%d connections are open, at most 8 are allowed", open)
	}
}

func TestCrowdOfUsersWaitsForItsLogins(t *testing.T) {
	var port atomic.Pointer[crowd]
	l, addr := serveLimited(t, 4, func(_ nethttp.ResponseWriter, r *nethttp.Request) {
		l := port.Load()
		l.mu.Lock()
		conns := slices.Collect(maps.Keys(l.conns))
		l.mu.Unlock()
		l.adopt(conns[slices.IndexFunc(conns, func(c net.Conn) bool { return c.RemoteAddr().String() == r.RemoteAddr })])
	})
	port.Store(l)
	var conns []net.Conn
	for range 30 {
		conns = append(conns, dial(t, addr, ""))
	}
	for i, conn := range conns {
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n") // the read fails too
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Fatalf("client %d was thrown out: %v", i, err)
		}
	}
}

// TestRequestEndsWithItsConnection: unauthenticated clients sent requests with a password, and less
// data than they had announced. Newer connections replaced theirs. Before this was fixed, their
// requests still waited for the check of the password, and took more and more memory.
func TestRequestEndsWithItsConnection(t *testing.T) {
	begun, ended := make(chan struct{}, 1), make(chan struct{}, 1)
	_, addr := serveLimited(t, 4, func(_ nethttp.ResponseWriter, r *nethttp.Request) {
		if r.ContentLength > 0 {
			begun <- struct{}{}
			<-r.Context().Done()
			ended <- struct{}{}
		}
	})
	dial(t, addr, "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n")
	<-begun
	for range 4 {
		dial(t, addr, "")
	}
	select {
	case <-ended:
	case <-time.After(20 * time.Second):
		t.Error("it waits on")
	}
}

// TestProbeIsAnsweredBesideRequestsThatTakeLong: unauthenticated clients' slow requests had taken
// all places, and a probe had just connected. Before this was fixed, the next connection of an
// unauthenticated client took the place of the probe.
func TestProbeIsAnsweredBesideRequestsThatTakeLong(t *testing.T) {
	l := limit(nil, 3)
	for range 3 {
		slow, _ := net.Pipe()
		l.enter(slow, false)
		l.changed(slow, nethttp.StateActive)
	}
	probe, _ := net.Pipe()
	l.enter(probe, false)
	unauthenticated, _ := net.Pipe()
	if l.enter(unauthenticated, false) == probe {
		t.Error("the probe has lost its place before it could ask")
	}
	l.changed(probe, nethttp.StateActive)
	for range 2 {
		unauthenticated, _ := net.Pipe()
		if l.enter(unauthenticated, false) == probe {
			t.Error("the probe asks, and lost its place to one who says nothing")
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
