package certs_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestRefusedCertificateGetsItsRealCause(t *testing.T) {
	ca, other := certtest.Authority(t), certtest.Authority(t)
	pool := certs.Pool([]*x509.Certificate{ca.Parsed})
	issue := func(by certtest.Pair, fromHours, untilHours int, only ...x509.ExtKeyUsage) []tls.Certificate {
		files := by.Issue(t, "db", time.Duration(fromHours)*time.Hour, time.Duration(untilHours)*time.Hour, only...)
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		if err != nil {
			t.Fatal(err)
		}
		return []tls.Certificate{pair}
	}
	good := issue(ca, -1, 1)
	for want, given := range map[string]struct{ node, client []tls.Certificate }{
		"give one with --tls-cert":     {good, nil},
		"usage clientAuth":             {good, issue(ca, -1, 1, x509.ExtKeyUsageServerAuth)},
		"it was valid until":           {good, issue(ca, -2, -1)},
		"it begins at":                 {good, issue(ca, 1, 2)},
		`is signed by "CN=authority"`:  {good, issue(other, -1, 1)},
		`is signed by "CN=db"`:         {good, issue(other.Issue(t, "db", -time.Hour, time.Hour), -1, 1)},
		"usage serverAuth":             {issue(ca, -1, 1, x509.ExtKeyUsageClientAuth), good},
		`its issuer is "CN=authority"`: {issue(other, -1, 1), good},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			client := &tls.Config{RootCAs: pool, ServerName: "db", Certificates: given.client, MaxVersion: version}
			err := failureOf(t, client, &tls.Config{Certificates: given.node, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert})
			if got := certs.Advice(err, client); !strings.Contains(got, want) {
				t.Errorf("%s, %v: got %q, want %q", tls.VersionName(version), err, got, want)
			}
		}
	}
}

// failureOf returns the error of a client's first read.
func failureOf(t *testing.T, client, node *tls.Config) error {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	go func() {
		if conn, err := port.Accept(); err == nil {
			defer conn.Close()
			_, _ = tls.Server(conn, node).Write([]byte("+"))
			_, _ = io.Copy(io.Discard, conn)
		}
	}()
	conn, err := tls.Dial("tcp", port.Addr().String(), client)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	return err
}
