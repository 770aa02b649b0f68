// Package certtest makes certificates for tests.
package certtest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Year is long enough for a certificate that causes no warning.
const Year = 365 * 24 * time.Hour

// Pair is a certificate and its key.
type Pair struct {
	Cert, Key string // the files, in PEM
	Parsed    *x509.Certificate
	private   ed25519.PrivateKey
}

// Authority returns a new authority.
func Authority(t testing.TB) Pair {
	t.Helper()
	return sign(t, nil, authority("authority"))
}

// Intermediate returns a new authority below p.
func (p Pair) Intermediate(t testing.TB) Pair {
	t.Helper()
	return sign(t, &p, authority("intermediate"))
}

func authority(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		NotBefore: time.Now().Add(-Year), NotAfter: time.Now().Add(2 * Year),
	}
}

// Issue signs a certificate for a host name. Its times count from now.
func (p Pair) Issue(t testing.TB, name string, from, until time.Duration, only ...x509.ExtKeyUsage) Pair {
	t.Helper()
	return sign(t, &p, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, ExtKeyUsage: only, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until),
	})
}

// Expired returns the text of an earlier certificate of an authority, with the same key.
func (p Pair) Expired(t testing.TB) string {
	t.Helper()
	template := *p.Parsed
	template.NotAfter = time.Now().Add(-time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, p.private.Public(), p.private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// Revoke returns the text of a revocation list with the serial numbers of some certificates. The
// list is past the date of its next update.
func (p Pair) Revoke(t testing.TB, revoked ...Pair) string {
	t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(-time.Minute)}
	for _, r := range revoked {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: r.Parsed.SerialNumber, RevocationTime: list.ThisUpdate})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, p.Parsed, p.private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
}

func sign(t testing.TB, by *Pair, template *x509.Certificate) Pair {
	t.Helper()
	public, private, err1 := ed25519.GenerateKey(rand.Reader)
	template.SerialNumber = new(big.Int).SetBytes(append([]byte{1}, public[:8]...)) // random, and of one length
	if by == nil {
		by = &Pair{Parsed: template, private: private}
	}
	der, err2 := x509.CreateCertificate(rand.Reader, template, by.Parsed, public, by.private)
	parsed, err3 := x509.ParseCertificate(der)
	key, err4 := x509.MarshalPKCS8PrivateKey(private)
	dir := t.TempDir()
	p := Pair{filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), parsed, private}
	if err := errors.Join(err1, err2, err3, err4,
		os.WriteFile(p.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600),
		os.WriteFile(p.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return p
}

// Text returns the contents of a file.
func Text(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
