package harness

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// S3 is a real S3 server with the bucket "backups", behind a proxy that a test can break.
type S3 struct {
	Dir string   // has the bucket's objects as files
	URL string   // of the proxy
	Env []string // the whole environment of the commands; a later variable overrides an earlier one

	t      testing.TB
	addr   string
	server *Process
	fault  atomic.Pointer[S3Fault]
}

// S3Fault handles a request in the place of the proxy. It may pass the request on to server.
type S3Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// StartS3 starts the server and its proxy, and ends them with the test.
func StartS3(t testing.TB) *S3 {
	t.Helper()
	home := TempDir(t)
	s := &S3{t: t, Dir: filepath.Join(home, "s3", "backups")}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s.addr = FreeAddr(t)
	s.Start()
	t.Cleanup(s.Kill)
	server := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.addr})
	server.ErrorLog, server.Transport = log.New(io.Discard, "", 0), &http.Transport{DisableCompression: true}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if fault := s.fault.Load(); fault != nil && *fault != nil {
			(*fault)(w, r, server)
			return
		}
		server.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	s.URL, s.Env = proxy.URL, rig.S3Env(proxy.URL, home)
	return s
}

// Start starts the server after Kill.
func (s *S3) Start() {
	s.t.Helper()
	var err error
	if s.server, err = rig.StartS3(s.t.Context(), s.addr, filepath.Dir(s.Dir)); err != nil {
		s.t.Fatal(err)
	}
}

// Kill ends the server with SIGKILL.
func (s *S3) Kill() {
	if err := s.server.Kill(); err != nil {
		s.t.Error(err)
	}
}

// Break sends all later requests to fault. nil mends the proxy.
func (s *S3) Break(fault S3Fault) { s.fault.Store(&fault) }

// StartCLI starts raftcask with Env.
func (s *S3) StartCLI(args ...string) *CLI {
	s.t.Helper()
	cmd := exec.Command(binary, args...)
	cmd.Env = s.Env
	return StartCommand(s.t, cmd)
}

// MustSay runs raftcask with Env, checks its exit code and that its output has a text but no
// credential, and returns the output.
func (s *S3) MustSay(code int, text string, args ...string) string {
	s.t.Helper()
	o, err := s.StartCLI(args...).Finish(3 * time.Minute)
	out := o.Stdout + o.Stderr
	if err != nil || o.Code != code || !strings.Contains(out, text) || strings.Contains(out, "-key-of-the-rig") {
		s.t.Fatalf("%q: %v, %v; want exit code %d and %q, without a credential", args, o, err, code, text)
	}
	return out
}

// Objects returns the paths of the files that match a pattern below the bucket.
func (s *S3) Objects(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(s.Dir, pattern)) // the tests' patterns are well-formed
	return paths
}

// S3Error answers as a store that refuses a request.
func S3Error(w http.ResponseWriter, r *http.Request, status int, code, message string) {
	_, _ = io.Copy(io.Discard, r.Body) // or the client may see a broken connection first
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>"+message+"</Message></Error>")
}
