package certs

// This file splits a file into its blocks of PEM. Package pem alone would pass over a damaged one.

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/input"
)

const beginMark, endMark = "-----BEGIN", "-----END"

// pemFile has at least one block.
type pemFile struct {
	path   string
	blocks []block
	binary bool // there is more than text between the blocks
}

type block struct {
	*pem.Block
	line  int
	taken bool
	flaw  error // why a certificate was not taken
}

func readPEM(path string) (*pemFile, error) {
	data, err := input.ReadFile(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: let the user of this process read the file (under systemd, with LoadCredential=)", err)
	}
	if err != nil {
		return nil, err
	}
	f := &pemFile{path: path}
	damaged := f.split(input.Decode(data))
	switch {
	case len(f.blocks) == 0 && damaged == 0:
		return nil, fmt.Errorf("%s %s", path, notPEM(data))
	case damaged != 0:
		return nil, fmt.Errorf("%s has PEM that is cut off, is damaged, or has lost its line ends, at line %d", path, damaged)
	}
	return f, nil
}

// split returns the line of the first block that is damaged, or 0. Lines may be indented, as in
// YAML. Files that were joined have byte order marks inside, or lack the line end between them.
func (f *pemFile) split(text string) (damaged int) {
	repair := strings.NewReplacer("\ufeff", "", "-----"+beginMark, "-----\n"+beginMark)
	var open []byte // the lines of the block that has begun
	var begin int
	for i, joined := range strings.Split(text, "\n") {
		number := i + 1
		for line := range strings.Lines(repair.Replace(joined)) {
			line = input.Trim(line)
			switch begins := strings.HasPrefix(line, beginMark); {
			case begins && open != nil:
				return begin
			case begins:
				open, begin = []byte(line+"\n"), number
			case open != nil:
				open = append(open, line+"\n"...)
			case strings.HasPrefix(line, endMark):
				return number
			default:
				f.binary = f.binary || strings.ContainsAny(line, "\x01\x02\x03")
			}
			if !strings.HasPrefix(line, endMark) {
				continue
			}
			decoded, _ := pem.Decode(open)
			if decoded == nil {
				return begin
			}
			f.blocks, open = append(f.blocks, block{Block: decoded, line: begin}), nil
		}
	}
	if open != nil {
		return begin
	}
	return 0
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

// takeCertificates skips those that Go cannot parse, as long as one is left: bundles have such.
func (f *pemFile) takeCertificates() (list []*x509.Certificate, _ error) {
	cause := fmt.Errorf("it begins with a %.40q", f.blocks[0].Type)
	for i := range f.blocks {
		b := &f.blocks[i]
		if b.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			cause, b.flaw = err, err
			continue
		}
		list, b.taken = append(list, c), true
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM: %w", f.path, cause)
	}
	return list, nil
}

// takeKey returns the first private key.
func (f *pemFile) takeKey() ([]byte, error) {
	for i, b := range f.blocks {
		switch {
		case b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, fmt.Errorf(`%s is encrypted with a passphrase: "openssl pkey -in FILE" decrypts it`, f.path)
		case b.Type == "OPENSSH PRIVATE KEY":
			return nil, fmt.Errorf("%s is a key for SSH, not for TLS", f.path)
		case strings.HasSuffix(b.Type, "PRIVATE KEY"):
			f.blocks[i].taken = true
			return pem.EncodeToMemory(b.Block), nil
		}
	}
	return nil, fmt.Errorf("%s holds no private key: it begins with a %.40q", f.path, f.blocks[0].Type)
}

// warnOfRest names the blocks that were not taken.
func (f *pemFile) warnOfRest(warn func(string)) {
	if f.binary {
		warn(f.path + ": binary data, such as DER, stands beside the PEM, and is not used")
	}
	for _, b := range f.blocks {
		text := fmt.Sprintf("%s: line %d: the %.40q is not used", f.path, b.line, b.Type)
		switch {
		case b.taken, b.Type == "EC PARAMETERS": // the key repeats them
		case b.flaw != nil:
			warn(text + ": " + b.flaw.Error())
		case b.Type == "X509 CRL":
			warn(text + ": revoked certificates are accepted")
		case b.Type == "TRUSTED CERTIFICATE":
			warn(text + `: "openssl x509 -in FILE" converts it`)
		default:
			warn(text)
		}
	}
}
