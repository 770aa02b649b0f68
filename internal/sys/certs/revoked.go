package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// ErrRevoked means that a revocation list names a certificate.
var ErrRevoked = errors.New("is revoked")

// Revoked has, for each serial number in some revocation lists, the authorities that have revoked
// it. The dates of a list do not count: an outdated one revokes what it names, and nothing else.
type Revoked map[string][]*x509.Certificate

// takeRevoked refuses a list that it cannot use, because its certificates would get in.
func (f *pemFile) takeRevoked(authorities []*x509.Certificate) (Revoked, error) {
	revoked := Revoked{}
	for i, b := range f.blocks {
		if b.Type != "X509 CRL" {
			continue
		}
		list, err := x509.ParseRevocationList(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf(`%s: line %d: the revocation list is damaged, or not of version 2, which "openssl ca" writes if crlnumber is set: %w`, f.path, b.line, err)
		}
		// CheckSignatureFrom would refuse the list of an authority without the key usage cRLSign.
		signer := slices.IndexFunc(authorities, func(c *x509.Certificate) bool {
			return slices.Equal(c.RawSubject, list.RawIssuer) && c.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) == nil
		})
		if signer < 0 {
			return nil, fmt.Errorf("%s: line %d: no authority in the file has signed the revocation list of %q: add that authority's certificate, or take the list out", f.path, b.line, list.Issuer)
		}
		for _, entry := range list.RevokedCertificateEntries {
			revoked.add(entry.SerialNumber.Text(16), authorities[signer])
		}
		f.blocks[i].taken = true
	}
	return revoked, nil
}

func (r Revoked) add(serial string, by *x509.Certificate) {
	if !Has(r[serial], by) {
		r[serial] = append(slices.Clip(r[serial]), by) // a copy of r may share the slice
	}
}

// Check returns ErrRevoked if a certificate in one of the chains is revoked.
func (r Revoked) Check(chains ...[]*x509.Certificate) error {
	if len(r) == 0 {
		return nil
	}
	for _, c := range slices.Concat(chains...) {
		serial := c.SerialNumber.Text(16)
		// A root may have the serial number of a certificate that it has issued.
		if slices.ContainsFunc(r[serial], func(by *x509.Certificate) bool { return signedBy(c, by) && !signedBy(c, c) }) {
			return fmt.Errorf("the certificate %q with the serial number 0x%s %w", c.Subject, serial, ErrRevoked)
		}
	}
	return nil
}

// With returns a copy of r that also has what some authorities have revoked in other.
func (r Revoked) With(other Revoked, authorities []*x509.Certificate) Revoked {
	sum := Revoked{}
	maps.Copy(sum, r)
	for serial, revokers := range other {
		for _, by := range revokers {
			if Has(authorities, by) {
				sum.add(serial, by)
			}
		}
	}
	return sum
}

// Equal reports whether both have the same entries.
func (r Revoked) Equal(other Revoked) bool {
	return maps.EqualFunc(r, other, func(a, b []*x509.Certificate) bool { return len(a) == len(b) && len(Without(a, b)) == 0 })
}
