package server

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/server/secrets"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/transport"
)

func TestNodeSaysWhatOthersWouldRefuseInItsCertificates(t *testing.T) {
	ca, other := certtest.Authority(t), certtest.Authority(t)
	good, expired := ca.Issue(t, "n1", -time.Hour, certtest.Year), ca.Issue(t, "n1", -time.Hour, -time.Minute)
	for _, tc := range []struct {
		clients, peers certtest.Pair
		fails          bool
		want           string
	}{
		{good, good, false, ""},
		{expired, good, true, "--tls-cert: the certificate expired at " + expired.Parsed.NotAfter.Format(time.RFC3339)},
		{good, expired, true, "--peer-cert: the certificate expired at"},
		{ca.Issue(t, "n1", time.Hour, certtest.Year), good, true, "not valid before"},
		{ca.Issue(t, "n1", -time.Hour, 13*24*time.Hour), good, false, "expires at"},
		{ca.Issue(t, "n2", -time.Hour, certtest.Year), good, false, "give --resp-advertise a name"},
		{good, other.Issue(t, "n1", -time.Hour, certtest.Year), false, "not signed by an authority in --peer-ca"},
	} {
		var log strings.Builder
		cfg := Config{
			Policy:  testPolicy(),
			DataDir: t.TempDir(), Resp: Address{Advertise: "n1:1"}, ClientTLS: ClientTLS{Cert: tc.clients.Cert, Key: tc.clients.Key},
			Access: Access{Secret: transport.NewSecret().Text(), PKI: &transport.PKI{Cert: tc.peers.Cert, Key: tc.peers.Key, CA: ca.Cert}},
		}
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		err := Check(t.Context(), cfg)
		if err != nil {
			log.WriteString(err.Error())
		}
		if (err != nil) != tc.fails || !strings.Contains(log.String(), tc.want) || tc.want == "" && log.Len() > 0 {
			t.Errorf("want %q, got %v and %s", tc.want, err, &log)
		}
	}
}

// TestRenewedCertificateIsNoticedHoweverItArrives: all files have the same time and size.
func TestRenewedCertificateIsNoticedHoweverItArrives(t *testing.T) {
	ca, dir, quiet := certtest.Authority(t), t.TempDir(), slog.New(slog.DiscardHandler)
	cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	overwrite := func(from, to string) error {
		return errors.Join(os.WriteFile(to, []byte(certtest.Text(t, from)), 0o600), os.Chtimes(to, time.Unix(1, 0), time.Unix(1, 0)))
	}
	rename := func(from, to string) error { return errors.Join(overwrite(from, to+".new"), os.Rename(to+".new", to)) }
	link := func(from, to string) error {
		return errors.Join(overwrite(from, from), os.Symlink(from, to+".new"), os.Rename(to+".new", to))
	}
	current := ca.Issue(t, "n1", -time.Hour, certtest.Year)
	err1 := errors.Join(overwrite(current.Cert, cert), overwrite(current.Key, key))
	clients, err2 := ClientTLS{Cert: cert, Key: key}.open(quiet)
	peers, err3 := secrets.Open(Access{Secret: transport.NewSecret().Text(), PKI: &transport.PKI{Cert: cert, Key: key, CA: ca.Cert}}, vfs.OS(), dir, quiet)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	expect := func(when string, err error) {
		t.Helper()
		served, _ := clients.config(func() {}).GetConfigForClient(new(tls.ClientHelloInfo))
		_, _ = peers.Read() // fails while the files are of no use
		chain, _ := peers.Credentials().Certificates()
		if err != nil || !served.Certificates[0].Leaf.Equal(current.Parsed) || !chain[0].Equal(current.Parsed) {
			t.Errorf("%s: the wrong certificate is in use (%v)", when, err)
		}
	}
	for name, put := range map[string]func(from, to string) error{"overwritten": overwrite, "renamed": rename, "linked": link} {
		next := ca.Issue(t, "n1", -time.Hour, certtest.Year)
		expect(name+", without its key", put(next.Cert, cert))
		current = next
		expect(name, put(next.Key, key))
	}
	clients.reached.Store(&certificates{resp: "n1:7379"})
	foreign := ca.Issue(t, "n2", -time.Hour, certtest.Year)
	err := errors.Join(rename(foreign.Cert, cert), rename(foreign.Key, key))
	if served := clients.latest(); err != nil || !served.Certificates[0].Leaf.Equal(current.Parsed) {
		t.Errorf("clients get the certificate of another host (%v)", err)
	}
	early := ca.Issue(t, "n1", time.Hour, certtest.Year)
	expect("not valid yet", errors.Join(rename(early.Cert, cert), rename(early.Key, key)))
}
