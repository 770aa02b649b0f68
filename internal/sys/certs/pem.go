package certs

// This file reads the blocks of a PEM file, and notes which of them are used.

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/input"
)

const beginMark, endMark = "\n-----BEGIN", "\n-----END"

// Package pem finds a block only at the beginning of a line. But people indent blocks, as in YAML,
// and files that were joined have byte order marks inside, or lack the line end between them.
var (
	padding = regexp.MustCompile(`(?m)^[\pZ\t\x{200b}]+|[\pZ\t\x{200b}]+$|\x{feff}`)
	joined  = strings.NewReplacer("----------BEGIN", "-----"+beginMark)
)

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
	text := joined.Replace(padding.ReplaceAllString(input.Decode(data), ""))
	switch damaged := f.split(text); {
	case damaged != 0:
		return nil, fmt.Errorf("%s has PEM that is cut off, is damaged, or has lost its line ends, at line %d", path, damaged)
	case input.Trim(text) == "":
		return nil, fmt.Errorf("%s is empty", path)
	case len(f.blocks) == 0:
		return nil, fmt.Errorf(`%s has no PEM: no line begins with -----BEGIN. Convert DER with "openssl x509 -inform der" or "openssl pkey -inform der", `+
			`PKCS #12 with "openssl pkcs12 -nodes", and base64 with "base64 -d"`, path)
	}
	return f, nil
}

// split returns the line of the first damage, or 0. It decodes each block by itself, because
// pem.Decode passes over a damaged block if a whole one follows.
func (f *pemFile) split(text string) (damaged int) {
	line := 0
	for i, piece := range strings.Split("\n"+text, beginMark) {
		rest := []byte(piece)
		if i > 0 {
			var decoded *pem.Block
			if decoded, rest = pem.Decode([]byte(beginMark + piece)); decoded == nil {
				return line
			}
			f.blocks = append(f.blocks, block{Block: decoded, line: line})
		}
		line += strings.Count(piece, "\n") + 1
		if _, after, found := strings.Cut("\n"+string(rest), endMark); found { // a block has lost its beginning
			return line - 1 - strings.Count(after, "\n")
		}
		f.binary = f.binary || bytes.ContainsAny(rest, "\x01\x02\x03")
	}
	return 0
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
