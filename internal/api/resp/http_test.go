package resp

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestBrowserCannotSendCommands: if a web page makes a browser send a POST to this port, no command
// runs, and the browser gets no answer.
func TestBrowserCannotSendCommands(t *testing.T) {
	for _, request := range []string{
		"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nset stolen yes\r\n",
		"Host: localhost:7379\r\n\r\nset stolen yes\r\n",
	} {
		srv := start(t, Config{}, newFake())
		bad := dial(t, srv)
		bad.send(request)
		bad.expectEnd()
		dial(t, srv).ask("GET stolen\r\n", "$-1\r\n")
	}
}

// TestUnauthenticatedClientsDoNotFillTheLog: a mistake is logged a few times, and a probe of the
// port never.
func TestUnauthenticatedClientsDoNotFillTheLog(t *testing.T) {
	https := httptest.NewTLSServer(nil)
	secure := &tls.Config{Certificates: https.TLS.Certificates}
	https.Close()
	send := func(text string) func(*client) { return func(c *client) { c.send(text) } }
	for what, test := range map[string]struct {
		tls   *tls.Config
		visit func(*client)
		lines int
	}{
		"HTTP":         {nil, send("POST / HTTP/1.1\r\n"), 3},
		"no protocol":  {nil, send("*x\r\n"), 3},
		"no TLS":       {secure, send("PING and more\r\n"), 3},
		"no trust":     {secure, func(c *client) { _ = tls.Client(c.conn, &tls.Config{ServerName: "other"}).Handshake() }, 3}, // it fails
		"probe":        {nil, send(""), 0},
		"probe of TLS": {secure, send(""), 0},
	} {
		t.Run(what, func(t *testing.T) {
			var log logBuffer
			srv := start(t, Config{TLS: test.tls, Logger: slog.New(slog.NewTextHandler(&log, nil))}, newFake())
			for range 10 {
				c := dial(t, srv)
				test.visit(c)
				_ = c.conn.CloseWrite()            // the server may have closed the connection
				_, _ = io.Copy(io.Discard, c.conn) // until it has
			}
			eventually(t, "all are gone", func() bool { return srv.Clients() == 0 })
			if n := strings.Count(log.String(), "\n"); n != test.lines {
				t.Errorf("%d lines, want %d:\n%s", n, test.lines, log.String())
			}
		})
	}
}
