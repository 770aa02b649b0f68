package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/server/secrets"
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
	nodes         *secrets.Keeper // must agree to changed authorities; nil before keepApart

	current atomic.Pointer[loadedTLS]
	reached atomic.Pointer[certificates] // has the hosts that clients are told; nil until they are known
	unused  atomic.Pointer[string]       // why the changed files cannot be used, or nil

	certified certifiedConns

	mu      sync.Mutex    // guards the next two fields
	reading chan struct{} // closed when the files have been read again; nil while nobody reads them
	began   time.Time
}

// loadedTLS is one state of the files.
type loadedTLS struct {
	config             *tls.Config
	chain, authorities []*x509.Certificate // those in config
	revoked            certs.Revoked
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

// keepApart returns an error if the certificates of clients would pass as those of nodes. From now
// on, a change of either side's files with that result is refused. No client may connect before.
func (t *clientTLS) keepApart(nodes *secrets.Keeper) error {
	if t == nil {
		return nil
	}
	t.nodes = nodes
	if err := nodes.ReserveForClients(t.current.Load().authorities); err != nil {
		return fmt.Errorf("%w: %w", cluster.ErrConfig, err)
	}
	return nil
}

// config returns the configuration for listeners, nil without TLS. At each connection, it looks for
// changed files, which takes far less time than the handshake. It calls pace before the costly
// part, because all clients of a node that has died come at once.
func (t *clientTLS) config(pace func()) *tls.Config {
	if t == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		pace()
		return t.refuseRevoked(t.latest(), hello.Conn), nil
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
		t.unused.Store(nil)
	} else if last := t.unused.Swap(new(err.Error())); last == nil || *last != err.Error() {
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
		err = t.checkRenewal(old.chain, certs.Chain(pair))
	}
	if err != nil {
		return fmt.Errorf("--tls-cert, --tls-key: %w", err)
	}
	next := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
	var authorities []*x509.Certificate
	var revoked certs.Revoked
	if t.files.CA != "" {
		if authorities, revoked, err = certs.LoadTrust(t.files.CA, note); err != nil {
			return fmt.Errorf("--tls-client-ca: %w", err)
		}
		if now := time.Now(); old.config != nil && certs.ValidityOfAny(old.authorities).Check(now) == nil {
			if err := certs.ValidityOfAny(authorities).Check(now); err != nil {
				return fmt.Errorf("--tls-client-ca: %w", err)
			}
		}
		next.ClientAuth, next.ClientCAs = tls.RequireAndVerifyClientCert, certs.Pool(authorities)
	}
	if t.nodes != nil { // the last check, because it takes effect
		if err := t.nodes.ReserveForClients(authorities); err != nil {
			return err
		}
	}
	for _, text := range unused { // only now: a wrong file is read again at each connection
		t.log.Warn("a part of a certificate or key file is ignored", "detail", text)
	}
	if old.config != nil {
		t.log.Info("reloaded the TLS files: new connections of clients use them")
		t.warnOfAuthorities(old, certs.Chain(pair), authorities)
	}
	t.current.Store(&loadedTLS{next, certs.Chain(pair), authorities, revoked, fingerprint})
	return nil
}

// checkRenewal refuses a certificate that clients would refuse, while they accept the present one.
func (t *clientTLS) checkRenewal(current, next []*x509.Certificate) error {
	now, reached := time.Now(), t.reached.Load()
	if err := certs.CheckRenewal(current, next, now); err != nil || reached == nil || certs.ValidityOf(current).Check(now) != nil {
		return err
	}
	if flaws := reached.reviewForClients(next[0]); len(flaws) > len(reached.reviewForClients(current[0])) {
		return fmt.Errorf("a restart would use it, but: %s", flaws[len(flaws)-1].text)
	}
	return nil
}

// warnOfAuthorities logs the changes of which only the operator knows whether the clients are ready.
func (t *clientTLS) warnOfAuthorities(old *loadedTLS, chain, authorities []*x509.Certificate) {
	for _, gone := range certs.Without(old.authorities, authorities) {
		t.log.Warn("--tls-client-ca has lost an authority, so its clients are refused from now on: "+
			"to change the authority, keep both in the file until all clients have new certificates", "authority", gone.Subject.String())
	}
	for _, added := range certs.Without(authorities, old.authorities) {
		t.log.Warn("--tls-client-ca has another authority now, so its clients get in", "authority", added.Subject.String())
	}
	if was, is := old.chain[len(old.chain)-1], chain[len(chain)-1]; !slices.Equal(was.RawIssuer, is.RawIssuer) {
		t.log.Warn("--tls-cert has another issuer now: clients that do not trust it fail; if so, put the old files back, and give the clients both authorities first", "issuer", is.Issuer.String())
	}
}
