package server

// This file shuts out the clients whose certificates are revoked. All ports for clients get their
// TLS from clientTLS, so none of them needs to know.

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/network"
)

// certifiedConns has the connections of the clients that have shown a certificate. Closed ones stay
// until the next closeRevoked.
type certifiedConns struct {
	mu   sync.Mutex
	list []certifiedConn
}

type certifiedConn struct {
	socket net.Conn
	chains [][]*x509.Certificate
}

// refuseRevoked returns the configuration for one connection. Unlike VerifyPeerCertificate,
// VerifyConnection also runs for a resumed session.
func (t *clientTLS) refuseRevoked(shared *tls.Config, socket net.Conn) *tls.Config {
	if shared.ClientCAs == nil {
		return shared
	}
	own := shared.Clone()
	own.VerifyConnection = func(state tls.ConnectionState) error {
		if err := t.current.Load().revoked.Check(state.VerifiedChains...); err != nil || len(state.VerifiedChains) == 0 {
			return err
		}
		t.certified.mu.Lock()
		defer t.certified.mu.Unlock()
		t.certified.list = append(t.certified.list, certifiedConn{socket, state.VerifiedChains})
		return nil
	}
	return own
}

// closeRevoked closes the connections whose certificates were revoked after the handshake.
func (t *clientTLS) closeRevoked() {
	t.certified.mu.Lock()
	t.certified.list = slices.DeleteFunc(t.certified.list, func(c certifiedConn) bool { return network.Closed(c.socket) })
	open := slices.Clone(t.certified.list)
	t.certified.mu.Unlock()
	revoked, closed := t.current.Load().revoked, map[string]int{}
	for _, c := range open {
		if err := revoked.Check(c.chains...); err != nil {
			_ = c.socket.Close() // an error means that the client has left
			closed[err.Error()]++
		}
	}
	for reason, n := range closed {
		t.log.Info("closed the connections of a client", "reason", reason, "connections", n)
	}
}
