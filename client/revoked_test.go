package client

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestRevokedCertificateOfEitherSideFailsWithItsCause(t *testing.T) {
	ca := certtest.Authority(t)
	own := ca.Issue(t, "db", -time.Hour, time.Hour)
	for want, text := range map[string]string{
		"is revoked in the node's --tls-client-ca":   certtest.Text(t, ca.Cert),
		"is revoked: give the node a new --tls-cert": certtest.Text(t, ca.Cert) + ca.Revoke(t, own),
	} {
		if err := os.WriteFile(ca.Cert, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := LoadTLS(ca.Cert, own.Cert, own.Key)
		if err != nil {
			t.Fatal(err)
		}
		cfg.ServerName = "db"
		port, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
			Certificates: cfg.Certificates, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: certs.Pool([]*x509.Certificate{ca.Parsed}),
			VerifyConnection: func(tls.ConnectionState) error { return certs.ErrRevoked },
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			if conn, err := port.Accept(); err == nil {
				defer conn.Close()
				_ = conn.(*tls.Conn).Handshake() // fails
				_, _ = io.Copy(io.Discard, conn.(*tls.Conn).NetConn())
			}
		}()
		raw, err := net.Dial("tcp", port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, err = tls.Client(raw, cfg).Read(make([]byte, 1))
		if got := explainTLS(err, cfg); !isTLS(got) || !strings.Contains(got.Error(), want) {
			t.Errorf("got %v, want %q", got, want)
		}
		_, _ = raw.Close(), port.Close()
	}
}
