package program

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestHealthNeedsNoLoginAndLeavesNoTrace(t *testing.T) {
	ca := certtest.Authority(t)
	own := ca.Issue(t, "n1.example", -time.Hour, certtest.Year)
	for name, secure := range map[string][]string{
		"plain":               nil,
		"client certificates": {"--tls-cert", own.Cert, "--tls-key", own.Key, "--tls-client-ca", ca.Cert},
	} {
		t.Run(name, func(t *testing.T) {
			port, audit, config := rig.FreeDevPort(t, 1), filepath.Join(t.TempDir(), "audit"), filepath.Join(t.TempDir(), "config")
			t.Setenv(cli.PasswordVariable, "the-first-password")
			node := start(t, "node is up", serveLine(t.TempDir(), append(secure, "--http-addr", loopback(port), "--audit-log", audit, "--log-level", "info")...)...)
			t.Setenv(cli.PasswordVariable, "a-wrong-password")
			if err := os.WriteFile(config, fmt.Appendf(nil, "id: n1\nhttp-addr: 0.0.0.0:%d\n", port), 0o600); err != nil {
				t.Fatal(err)
			}
			ready := func(args ...string) bool {
				code, stdout, stderr := raftcask(t, "", append([]string{"health"}, args...)...)
				return code == cli.ExitDone && stdout == "ready\n" && stderr == ""
			}
			eventually(t, "ready, by the flag", func() bool { return ready("--http-addr", loopback(port)) })
			eventually(t, "ready, by the file", func() bool { return ready("--config", config) })
			t.Setenv("RAFTCASK_HTTP_ADDR", fmt.Sprintf(":%d", port))
			eventually(t, "ready, by the variable", func() bool { return ready() })
			node.stop(t)
			if events, err := os.ReadFile(audit); err != nil || strings.Contains(string(events), "HTTP") || strings.Contains(node.stderr.text(), "handshake") {
				t.Errorf("the probes left a trace: audit log %q, %v", events, err)
			}
		})
	}
}

func TestHealthSaysWhyNot(t *testing.T) {
	waiting := loopback(rig.FreeDevPort(t, 1))
	start(t, "node is up", serveLine(t.TempDir(), "--http-addr", waiting, "--join", rig.FreeAddr(t), "--log-level", "info")...).stderr.wait(t)
	other := httptest.NewServer(http.RedirectHandler("/login", http.StatusFound))
	defer other.Close()
	silent := httptest.NewUnstartedServer(nil)
	defer silent.Close()
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{waiting + " --live", cli.ExitDone, "live"},
		{waiting, cli.ExitFailed, "cluster"},
		{rig.FreeAddr(t), cli.ExitFailed, "not ready: nothing listens"},
		{other.Listener.Addr().String(), cli.ExitFailed, "HTTP status 302"},
		{silent.Listener.Addr().String() + " --timeout 50ms", cli.ExitFailed, "within 50ms"},
		{"127.0.0.1:0", cli.ExitUsage, "needs the port"},
	} {
		code, stdout, stderr := raftcask(t, "", strings.Fields("health --http-addr "+c.args)...)
		if text := stdout + stderr; code != c.code || !strings.Contains(text, c.says) || strings.Count(text, "\n") != 1 {
			t.Errorf("health %s: exit code %d, %q; want %d and one line with %q", c.args, code, text, c.code, c.says)
		}
	}
}
