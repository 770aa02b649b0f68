package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"

	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// FromEnvironment returns options for the cluster that the environment names. The raftcask command
// uses the same variables:
//
//	RAFTCASK_ADDR            addresses or URLs, with commas between them; default 127.0.0.1:7379
//	RAFTCASK_USER            name of the user; default "default"
//	RAFTCASK_PASSWORD        the password
//	RAFTCASK_PASSWORD_FILE   a file that contains the password, instead of RAFTCASK_PASSWORD
//	RAFTCASK_TLS             "true": the ports are protected by TLS
//	RAFTCASK_TLS_CA          file with the authority that signed the certificates of the nodes
//	RAFTCASK_TLS_CERT, _KEY  files with a certificate for this client
//
// Spaces, line ends and a byte order mark around a value do not count. The variables can also be in
// a file; see Environment.
func FromEnvironment() (Options, error) {
	env, err := input.ClientEnv()
	if err != nil {
		return Options{}, err
	}
	get := func(name string) string {
		value, _ := env.Lookup("RAFTCASK_" + name)
		return value
	}
	var passwordFile, ca, cert, key string
	for name, path := range map[string]*string{"PASSWORD_FILE": &passwordFile, "TLS_CA": &ca, "TLS_CERT": &cert, "TLS_KEY": &key} {
		*path, err = input.Path(get(name))
		if err != nil {
			return Options{}, fmt.Errorf("RAFTCASK_%s: %w", name, err)
		}
	}
	target, err := input.ParseTarget(cmp.Or(input.Trim(get("ADDR")), "127.0.0.1"))
	if err != nil {
		return Options{}, fmt.Errorf("RAFTCASK_ADDR: %w", err)
	}
	password, err := env.Password(passwordFile)
	if err != nil && !errors.Is(err, input.ErrEmpty) { // an empty file means no password
		return Options{}, fmt.Errorf("RAFTCASK_PASSWORD_FILE or RAFTCASK_PASSWORD: %w", err)
	}
	user, password := target.Login(input.Trim(get("USER")), password)
	o := Options{Addrs: target.Addrs, Database: target.Database, Username: user, Password: password.Text, FallbackPassword: password.Verbatim}
	secure, err := input.Bool(cmp.Or(input.Trim(get("TLS")), "false"))
	if err != nil {
		return Options{}, fmt.Errorf("RAFTCASK_TLS: %w", err)
	}
	usesTLS := secure || target.TLS || ca != "" || cert != ""
	if usesTLS {
		o.TLS, err = LoadTLS(ca, cert, key)
		if err != nil {
			return Options{}, err
		}
	}
	return o, nil
}

// Environment returns a function like os.LookupEnv that also looks in a file if the environment
// lacks a variable. RAFTCASK_CLIENT_FILE names the file. The default is .raftcask in the home
// directory, if it exists. Each line of the file is NAME=value, and may have export, quotes and a
// comment as in a shell. A line that would have no effect is an error, and so is a variable of the
// environment that looks like a misspelling of one that FromEnvironment reads.
func Environment() (lookup func(name string) (string, bool), err error) {
	env, err := input.ClientEnv()
	if err != nil {
		return nil, err
	}
	return env.Lookup, nil
}

func warn(text string) { slog.Warn("raftcask: " + text) }

// LoadTLS reads PEM files. ca has the authority that signed the certificates of the nodes; "" means
// the authorities that the system trusts. cert and key are for this client, and may be "". A file
// may have at most 1 MiB. What it holds besides is named in a warning to slog's default logger.
func LoadTLS(ca, cert, key string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		authorities, revoked, err := certs.LoadTrust(ca, warn)
		if err != nil {
			return nil, err
		}
		cfg.RootCAs = certs.Pool(authorities)
		if len(revoked) > 0 {
			cfg.VerifyConnection = func(state tls.ConnectionState) error { return revoked.Check(state.VerifiedChains...) }
		}
	}
	if cert != "" {
		pair, err := certs.LoadPair(cert, key, warn)
		if err != nil {
			return nil, err
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}
