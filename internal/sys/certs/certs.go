// Package certs reads certificates and keys for the node, the command line and the SDK. If a file
// is of no use, the error says what it holds instead, and how to convert it.
//
//	pair, err := certs.LoadPair("node.pem", "node.key")
//	err = certs.ValidityOf(certs.Chain(pair)).Check(time.Now())
package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// LoadPair reads a certificate with its chain, and its key. Both may be in one file.
func LoadPair(certPath, keyPath string) (tls.Certificate, error) {
	pair, err := loadPair(certPath, keyPath)
	if err != nil {
		return pair, fmt.Errorf("certificate %s with key %s: %w", input.Redact(certPath), input.Redact(keyPath), err)
	}
	return pair, nil
}

func loadPair(certPath, keyPath string) (none tls.Certificate, err error) {
	if certPath == "" || keyPath == "" {
		return none, errors.New("both files must be named")
	}
	blocks, err := readPEM(certPath)
	if err != nil {
		return none, err
	}
	chain, err := certificates(certPath, blocks)
	if err != nil {
		return none, err
	}
	keys := blocks
	if keyPath != certPath {
		if keys, err = readPEM(keyPath); err != nil {
			return none, err
		}
	}
	key, err := privateKey(keyPath, keys)
	if err != nil {
		return none, err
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

// LoadAuthorities reads the certificates of one or more authorities.
func LoadAuthorities(path string) ([]*x509.Certificate, error) {
	blocks, err := readPEM(path)
	if err != nil {
		return nil, err
	}
	return certificates(path, blocks)
}

// Pool returns a pool with the given certificates.
func Pool(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool
}

func readPEM(path string) (blocks []*pem.Block, err error) {
	data, err := input.ReadFile(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: let the user of this process read the file (under systemd, with LoadCredential=)", err)
	}
	if err != nil {
		return nil, err
	}
	// Lines may be indented, as in YAML. Files that were joined have byte order marks inside, or
	// lack the line end between them.
	var rest []byte
	for line := range strings.Lines(strings.NewReplacer("\ufeff", "", "----------BEGIN", "-----\n-----BEGIN").Replace(input.Decode(data))) {
		rest = append(append(rest, input.Trim(line)...), '\n')
	}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		blocks = append(blocks, block)
	}
	if len(blocks) == 0 {
		return nil, fmt.Errorf("%s %s", path, notPEM(data))
	}
	return blocks, nil
}

// notPEM says what a file without PEM holds.
func notPEM(data []byte) string {
	var pkcs12 struct {
		Version int
		Content asn1.RawValue
	}
	if _, err := asn1.Unmarshal(data, &pkcs12); err == nil && pkcs12.Version == 3 {
		return `is in PKCS #12, and PEM is needed: "openssl pkcs12 -nodes -in FILE" converts it`
	}
	var der asn1.RawValue
	if rest, err := asn1.Unmarshal(data, &der); err == nil && len(rest) == 0 && der.Tag == asn1.TagSequence {
		return `is in DER, and PEM is needed: "openssl x509 -inform der -in FILE" converts a certificate, "openssl pkey -inform der -in FILE" a key`
	}
	switch text := input.Trim(input.Decode(data)); {
	case text == "":
		return "is empty"
	case strings.HasPrefix(text, "LS0tLS1CRUdJTi"): // -----BEGIN
		return `is PEM that was encoded once more: "base64 -d FILE" decodes it`
	case strings.Contains(text, "-----BEGIN"):
		return "has PEM that is cut off, or has lost its line ends"
	}
	return "holds no certificate in PEM, and no key"
}

// certificates skips those that Go cannot parse, as long as one is left: bundles have such.
func certificates(path string, blocks []*pem.Block) (list []*x509.Certificate, _ error) {
	cause := fmt.Errorf("it begins with a %.40q", blocks[0].Type)
	for _, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			cause = err
			continue
		}
		list = append(list, c)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM: %w", path, cause)
	}
	return list, nil
}

func privateKey(path string, blocks []*pem.Block) ([]byte, error) {
	for _, block := range blocks {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, fmt.Errorf(`%s is encrypted with a passphrase: "openssl pkey -in FILE" decrypts it`, path)
		case block.Type == "OPENSSH PRIVATE KEY":
			return nil, fmt.Errorf("%s is a key for SSH, not for TLS", path)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return pem.EncodeToMemory(block), nil
		}
	}
	return nil, fmt.Errorf("%s holds no private key: it begins with a %.40q", path, blocks[0].Type)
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
