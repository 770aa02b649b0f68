// Package checklist defines the cluster that docs/production.md recommends, for all tests and
// benchmarks. It has a secret, a password, a restricted user, TLS and Sentinel ports.
//
//	files, err := checklist.Write(dir)
//	args = append(args, files.Flags(sentinelAddr)...) // of each node
//	admin.Do(checklist.CreateUser("app:*"))           // once, as default with AdminPassword
//	conn, err := tls.Dial("tcp", addr, files.TLS())   // then log in with User and Password
package checklist

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
)

// These credentials are public. They suit only clusters that nobody else can reach.
const (
	// Secret is what the nodes share.
	Secret = "raftcask-secret-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaak2vik"
	// AdminPassword is the password of the user default, whom only the operator uses.
	AdminPassword = "the-password-of-the-operator"
	// User is the name with which all applications log in.
	User = "app"
	// Password is the password of User.
	Password = "the-password-of-the-application"
)

// rights are those of an application in docs/users.md.
const rights = "+@all -@dangerous -function +info +role"

// CreateUser returns the command that creates User, with the keys and channels that match the
// patterns. Redis accepts it too.
func CreateUser(patterns ...string) []string {
	args := []string{"ACL", "SETUSER", User, "reset", "on", ">" + Password}
	for _, pattern := range patterns {
		args = append(args, "~"+pattern, "&"+pattern)
	}
	return append(args, strings.Fields(rights)...)
}

// Files has the paths of the files that all nodes of a cluster share.
type Files struct {
	Secret, AdminPassword string
	CA, Cert, Key         string

	roots *x509.CertPool
}

// Write creates the files in a directory. The certificate is for localhost, 127.0.0.1, and any
// further names or IP addresses.
func Write(dir string, hosts ...string) (*Files, error) {
	issued, err := issue(append([]string{"localhost", "127.0.0.1"}, hosts...))
	if err != nil {
		return nil, err
	}
	f := &Files{
		Secret:        filepath.Join(dir, "secret"),
		AdminPassword: filepath.Join(dir, "password"),
		CA:            filepath.Join(dir, "ca.crt"),
		Cert:          filepath.Join(dir, "tls.crt"),
		Key:           filepath.Join(dir, "tls.key"),
		roots:         x509.NewCertPool(),
	}
	f.roots.AppendCertsFromPEM(issued.authority)
	for path, data := range map[string][]byte{
		f.Secret:        []byte(Secret),
		f.AdminPassword: []byte(AdminPassword),
		f.CA:            issued.authority,
		f.Cert:          issued.cert,
		f.Key:           issued.key,
	} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// Flags returns the arguments of "raftcask serve" for one node, each as --name=value. Any patterns of
// queues go to --redeliver.
func (f *Files) Flags(sentinelAddr string, queues ...string) []string {
	flags := []string{
		"--secret-file=" + f.Secret,
		"--password-file=" + f.AdminPassword,
		"--tls-cert=" + f.Cert,
		"--tls-key=" + f.Key,
		"--sentinel-addr=" + sentinelAddr,
	}
	if len(queues) > 0 {
		flags = append(flags, "--redeliver="+strings.Join(queues, ","))
	}
	return flags
}

// TLS returns a new configuration for a client of any node.
func (f *Files) TLS() *tls.Config {
	return &tls.Config{RootCAs: f.roots, ServerName: "localhost", MinVersion: tls.VersionTLS12}
}
