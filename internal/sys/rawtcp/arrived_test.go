package rawtcp_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// heldConn collects records, so that a test can send any part of them in one packet.
type heldConn struct {
	net.Conn
	held *bytes.Buffer // nil during the handshake
}

func (c *heldConn) Write(p []byte) (int, error) {
	if c.held == nil {
		return c.Conn.Write(p)
	}
	return c.held.Write(p)
}

type securePair struct {
	*testing.T
	socket         *heldConn // the client's
	client, server *tls.Conn
}

func withTLS(t *testing.T, test func(p *securePair)) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		t.Run(tls.VersionName(version), func(t *testing.T) {
			p := &securePair{T: t}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			p.must(err)
			defer ln.Close()
			dialed, err := net.Dial("tcp", ln.Addr().String())
			p.must(err)
			defer dialed.Close()
			accepted, err := rawtcp.Listener{Listener: ln}.Accept()
			p.must(err)
			defer accepted.Close()
			// A read that waits must fail the test. After a deadline it would return what it has.
			defer time.AfterFunc(time.Minute, func() { _ = accepted.Close() }).Stop()

			files := certtest.Authority(t).Issue(t, "node", -time.Hour, certtest.Year)
			cert, err := tls.LoadX509KeyPair(files.Cert, files.Key)
			p.must(err)
			trusted := x509.NewCertPool()
			trusted.AddCert(files.Parsed)
			p.socket = &heldConn{Conn: dialed}
			p.client = tls.Client(p.socket, &tls.Config{RootCAs: trusted, ServerName: "node", MaxVersion: version})
			p.server = tls.Server(accepted, &tls.Config{Certificates: []tls.Certificate{cert}})
			done := make(chan error)
			go func() { done <- p.client.HandshakeContext(t.Context()) }()
			p.must(p.server.HandshakeContext(t.Context()))
			p.must(<-done)
			p.socket.held = new(bytes.Buffer)
			test(p)
		})
	}
}

func (p *securePair) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// encrypt makes a record of each letter.
func (p *securePair) encrypt(letters string) {
	for _, letter := range []byte(letters) {
		_, err := p.client.Write([]byte{letter})
		p.must(err)
	}
}

// sendAllBut sends the records, except for their last n bytes.
func (p *securePair) sendAllBut(n int) {
	p.must(p.socket.SetWriteDeadline(time.Time{})) // CloseWrite sets one
	_, err := p.socket.Conn.Write(p.socket.held.Next(p.socket.held.Len() - n))
	p.must(err)
}

func (p *securePair) wantRead(bufferBytes int, want string) {
	p.Helper()
	buf := make([]byte, bufferBytes)
	n, err := rawtcp.ReadArrived(p.server, buf)
	if got := string(buf[:n]); got != want || err != nil {
		p.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

// Some of these counts exceed the buffer of TLS, so that it needs several reads of the socket.
func TestReadArrivedReturnsAllRecordsThatFit(t *testing.T) {
	withTLS(t, func(p *securePair) {
		for count := 1; count <= 300; count++ {
			letters := strings.Repeat("abc", 100)[:count]
			p.encrypt(letters)
			p.sendAllBut(0)
			p.wantRead(1000, letters)
		}
		p.encrypt("abcde")
		p.sendAllBut(0)
		p.wantRead(3, "abc")
		p.wantRead(3, "de")
	})
}

func TestReadArrivedNeitherAwaitsNorLosesAPartialRecord(t *testing.T) {
	withTLS(t, func(p *securePair) {
		const shortestRecordBytes = 22
		for missing := 1; missing < shortestRecordBytes; missing++ {
			p.encrypt("abc")
			p.sendAllBut(missing)
			p.wantRead(100, "ab")
			p.encrypt("d")
			p.sendAllBut(0)
			p.wantRead(100, "cd")
		}
	})
}

func TestReadArrivedReportsTheEndAfterTheInput(t *testing.T) {
	withTLS(t, func(p *securePair) {
		p.encrypt("abc")
		p.must(p.client.CloseWrite())
		p.sendAllBut(0)
		p.wantRead(100, "abc")
		if n, err := rawtcp.ReadArrived(p.server, make([]byte, 100)); n != 0 || !errors.Is(err, io.EOF) {
			p.Errorf("after the end: %d bytes, %v", n, err)
		}
	})
}
