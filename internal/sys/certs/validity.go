package certs

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Validity is the time in which others accept a certificate.
type Validity struct{ From, Until time.Time }

// ValidityOf returns the time in which a certificate and its intermediate authorities are valid.
// The dates of a root in the chain do not count, because the other side has its own copy.
func ValidityOf(chain []*x509.Certificate) Validity {
	v := Validity{chain[0].NotBefore, chain[0].NotAfter}
	for _, c := range chain[1:] {
		if slices.Equal(c.RawSubject, c.RawIssuer) {
			continue
		}
		if c.NotBefore.After(v.From) {
			v.From = c.NotBefore
		}
		if c.NotAfter.Before(v.Until) {
			v.Until = c.NotAfter
		}
	}
	return v
}

// ValidityOfAny returns the time in which at least one of some authorities is valid.
func ValidityOfAny(authorities []*x509.Certificate) Validity {
	return Validity{
		From:  slices.MinFunc(authorities, func(a, b *x509.Certificate) int { return a.NotBefore.Compare(b.NotBefore) }).NotBefore,
		Until: slices.MaxFunc(authorities, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter,
	}
}

// Check returns an error with the date if the certificate is not valid now.
func (v Validity) Check(now time.Time) error {
	switch {
	case now.After(v.Until):
		return fmt.Errorf("the certificate expired at %s: renew it", v.Until.UTC().Format(time.RFC3339))
	case now.Before(v.From):
		return fmt.Errorf("the certificate is not valid before %s: check the clock of this machine", v.From.UTC().Format(time.RFC3339))
	}
	return nil
}

// CheckRenewal returns an error if next would replace a valid chain by one that others refuse.
func CheckRenewal(current, next []*x509.Certificate, now time.Time) error {
	if len(current) > 0 && ValidityOf(current).Check(now) == nil {
		return ValidityOf(next).Check(now)
	}
	return nil
}
