package program

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/transport"
)

func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startServe runs a cluster of one node, and waits until it leads.
func startServe(t *testing.T, dir string, more ...string) (p *process, port int) {
	t.Helper()
	port = rig.FreeDevPort(t, 1)
	more = append([]string{"--resp-addr", loopback(port), "--http-addr", loopback(port + httpPortOffset), "--log-level", "info"}, more...)
	p = start(t, "msg=leading", serveLine(dir, more...)...)
	p.stderr.wait(t)
	return p, port
}

func TestCheckFindsMistakesAndChangesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	config := func(text string) []string { return []string{"--config", fileWith(t, text)} }
	for _, tc := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"--secret-file", fileWith(t, "\ufeff"+transport.NewSecret().Text()+"\r\n"), "--read-lease=yes"}, cli.ExitDone, "valid"},
		{config("client-memory: 1.5GiB"), cli.ExitDone, `client-memory: "1536MiB"`},
		{config("# nothing"), cli.ExitDone, "has no settings"},
		{[]string{"--resp-addr", ":7379"}, cli.ExitDone, "listens only on 127.0.0.1 (--resp-addr :7379)"},
		{[]string{"--join", "192.0.2.1:10379"}, cli.ExitDone, "no other machine can reach this node"},
		{config("id: n1\n---\ntls-cert: c\n"), cli.ExitUsage, "line 2: only one document"},
		{config("join:\n\t- a\n"), cli.ExitUsage, "line 2 is indented with a tab"},
		{config("resp-addr: [::1]:7379\n"), cli.ExitUsage, "line 1: in YAML, an address that begins with [ or * needs quotes"},
		{config("audit-log: [a, b]"), cli.ExitUsage, "takes one value"},
		{config("audit-log: ${LOGS}/a"), cli.ExitUsage, "variables are not expanded"},
		{config("voters: 3\nid:\u00a0n1\n"), cli.ExitUsage, "line 2 has a no-break space"},
		{config("check: true"), cli.ExitUsage, "unknown key"},
		{[]string{"--password-file", fileWith(t, "pw\n# staging\n")}, cli.ExitUsage, "more than one line"},
		{[]string{"--config", "/dev/zero"}, cli.ExitUsage, "longer than 1 MiB"},
		{[]string{"--password-file", "/dev/zero"}, cli.ExitUsage, "longer than 1 MiB"},
		{[]string{"--secret-file", "/dev/zero"}, cli.ExitUsage, "longer than 1 MiB"},
		{[]string{"--tls-cert", "/dev/zero", "--tls-key", "/dev/zero"}, cli.ExitUsage, "longer than 1 MiB"},
		{[]string{"--data", fileWith(t, "")}, cli.ExitUsage, "not a directory"},
		{[]string{"--audit-log", t.TempDir()}, cli.ExitUsage, "is a directory"},
		{[]string{"--id", "a/b"}, cli.ExitUsage, "--id"},
	} {
		code, stdout, stderr := raftcask(t, "", slices.Concat(serveLine(dir, "--check", "--log-level", "warn"), tc.args)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.want) {
			t.Errorf("%v: exit code %d, %s%s", tc.args, code, stdout, stderr)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the check has created the data directory")
	}
}

func TestDataThatLooksLikeAFlagGetsAdvice(t *testing.T) {
	for line, advised := range map[string]bool{
		"set k -Xmx2g": true, "set k --verbose": true, "set k -----BEGIN": true, "set k --=": true, "set k -hello": true,
		"set k --tll": true, "set k --ttl": true, "set k --ttl=x": true, "get --tls": true, "del a -b": true, "list -x": true,
		"set k -h": true, "set k --help": true, "set -h v": true,
		"set k v --ttl x": false, "serve -x": false, "cluster -x": false, "get a b": false, "get": false,
	} {
		code, _, stderr := raftcask(t, "", strings.Fields(line)...)
		if code != cli.ExitUsage || strings.Contains(stderr, " -- ") != advised {
			t.Errorf("%s: exit code %d, %s", line, code, stderr)
		}
	}
}

func TestNoMessagePrintsAPassword(t *testing.T) {
	addr, check := rig.FreeAddr(t), serveLine(t.TempDir(), "--check")
	lines := [][]string{
		{"get", "a", "--addr", "redis://u:hunter@" + addr, "--timeout", "50ms"}, {"get", "a", "--addr", "redis://u:hunter@" + addr + "/1"},
		{"get", "a", "-ahunter"}, {"get", "a", "--password=hunter"}, {"get", "a", "--addr", addr, "--password-file", "hunter"}, {"redis://u:hunter@h"},
		slices.Concat(check, []string{"--secret-file", "raftcask-secret-hunter" + strings.Repeat("a", 50)}),
	}
	for _, file := range []string{"hunter", "password: hunter", "password: *hunter", "password=hunter: a", "join: redis://:hunter@h", "? [hunter]\n: a", "<<: hunter"} {
		lines = append(lines, slices.Concat(check, []string{"--config", fileWith(t, file)}))
	}
	for _, args := range lines {
		if code, stdout, stderr := raftcask(t, "", args...); code == cli.ExitDone || strings.Contains(stdout+stderr, "hunter") {
			t.Errorf("%v: exit code %d, %s%s", args, code, stdout, stderr)
		}
	}
}

// TestClusterThatStoredAMisreadPasswordStaysReachable: the users have the passwords that earlier
// releases make of these variables and files.
func TestClusterThatStoredAMisreadPasswordStaysReachable(t *testing.T) {
	dir := t.TempDir()
	node, port := startServe(t, dir)
	t.Setenv("RAFTCASK_ADDR", loopback(port))
	admin, err := client.New(client.Options{Addrs: []string{"redis://" + loopback(port)}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	twoLines := fileWith(t, "pw\n# staging\n")
	for i, tc := range []struct{ stored, variable, value string }{
		{"pw", "RAFTCASK_PASSWORD", "pw\n"},
		{"pw\n", "RAFTCASK_PASSWORD", "pw\n"},
		{"\ufeffpw ", "RAFTCASK_PASSWORD_FILE", fileWith(t, "\ufeffpw \r\n")},
		{"pw\n# staging", "RAFTCASK_PASSWORD_FILE", twoLines},
		{`"pw"`, "RAFTCASK_CLIENT_FILE", fileWith(t, `RAFTCASK_PASSWORD="pw"`)},
		{"p,w", "RAFTCASK_ADDR", "redis://:p%2Cw@" + loopback(port)},
	} {
		t.Run(fmt.Sprintf("%q", tc.stored), func(t *testing.T) {
			user := fmt.Sprint("user", i)
			if _, err := admin.Do(t.Context(), "ACL", "SETUSER", user, "on", ">"+tc.stored, "~*", "+@all"); err != nil {
				t.Fatal(err)
			}
			t.Setenv("RAFTCASK_USER", user)
			t.Setenv(tc.variable, tc.value)
			if code, _, stderr := raftcask(t, "", "set", "a", "b"); code != cli.ExitDone {
				t.Errorf("the command line: %s", stderr)
			}
			options, err := client.FromEnvironment()
			if err != nil {
				t.Fatal(err)
			}
			sdk, err := client.New(options)
			if err != nil {
				t.Fatal(err)
			}
			defer sdk.Close()
			if who, err := sdk.Do(t.Context(), "ACL", "WHOAMI"); err != nil || fmt.Sprintf("%s", who) != user {
				t.Errorf("the SDK is %s, %v", who, err)
			}
		})
	}
	node.stop(t)
	// The node would take the file for an edit, and give default the comment too.
	if code, _, stderr := raftcask(t, "", serveLine(dir, "--check", "--password-file", twoLines)...); code != cli.ExitUsage || !strings.Contains(stderr, "more than one line") {
		t.Errorf("a node with such a file: exit code %d, %s", code, stderr)
	}
}

func TestMistakeWithTLSEndsACommandAndNamesTheFlag(t *testing.T) {
	ca, other := certtest.Authority(t), certtest.Authority(t)
	good, expired := ca.Issue(t, "localhost", -time.Hour, certtest.Year), ca.Issue(t, "localhost", -time.Hour, -time.Minute)
	foreign := other.Issue(t, "app", -time.Hour, certtest.Year)
	plain := rig.FreeAddr(t)
	node, port := startServe(t, t.TempDir(), "--tls-cert", good.Cert, "--tls-key", good.Key, "--tls-client-ca", ca.Cert, "--plain-addr", plain)
	old, oldPort := startServe(t, t.TempDir(), "--tls-cert", expired.Cert, "--tls-key", expired.Key)
	addr := fmt.Sprint("localhost:", port)
	mustRun(t, "set", "a", "b", "--addr", "rediss://"+addr, "--tls-ca", ca.Cert, "--tls-cert", good.Cert, "--tls-key", good.Key)
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"--addr", addr}, "this port needs TLS: connect with --tls"},
		{[]string{"--addr", plain, "--tls"}, "this port has no TLS"},
		{[]string{"--addr", addr + "," + rig.FreeAddr(t), "--tls-ca", other.Cert}, "certificate with --tls-ca"},
		{[]string{"--addr", loopback(port), "--tls-ca", ca.Cert}, "--resp-advertise"},
		{[]string{"--addr", addr, "--tls-ca", ca.Cert}, "needs a client certificate"},
		{[]string{"--addr", addr, "--tls-ca", ca.Cert, "--tls-cert", foreign.Cert, "--tls-key", foreign.Key}, "needs a client certificate"},
		{[]string{"--addr", addr, "--tls-ca", ca.Cert, "--tls-cert", expired.Cert, "--tls-key", expired.Key}, "(--tls-cert) has expired"},
		{[]string{"--addr", fmt.Sprint("localhost:", oldPort), "--tls-ca", ca.Cert}, "renew the certificate"},
	} {
		code, _, stderr := raftcask(t, "", append([]string{"get", "a"}, tc.args...)...)
		if code != cli.ExitFailed || !strings.Contains(stderr, tc.want) || strings.Contains(stderr, "deadline") || strings.Contains(stderr, "majority") {
			t.Errorf("%v: exit code %d, want %q in %s", tc.args, code, tc.want, stderr)
		}
	}
	for p, want := range map[*process]string{node: "the TLS handshake with a Redis client has failed", old: `level=ERROR msg="--tls-cert: the certificate expired at`} {
		eventually(t, want, func() bool { return strings.Contains(p.stderr.text(), want) })
	}
	secure, err := client.LoadTLS(ca.Cert, "", "")
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	answer, err := web.Get(fmt.Sprintf("https://localhost:%d/metrics", port+httpPortOffset))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	metrics, _ := io.ReadAll(answer.Body)
	if want := fmt.Sprintf("raftcask_certificate_expiry_timestamp_seconds{setting=\"tls-cert\"} %g\n", float64(good.Parsed.NotAfter.Unix())); !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestUnixSocketHasTheUsualLogin(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long on some systems
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "redis.sock")
	node, _ := startServe(t, t.TempDir(), "--plain-addr", "unix://"+path)
	send := func(commands string) string {
		conn, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, commands+"\r\nQUIT\r\n") // the replies tell
		replies, _ := io.ReadAll(conn)
		return string(replies)
	}
	eventually(t, "a local client sets the password", func() bool { return strings.HasPrefix(send("ACL SETUSER default >secret"), "+OK") })
	if got := send("SET k v\r\nAUTH secret\r\nSET k v\r\nCLIENT INFO"); !strings.HasPrefix(got, "-NOAUTH Authentication required.\r\n+OK\r\n+OK\r\n") || !strings.Contains(got, " addr="+path+":0 ") {
		t.Errorf("the replies are %q", got)
	}
	node.stop(t)
	if _, err := os.Lstat(path); err == nil {
		t.Error("the socket stays after a stop")
	}
}
