package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
)

// ClientTLS names the PEM files that protect the RESP and HTTP ports. The node reads them again
// when they change.
type ClientTLS struct {
	Cert, Key string
	CA        string // if set, clients must show a certificate from this authority
	PlainAddr string // where Redis clients connect without TLS, perhaps a Unix socket; empty: nowhere
}

// clientTLS has the contents of the files, as they were last read.
type clientTLS struct {
	files         ClientTLS
	log           *slog.Logger
	fingerprintOf func(paths ...string) certs.Fingerprint

	current atomic.Pointer[loadedTLS]

	mu      sync.Mutex    // guards the next two fields
	reading chan struct{} // closed when the files have been read again; nil while nobody reads them
	began   time.Time

	warned string // why the changed files cannot be used, if the log says so already; only the reader uses it
}

// loadedTLS is one state of the files.
type loadedTLS struct {
	config             *tls.Config
	chain, authorities []*x509.Certificate // those in config
	fingerprint        certs.Fingerprint
}

// fileWait is how long clients wait for the files. After a failover all clients connect anew, and a
// network file system may have failed together with the leader.
const fileWait = 250 * time.Millisecond

// open reads the files for the first time. It returns nil if there are none.
func (c ClientTLS) open(log *slog.Logger) (*clientTLS, error) {
	if c == (ClientTLS{PlainAddr: c.PlainAddr}) {
		return nil, nil
	}
	t := &clientTLS{files: c, log: log, fingerprintOf: certs.FingerprintOf}
	t.current.Store(new(loadedTLS))
	return t, t.read()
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

// latest reads the files again if they have changed. If that takes long, it returns their last
// state.
func (t *clientTLS) latest() *tls.Config {
	t.mu.Lock()
	if t.reading == nil {
		t.reading, t.began = make(chan struct{}), time.Now()
		go t.reload() // nobody waits for its end, because a read that hangs cannot be interrupted
	}
	read, left := t.reading, fileWait-time.Since(t.began)
	t.mu.Unlock()
	select {
	case <-read:
	case <-time.After(left):
	}
	return t.current.Load().config
}

func (t *clientTLS) reload() {
	if err := t.read(); err == nil {
		t.warned = ""
	} else if err.Error() != t.warned {
		t.warned = err.Error()
		t.log.Warn("cannot load the changed TLS files, so clients still get the previous certificate", "error", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.reading)
	t.reading = nil
}

// certificates returns those that are in use.
func (t *clientTLS) certificates() (chain, authorities []*x509.Certificate) {
	now := t.current.Load()
	return now.chain, now.authorities
}

// read changes nothing if a file is wrong.
func (t *clientTLS) read() error {
	fingerprint := t.fingerprintOf(t.files.Cert, t.files.Key, t.files.CA)
	old := t.current.Load()
	if old.config != nil && fingerprint == old.fingerprint {
		return nil
	}
	var unused []string
	note := func(text string) { unused = append(unused, text) }
	pair, err := certs.LoadPair(t.files.Cert, t.files.Key, note)
	if err == nil {
		err = certs.CheckRenewal(old.chain, certs.Chain(pair), time.Now())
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
	if old.config != nil {
		t.log.Info("reloaded the TLS files: new connections of clients use them")
	}
	t.current.Store(&loadedTLS{next, certs.Chain(pair), authorities, fingerprint})
	return nil
}
