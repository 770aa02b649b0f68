package server

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/transition"
)

func TestRevokedClientIsShutOutOfAllPorts(t *testing.T) {
	t.Parallel()
	for name, optional := range map[string]transition.Optional{"mandatory": {}, "optional": {TLS: true, Certificate: true}} {
		t.Run(name, func(t *testing.T) {
			withHardening(t, func(h hardening) { revokeClient(h, optional) })
		})
	}
}

func revokeClient(h hardening, optional transition.Optional) {
	ca, m := certtest.Authority(h.t), h.machines[0]
	lost, kept := ca.Issue(h.t, "app", -time.Hour, certtest.Year), ca.Issue(h.t, "app", -time.Hour, certtest.Year)
	with := func(own certtest.Pair) *tls.Config {
		pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
		if err != nil {
			h.t.Fatal(err)
		}
		secure := h.files.TLS()
		secure.Certificates, secure.ClientSessionCache = []tls.Certificate{pair}, tls.NewLRUClientSessionCache(0)
		return secure
	}
	revoked, other := with(lost), with(kept)
	h.restart(func(cfg *Config) { cfg.ClientTLS.CA, cfg.Optional = ca.Cert, optional }, h.machines...)
	h.wantServed("a client before its revocation", revoked, allPorts)

	const request = "GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n"
	open := map[int]rackConn{}
	for port, text := range map[int]string{7379: "BLPOP jobs 0\r\n", 26379: "PING\r\n", 8379: request, 2379: request} {
		open[port] = h.connect(m, port, revoked)
		if _, err := io.WriteString(open[port], text); err != nil {
			h.t.Fatal(err)
		}
	}
	stays := h.connect(m, 7379, other)
	stays.send("PING").gets("+PONG")

	if err := os.WriteFile(ca.Cert, []byte(certtest.Text(h.t, ca.Cert)+ca.Revoke(h.t, lost)), 0o600); err != nil {
		h.t.Fatal(err)
	}
	if got := h.served(m, revoked); got != "" {
		h.t.Errorf("a revoked client resumes its session at %q", got)
	}
	h.wantServed("a revoked client", with(lost), "")
	h.wantServed("another client", other, allPorts)
	time.Sleep(2 * reviewEvery)
	for port, conn := range open {
		_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			h.t.Errorf("the revoked client is still connected to port %d", port)
		}
	}
	stays.send("RPUSH jobs one").gets(":1")
	time.Sleep(time.Second)
	stays.send("LLEN jobs").gets(":1")
}

func TestRevokedNodeIsShutOut(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		roles := f.roles()
		m, others := roles[2], roles[:2]
		use := func(own certtest.Pair) {
			f.put(m, ".crt", certtest.Text(f.t, own.Cert))
			f.put(m, ".key", certtest.Text(f.t, own.Key))
		}
		lost := f.ca.Issue(f.t, m.name, -time.Hour, certtest.Year)
		use(lost)
		m.stop()
		m.start()
		f.awaitWhole()
		shutOut := func(when string) {
			time.Sleep(30 * time.Second)
			if got := others[0].do("SET k v"); got != "+OK" || m.ready() {
				f.t.Fatalf("%s, a write gets %s, and the revoked node is ready: %t", when, got, m.ready())
			}
		}
		trust := func(text string, machines ...*rackMachine) {
			for _, one := range machines {
				f.put(one, ".ca", text)
			}
		}
		revoking := certtest.Text(f.t, f.ca.Cert) + f.ca.Revoke(f.t, lost)
		trust(revoking, f.machines...)
		shutOut("after the revocation")
		if !strings.Contains(f.log.String(), "--peer-cert: the certificate") {
			f.t.Error("the revoked node does not say what is wrong")
		}
		// The nodes go on trusting the old authority, because they need it.
		trust(certtest.Text(f.t, certtest.Authority(f.t).Cert), others...)
		shutOut("during a change of the authority")

		trust(revoking, others...)
		use(f.ca.Issue(f.t, m.name, -time.Hour, certtest.Year))
		f.awaitWhole()
		use(lost)
		f.servesFor(20, "after the revoked certificate was put back")
		cfg := m.server.Load().cfg
		cfg.DataDir = filepath.Join(f.dir, "data")
		if err := Check(f.t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "is revoked") {
			f.t.Errorf("the check of a revoked certificate: %v", err)
		}
	})
}
