package server

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	nethttp "net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// fetch sends a GET to the node. The headers are pairs of a name and a value. If the request fails,
// the status is 0.
func fetch(ctx context.Context, s *Server, login, path string, headers ...string) (status int, body []byte) {
	r, err := nethttp.NewRequestWithContext(ctx, nethttp.MethodGet, "http://"+login+s.http.Addr().String()+path, nil)
	if err != nil {
		return 0, []byte(err.Error())
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host, r.Close = r.Header.Get("Host"), true
	answer, err := nethttp.DefaultClient.Do(r)
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer func() { _ = answer.Body.Close() }() // it was only read
	body, _ = io.ReadAll(answer.Body)          // the callers check it
	return answer.StatusCode, body
}

func TestProfilesAreForAdministratorsAndAudited(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	s := startPorts(t, Config{Password: "secret", AuditLog: audit})
	if r := s.backend.Answer(t.Context(), bytes.Fields([]byte("ACL SETUSER app on >pw ~* +@all -@admin"))); r.IsErr() {
		t.Fatal(r.Text())
	}
	const admin = "default:secret@"
	for _, c := range []struct {
		login, path string
		status      int
		has         string
	}{
		{admin, "heap", 200, "inuse_space"},
		{admin, "allocs", 200, "alloc_space"},
		{admin, "goroutine", 200, "watchVitals"},
		{admin, "profile?seconds=1", 200, "nanoseconds"},
		{admin, "profile?seconds=31", 400, "from 1 to 30"},
		{admin, "profile?seconds=0", 400, "from 1 to 30"},
		{admin, "heap?seconds=1", 400, "only the profile of the CPU"},
		{admin, "cmdline", 400, "the profiles are"},
		{"", "heap", 401, "NOAUTH"}, // although it comes from the node's own machine
		{"app:pw@", "heap", 403, "NOPERM"},
		{"default:wrong@", "heap", 401, "WRONGPASS"},
	} {
		status, body := fetch(t.Context(), s, c.login, "/debug/pprof/"+c.path)
		if profile, err := gzip.NewReader(bytes.NewReader(body)); err == nil {
			body, _ = io.ReadAll(profile) // it is checked below
		}
		if status != c.status || !bytes.Contains(body, []byte(c.has)) {
			t.Errorf("%s%s: %d %.80q, want %d and %q", c.login, c.path, status, body, c.status, c.has)
		}
	}
	soon(t, "the audit log has the profile and the failed login", func() bool {
		text, _ := os.ReadFile(audit) // it is read again
		return strings.Contains(string(text), `"RAFTCASK PROFILE cpu 1","port":"HTTP"`) && strings.Contains(string(text), "failed login")
	})
}

func TestWebPagesGetNoProfilesWhileThereIsNoPassword(t *testing.T) {
	s := startPorts(t, Config{})
	for _, c := range []struct {
		login   string
		headers []string
		status  int
	}{
		{"", nil, 200},
		{"", []string{"Host", "localhost:8379", "Sec-Fetch-Site", "none"}, 200},
		{"", []string{"Host", "[::1]:8379"}, 200},
		{"", []string{"Host", "other.example:8379"}, 403},
		{"default:any@", []string{"Host", "other.example:8379"}, 403},
		{"", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		{"", []string{"Origin", "http://other.example"}, 403},
	} {
		if status, body := fetch(t.Context(), s, c.login, "/debug/pprof/heap", c.headers...); status != c.status {
			t.Errorf("%s%q: %d %.80q, want %d", c.login, c.headers, status, body, c.status)
		}
	}
}

func TestOneProfileAtATimeWhileProbesAreAnswered(t *testing.T) {
	s := startPorts(t, Config{})
	ctx, hangUp := context.WithCancel(t.Context())
	var long sync.WaitGroup
	long.Go(func() {
		for ctx.Err() == nil { // a profile of the heap may have come first
			fetch(ctx, s, "", "/debug/pprof/profile?seconds=30")
		}
	})
	heap := func(want int) func() bool {
		return func() bool { status, _ := fetch(t.Context(), s, "", "/debug/pprof/heap"); return status == want }
	}
	soon(t, "a second profile is refused", heap(503))
	if status, body := fetch(t.Context(), s, "", "/livez"); status != 200 {
		t.Errorf("/livez: %d %s", status, body)
	}
	hangUp()
	long.Wait()
	soon(t, "the profile has ended with its client", heap(200))
}

func TestNodeWithoutALeaderGivesProfiles(t *testing.T) {
	local := Address{Bind: "127.0.0.1:0"}
	cfg := startPorts(t, Config{}).cfg
	cfg.Config, cfg.ID, cfg.DataDir = cluster.Config{Logger: cfg.Logger, Engine: cfg.Engine}, "", t.TempDir() // it waits for a cluster
	cfg.Resp, cfg.HTTP, cfg.Peer, cfg.Gossip = local, local, local, local
	s, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if status, body := fetch(t.Context(), s, "", "/debug/pprof/goroutine"); status != 200 {
		t.Errorf("%d %s", status, body)
	}
	if err := s.Stop(t.Context()); err != nil {
		t.Error(err)
	}
}

// soon waits for a condition. It gives up before a profile of 30 seconds has ended by itself.
func soon(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(25 * time.Second); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("never: " + what)
		}
	}
}
