package program

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestEachAddressOfAPortNeedsTLSAndThePassword(t *testing.T) {
	ca := certtest.Authority(t)
	own := ca.Issue(t, "localhost", -time.Hour, certtest.Year)
	secure, err := client.LoadTLS(ca.Cert, "", "")
	if err != nil {
		t.Fatal(err)
	}
	secure.ServerName = "localhost"
	const ping, pong = "PING\r\nAUTH pw\r\nPING\r\nQUIT\r\n", "required.\r\n+OK\r\n+PONG"
	ports := []struct{ flag, request, want string }{
		{"--resp-addr", ping, pong}, {"--sentinel-addr", ping, pong}, {"--plain-addr", ping, pong},
		{"--http-addr", "GET /v1/kv/a HTTP/1.0\r\nHost: localhost\r\n\r\n", "Permission denied"},
		{"--etcd-addr", "POST /v3/kv/range HTTP/1.0\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}", "user name is empty"},
	}
	flags := []string{"--tls-cert", own.Cert, "--tls-key", own.Key, "--password-file", fileWith(t, "pw")}
	addrs := map[string][]string{}
	for _, port := range ports {
		twice := rig.FreePort(t)
		addrs[port.flag] = []string{loopback(twice), fmt.Sprint("localhost:", twice), rig.FreeAddr(t)}
		flags = append(flags, port.flag, strings.Join(addrs[port.flag], ","))
	}
	node, _ := startServe(t, t.TempDir(), flags...)
	rig.Holds(t, "health finds the port", func() bool {
		code, _, _ := raftcask(t, "", "health", "--http-addr", strings.Join(addrs["--http-addr"], ","))
		return code == cli.ExitDone
	})
	for _, port := range ports {
		for _, addr := range addrs[port.flag] {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			if port.flag != "--plain-addr" {
				conn = tls.Client(conn, secure)
			}
			_ = conn.SetDeadline(time.Now().Add(testTimeout))
			_, _ = io.WriteString(conn, port.request)
			if got, err := io.ReadAll(conn); !strings.Contains(string(got), port.want) {
				t.Errorf("%s %s: got %q, %v", port.flag, addr, got, err)
			}
			_ = conn.Close()
		}
	}
	taken := addrs["--resp-addr"][0]
	_, _, stderr := raftcask(t, "", serveLine(t.TempDir(), "--resp-addr", "127.0.0.1:0,"+taken)...)
	if !strings.Contains(stderr, "the RESP address "+taken+" is in use") {
		t.Errorf("with a taken address: %s", stderr)
	}
	if code := node.stop(t); code != cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
}

func TestListsOfAddressesAreReadOrRefused(t *testing.T) {
	for setting, want := range map[string]string{
		"resp-addr: [127.0.0.1, '[::1]:1']":                               "127.0.0.1:7379,[::1]:1",
		"http-addr: 127.0.0.1 ::1":                                        "127.0.0.1:8379,[::1]:8379",
		"resp-addr: 127.0.0.1:1, :2":                                      "127.0.0.1:1,127.0.0.1:2",
		"plain-addr: /a b,c":                                              "unix:///a b,c",
		"tls-optional: true":                                              "needs --tls-cert",
		"{tls-cert: c, tls-key: k, mtls-optional: true}":                  "needs --tls-client-ca",
		"{tls-cert: c, tls-key: k, tls-client-ca: a, tls-optional: true}": "add --mtls-optional",
		"plain-addr: [/a, '127.0.0.1:1']":                                 "needs --tls-cert",
		"plain-addr: unix:///a,unix:///b":                                 "at most one Unix socket",
		"etcd-addr: 127.0.0.1:1,10.0.0.1:1":                               "10.0.0.1:1: a node without a secret",
		"resp-addr: 127.0.0.1,0.0.0.0":                                    "means all addresses",
		"resp-addr: 127.0.0.1 -127.0.0.2":                                 "cannot be optional",
		"resp-addr: []":                                                   "must be host:port",
		"resp-addr: ','":                                                  "must be host:port",
		"peer-addr: 127.0.0.1,127.0.0.2":                                  "takes one address",
		"resp-addr: " + strings.Repeat("127.0.0.1,", 17):                  "at most 16",
	} {
		_, stdout, stderr := raftcask(t, "", "serve", "--check", "--data", t.TempDir(), "--config", fileWith(t, setting))
		if !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: want %q in %s%s", setting, want, stdout, stderr)
		}
	}
}
