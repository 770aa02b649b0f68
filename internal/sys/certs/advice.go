package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

const needsCertificate = "the node needs a client certificate from the authority in its --tls-client-ca"

// Advice says what to change after a client's connection to a node has failed. It returns "" unless
// err shows a mistake in the TLS settings. cfg is nil if the client uses no TLS.
func Advice(err error, cfg *tls.Config) string {
	if cfg == nil {
		cfg = new(tls.Config) // a custom dialer may use TLS all the same
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "this port has no TLS: connect without --tls and rediss:// (Options.TLS), and with --tls-ca= if RAFTCASK_TLS_CA or ~/.raftcask names an authority; or give the node --tls-cert"
	}
	if errors.Is(err, ErrRevoked) {
		return "give the node a new --tls-cert"
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return "connect to a name that the node's certificate has, and let the node advertise that name with --resp-advertise"
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		return adviceForInvalid(invalid.Reason)
	}
	if failed, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return adviceForUntrusted(failed.UnverifiedCertificates)
	}
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return adviceForAlert(alert.Err.Error(), cfg) // crypto/tls does not export the alert's type
	}
	return ""
}

func adviceForInvalid(reason x509.InvalidReason) string {
	if reason == x509.Expired {
		return "renew the certificate of the node or its authority, or correct the clock"
	}
	if reason == x509.IncompatibleUsage {
		return "the node's certificate is not for servers: it needs the extended key usage serverAuth"
	}
	return "give the node a certificate that its authority may sign"
}

func adviceForUntrusted(chain []*x509.Certificate) string {
	const advice = "name the authority that signed the node's certificate with --tls-ca (RAFTCASK_TLS_CA, Options.TLS)"
	if len(chain) == 0 {
		return advice
	}
	if flaw := flawOfForm(chain[0]); flaw != "" {
		return "the node's certificate " + flaw
	}
	return fmt.Sprintf("%s: its issuer is %q; if that is an intermediate authority, append it to the node's --tls-cert", advice, chain[len(chain)-1].Issuer)
}

// adviceForAlert explains a node's refusal. The alert says little, so the certificate is examined.
// crypto/tls does not even send one whose issuer the node has not asked for.
func adviceForAlert(alert string, cfg *tls.Config) string {
	const (
		given   = "the certificate of this client (--tls-cert) "
		ciphers = "another version of TLS or other ciphers (Options.TLS)"
	)
	if strings.Contains(alert, "protocol version") {
		return "the node needs " + ciphers
	}
	vague := strings.Contains(alert, "handshake failure") // in TLS 1.2 also for a missing certificate
	if !vague && !strings.Contains(alert, "certificate") {
		return ""
	}
	chain := givenChain(cfg)
	if flaw := flawForClients(chain, time.Now()); flaw != "" {
		return given + flaw
	}
	advice := needsCertificate + ": give one with --tls-cert and --tls-key (Options.TLS)"
	switch {
	case strings.Contains(alert, "expired certificate"):
		advice = given + "or its authority has expired, or is not valid yet, by the node's clock: check that clock, and the node's --tls-client-ca"
	case strings.Contains(alert, "bad certificate") && len(chain) > 0:
		advice = given + "is revoked in the node's --tls-client-ca, or its authority may not sign it: get a new one"
	case cfg.GetClientCertificate != nil:
		advice = needsCertificate + ", with the extended key usage clientAuth: GetClientCertificate of Options.TLS has returned no such certificate"
	case len(chain) > 0:
		advice = fmt.Sprintf(given+"is signed by %q, which the node does not trust for it: %s, followed in its file by any intermediate authorities", chain[len(chain)-1].Issuer, needsCertificate)
	}
	if vague {
		advice += "; or the node needs " + ciphers
	}
	return advice
}

// givenChain returns the first certificate of a client with its authorities, or nil if the
// configuration does not show any.
func givenChain(cfg *tls.Config) []*x509.Certificate {
	if cfg.GetClientCertificate != nil || len(cfg.Certificates) == 0 {
		return nil
	}
	chain, _ := x509.ParseCertificates(slices.Concat(cfg.Certificates[0].Certificate...)) // nil after an error
	return chain
}

// flawForClients says why every node refuses a chain from a client, or returns "".
func flawForClients(chain []*x509.Certificate, now time.Time) string {
	if len(chain) == 0 {
		return ""
	}
	switch valid := ValidityOf(chain); {
	case now.After(valid.Until):
		return "has expired: it was valid until " + valid.Until.UTC().Format(time.RFC3339) + "; renew it"
	case now.Before(valid.From):
		return "is not valid yet: it begins at " + valid.From.UTC().Format(time.RFC3339) + "; check the clocks"
	}
	for _, c := range chain {
		restricted := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0 && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
		if restricted && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
			return fmt.Sprintf("is not for clients: issue %q again with the extended key usage clientAuth", c.Subject)
		}
	}
	return flawOfForm(chain[0])
}

// flawOfForm says why crypto/x509 refuses a certificate under any authority, or returns "".
func flawOfForm(c *x509.Certificate) string {
	weak := []x509.SignatureAlgorithm{x509.MD5WithRSA, x509.SHA1WithRSA, x509.ECDSAWithSHA1}
	if slices.Contains(weak, c.SignatureAlgorithm) {
		return fmt.Sprintf("is signed with %v, which is insecure: sign it again with SHA-256", c.SignatureAlgorithm)
	}
	if len(c.UnhandledCriticalExtensions) > 0 {
		return fmt.Sprintf("has the unknown critical extension %v: issue it again without that extension", c.UnhandledCriticalExtensions[0])
	}
	return ""
}
