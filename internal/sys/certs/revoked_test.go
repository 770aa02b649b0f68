package certs

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestRevocationListCountsForItsAuthorityOrIsRefused(t *testing.T) {
	root, namesake := certtest.Authority(t), certtest.Authority(t)
	middle := root.Intermediate(t)
	leaf := middle.Issue(t, "app", -time.Hour, time.Hour)
	top, both := certtest.Text(t, root.Cert), certtest.Text(t, root.Cert)+certtest.Text(t, middle.Cert)
	for name, tc := range map[string]struct {
		text, refusal string
		revoked       bool
	}{
		"an empty list":           {text: top + root.Revoke(t)},
		"the certificate":         {text: middle.Revoke(t, leaf) + both, revoked: true},
		"its authority":           {text: top + root.Revoke(t, middle), revoked: true},
		"the second list":         {text: both + middle.Revoke(t) + middle.Revoke(t, leaf), revoked: true},
		"the number of the root":  {text: top + root.Revoke(t, root)},
		"a number of another one": {text: top + certtest.Text(t, namesake.Cert) + namesake.Revoke(t, middle, leaf)},
		"no signer":               {text: top + middle.Revoke(t, leaf), refusal: `revocation list of "CN=intermediate"`},
		"a signer of that name":   {text: top + namesake.Revoke(t, middle), refusal: "no authority in the file"},
		"damaged":                 {text: top + strings.ReplaceAll(top, "CERTIFICATE", "X509 CRL"), refusal: "is damaged"},
	} {
		path := filepath.Join(t.TempDir(), "ca")
		if err := os.WriteFile(path, []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, revoked, err := LoadTrust(path, func(text string) { t.Errorf("%s: %s", name, text) })
		if (err != nil) != (tc.refusal != "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
			t.Errorf("%s: got the error %v, want %q", name, err, tc.refusal)
		}
		if err := revoked.Check([]*x509.Certificate{leaf.Parsed, middle.Parsed, root.Parsed}); errors.Is(err, ErrRevoked) != tc.revoked {
			t.Errorf("%s: the check returns %v", name, err)
		}
	}
}
