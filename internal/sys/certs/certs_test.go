package certs

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

func TestFileIsReadOrTheErrorSaysWhatToDo(t *testing.T) {
	authority := certtest.Authority(t)
	node := authority.Issue(t, "n1", -time.Hour, time.Hour)
	cert, key, ca := certtest.Text(t, node.Cert), certtest.Text(t, node.Key), certtest.Text(t, authority.Cert)
	for _, tc := range []struct{ name, cert, key, want string }{
		{"byte order marks", "\ufeff" + cert + "\ufeff" + ca, "\ufeff" + key, ""},
		{"UTF-16", "\xff\xfe" + strings.Join(strings.Split(cert+ca, ""), "\x00") + "\x00", key, ""},
		{"indented", "  " + strings.ReplaceAll(cert+ca, "\n", " \r\n  "), key, ""},
		{"joined without a line end", strings.TrimSpace(cert) + ca, cert + key, ""},
		{"joined without a line end, before a mark", strings.TrimSpace(cert) + "\ufeff" + ca, key, ""},
		{"from a web page", "\u00a0" + strings.ReplaceAll(cert+ca, "\n", "\n\n\u00a0"), key, ""},
		{"a block that is commented out", "# " + strings.ReplaceAll(ca, "\n", "\n# ") + "\n" + cert + ca, key, ""},
		{"on one line", strings.ReplaceAll(cert, "\n", " "), key, "lost its line ends, at line 1"},
		{"DER", string(node.Parsed.Raw), key, "openssl x509 -inform der"},
		{"PKCS #12", "\x30\x05\x02\x01\x03\x30\x00", key, "PKCS #12"},
		{"base64", base64.StdEncoding.EncodeToString([]byte(cert)), key, "base64 -d"},
		{"cut off", cert[:100], key, "cut off"},
		{"empty", cert, "", "is empty"},
		{"swapped", key, cert, `holds no certificate in PEM: it begins with a "PRIVATE KEY"`},
		{"no key", cert, cert, "holds no private key"},
		{"wrong order", ca + cert, key, "wrong order"},
		{"another key", cert, certtest.Text(t, authority.Key), "does not match"},
		{"encrypted", cert, strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"},
		{"encrypted in the old way", cert, strings.Replace(key, "\n", "\nProc-Type: 4,ENCRYPTED\n\n", 1), "is encrypted"},
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"cert": tc.cert, "key": tc.key} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		pair, err := LoadPair(filepath.Join(dir, "cert"), filepath.Join(dir, "key"), func(string) {})
		if tc.want == "" && (err != nil || len(pair.Certificate) != 2 || !Chain(pair)[0].Equal(node.Parsed)) {
			t.Errorf("%s: %d certificates, %v", tc.name, len(pair.Certificate), err)
		}
		if tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
	if _, err := LoadPair(node.Cert, key, func(string) {}); err == nil || strings.Contains(err.Error(), strings.Split(key, "\n")[1]) {
		t.Errorf("a key in place of its file's name: %v", err)
	}
}

func TestNoPartOfAFileIsLeftOutWithoutAWord(t *testing.T) {
	authority := certtest.Authority(t)
	ca, key := certtest.Text(t, authority.Cert), certtest.Text(t, authority.Key)
	_, body, _ := strings.Cut(ca, "\n")
	second := fmt.Sprint("line ", strings.Count(key+ca, "\n")+1)
	for name, tc := range map[string]struct{ text, refusal, warning string }{
		"comments":         {text: "# one\n" + ca + "subject=two\n" + ca},
		"cut off":          {text: ca + ca[:100], refusal: second},
		"cut off between":  {text: ca + ca[:100] + "\n" + ca, refusal: second},
		"no beginning":     {text: ca + body, refusal: fmt.Sprint("line ", strings.Count(key+ca+body, "\n"))},
		"not base64":       {text: ca + strings.Replace(ca, "\nM", "\n?", 1) + ca, refusal: second},
		"no certificate":   {text: ca + strings.Replace(ca, "\nM", "\nA", 1), warning: second + `: the "CERTIFICATE" is not used: x509`},
		"revocations":      {text: ca + strings.ReplaceAll(ca, "CERTIFICATE", "X509 CRL"), warning: "revoked certificates are accepted"},
		"OpenSSL's form":   {text: ca + strings.ReplaceAll(ca, "CERTIFICATE", "TRUSTED CERTIFICATE"), warning: "openssl x509"},
		"DER beside a PEM": {text: ca + string(authority.Parsed.Raw), warning: "such as DER"},
		"a second key":     {text: ca + key, warning: `the "PRIVATE KEY" is not used`},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(key+tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		var warnings string
		_, err := LoadPair(path, path, func(text string) { warnings += text })
		if (err != nil) != (tc.refusal != "") || !strings.Contains(fmt.Sprint(err), tc.refusal) {
			t.Errorf("%s: got the error %v, want %q", name, err, tc.refusal)
		}
		if (warnings != "") != (tc.warning != "") || !strings.Contains(warnings, tc.warning) {
			t.Errorf("%s: got the warnings %q, want %q", name, warnings, tc.warning)
		}
	}
}
