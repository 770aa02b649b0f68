// Package certs reads certificates and keys for the node, the command line and the SDK. If a file
// is of no use, the error says why. A file with a damaged block is refused. For each whole block
// that is not used, the caller gets a warning.
//
//	pair, err := certs.LoadPair("node.pem", "node.key", func(text string) { log.Warn(text) })
//	err = certs.ValidityOf(certs.Chain(pair)).Check(time.Now())
package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// LoadPair reads a certificate with its chain, and its key. Both may be in one file.
func LoadPair(certPath, keyPath string, warn func(string)) (tls.Certificate, error) {
	pair, err := loadPair(certPath, keyPath, warn)
	if err != nil {
		return pair, fmt.Errorf("certificate %s with key %s: %w", input.Redact(certPath), input.Redact(keyPath), err)
	}
	return pair, nil
}

func loadPair(certPath, keyPath string, warn func(string)) (none tls.Certificate, err error) {
	if certPath == "" || keyPath == "" {
		return none, errors.New("both files must be named")
	}
	certFile, err := readPEM(certPath)
	if err != nil {
		return none, err
	}
	chain, err := certFile.takeCertificates()
	if err != nil {
		return none, err
	}
	keyFile := certFile
	if keyPath != certPath {
		if keyFile, err = readPEM(keyPath); err != nil {
			return none, err
		}
	}
	key, err := keyFile.takeKey()
	if err != nil {
		return none, err
	}
	certFile.warnOfRest(warn)
	if keyFile != certFile {
		keyFile.warnOfRest(warn)
	}
	pair, err := tls.X509KeyPair(encode(chain...), key)
	if err != nil && slices.ContainsFunc(chain[1:], func(c *x509.Certificate) bool {
		_, err := tls.X509KeyPair(encode(c), key)
		return err == nil
	}) {
		err = errors.New("the chain is in the wrong order: the certificate of this key must come first, then those of its authorities")
	}
	return pair, err
}

// LoadTrust reads the certificates of one or more authorities, and their revocation lists.
func LoadTrust(path string, warn func(string)) (authorities []*x509.Certificate, revoked Revoked, err error) {
	file, err := readPEM(path)
	if err != nil {
		return nil, nil, err
	}
	if authorities, err = file.takeCertificates(); err != nil {
		return nil, nil, err
	}
	if revoked, err = file.takeRevoked(authorities); err != nil {
		return nil, nil, err
	}
	file.warnOfRest(warn)
	return authorities, revoked, nil
}

// Loaded is a certificate with its key, and the authorities that its owner trusts.
type Loaded struct {
	Pair        tls.Certificate
	Authorities []*x509.Certificate
	Revoked     Revoked
	Unused      []string // a sentence for each part of the files that has no effect
}

// Load is LoadPair and LoadTrust.
func Load(cert, key, authorities string) (l Loaded, err error) {
	note := func(text string) { l.Unused = append(l.Unused, text) }
	if l.Pair, err = LoadPair(cert, key, note); err != nil {
		return l, err
	}
	l.Authorities, l.Revoked, err = LoadTrust(authorities, note)
	return l, err
}

// Has reports whether a list has a certificate with the same key as c. So an authority stays the
// same when its certificate is renewed.
func Has(list []*x509.Certificate, c *x509.Certificate) bool {
	return c != nil && slices.ContainsFunc(list, func(other *x509.Certificate) bool {
		return slices.Equal(other.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
	})
}

// Without returns the certificates of a list that others does not have.
func Without(list, others []*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(list), func(c *x509.Certificate) bool { return Has(others, c) })
}

// Signer returns the authority by which a chain is valid now, or nil.
func Signer(chain, authorities []*x509.Certificate) *x509.Certificate {
	if len(chain) == 0 {
		return nil
	}
	paths, err := chain[0].Verify(x509.VerifyOptions{Roots: Pool(authorities), Intermediates: Pool(chain[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		return nil
	}
	return paths[0][len(paths[0])-1]
}

// CheckApart returns an error if the authorities of the nodes would accept the certificates of
// clients. No user's permissions apply at the peer port.
func CheckApart(ofNodes, ofClients []*x509.Certificate) error {
	for _, c := range ofClients {
		if Has(ofNodes, c) || slices.ContainsFunc(ofNodes, func(above *x509.Certificate) bool { return signedBy(c, above) }) {
			return fmt.Errorf("--peer-ca trusts the authority %q of --tls-client-ca, so each client's certificate would pass as a node's: "+
				"give the nodes an authority of their own, or drop --peer-cert, --peer-key and --peer-ca on all nodes", c.Subject)
		}
	}
	return nil
}

func signedBy(c, authority *x509.Certificate) bool {
	return slices.Equal(c.RawIssuer, authority.RawSubject) && authority.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// ForServers reports whether clients would accept a certificate's extended key usage.
func ForServers(c *x509.Certificate) bool {
	return len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// Pool returns a pool with the given certificates.
func Pool(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool
}

func encode(chain ...*x509.Certificate) (text []byte) {
	for _, c := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// Fingerprint changes when the contents of one of the files change. Times and sizes would not do:
// cp -p, rsync and image builders keep or fix the times.
type Fingerprint [sha256.Size]byte

// FingerprintOf leaves out empty paths and pipes. For a file that cannot be read, the error counts.
func FingerprintOf(paths ...string) (sum Fingerprint) {
	hash := sha256.New()
	for _, path := range paths {
		if path != "" && !input.OnlyOnce(path) {
			data, err := input.ReadFile(path)
			fmt.Fprintln(hash, len(data), err)
			_, _ = hash.Write(data) // never fails
		}
	}
	hash.Sum(sum[:0])
	return sum
}

// Chain returns the certificates of a pair from LoadPair, its own one first.
func Chain(pair tls.Certificate) []*x509.Certificate {
	chain, _ := x509.ParseCertificates(slices.Concat(pair.Certificate...)) // LoadPair has parsed each
	return chain
}
