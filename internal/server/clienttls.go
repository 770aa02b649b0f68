package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
)

// ClientTLS names the PEM files that protect the RESP and HTTP ports. The node reads them again
// when they change.
type ClientTLS struct {
	Cert, Key string
	CA        string // if set, clients must show a certificate from this authority
	PlainAddr string // where Redis clients connect without TLS; empty: nowhere
}

// clientTLS has the contents of the files, as they were last read.
type clientTLS struct {
	files ClientTLS
	log   *slog.Logger

	mu                 sync.Mutex // guards the fields below
	current            *tls.Config
	chain, authorities []*x509.Certificate // those in current
	fingerprint        certs.Fingerprint   // of the files from which current was made
	warned             string              // why the changed files cannot be used, if the log says so already
}

// open reads the files for the first time. It returns nil if there are none.
func (c ClientTLS) open(log *slog.Logger) (*clientTLS, error) {
	if c == (ClientTLS{}) {
		return nil, nil
	}
	t := &clientTLS{files: c, log: log}
	return t, t.readLocked()
}

// config returns the configuration for listeners, nil without TLS. At each connection, it looks for
// changed files, which takes far less time than the handshake. It calls pace before the costly
// part, because all clients of a node that has died come at once.
func (t *clientTLS) config(pace func()) *tls.Config {
	if t == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		pace()
		return t.latest(), nil
	}}
}

// certificateOptional returns the configuration for the HTTP port, where clients need no
// certificate. The health checks of Kubernetes, for example, have none.
func certificateOptional(c *tls.Config) *tls.Config {
	if c == nil {
		return nil
	}
	return &tls.Config{MinVersion: c.MinVersion, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		current, err := c.GetConfigForClient(hello)
		if err != nil || current.ClientAuth == tls.NoClientCert {
			return current, err
		}
		current = current.Clone()
		current.ClientAuth = tls.VerifyClientCertIfGiven
		return current, nil
	}}
}

// latest reads the files again if they have changed.
func (t *clientTLS) latest() *tls.Config {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.readLocked(); err == nil {
		t.warned = ""
	} else if err.Error() != t.warned {
		t.warned = err.Error()
		t.log.Warn("cannot load the changed TLS files, so clients still get the previous certificate", "error", err)
	}
	return t.current
}

// certificates returns those that are in use.
func (t *clientTLS) certificates() (chain, authorities []*x509.Certificate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.chain, t.authorities
}

// readLocked changes nothing if a file is wrong.
func (t *clientTLS) readLocked() error {
	fingerprint := certs.FingerprintOf(t.files.Cert, t.files.Key, t.files.CA)
	if t.current != nil && fingerprint == t.fingerprint {
		return nil
	}
	var unused []string
	note := func(text string) { unused = append(unused, text) }
	pair, err := certs.LoadPair(t.files.Cert, t.files.Key, note)
	if err == nil {
		err = certs.CheckRenewal(t.chain, certs.Chain(pair), time.Now())
	}
	if err != nil {
		return fmt.Errorf("--tls-cert, --tls-key: %w", err)
	}
	next := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
	var authorities []*x509.Certificate
	if t.files.CA != "" {
		if authorities, err = certs.LoadAuthorities(t.files.CA, note); err != nil {
			return fmt.Errorf("--tls-client-ca: %w", err)
		}
		next.ClientAuth, next.ClientCAs = tls.RequireAndVerifyClientCert, certs.Pool(authorities)
	}
	for _, text := range unused { // only now: a wrong file is read again at each connection
		t.log.Warn("a part of a certificate or key file is ignored", "detail", text)
	}
	if t.current != nil {
		t.log.Info("reloaded the TLS files: new connections of clients use them")
	}
	t.current, t.chain, t.authorities, t.fingerprint = next, certs.Chain(pair), authorities, fingerprint
	return nil
}
