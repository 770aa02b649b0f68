package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/crypto/x509roots/fallback/bundle"
	"gopkg.in/ini.v1"
)

// configure makes the client. A variable overrides the profile in AWS's files.
func (s *Store) configure() error {
	profile, err := readProfile()
	if err != nil {
		return err
	}
	common := cmp.Or(os.Getenv("AWS_ENDPOINT_URL"), profile["endpoint_url"])
	endpoint, err := url.Parse(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), common, "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return errors.New("AWS_ENDPOINT_URL, or the profile's endpoint_url, must be https://HOST[:PORT] or http://HOST[:PORT], without a login or a path")
	}
	transport, err := newTransport(cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile["ca_bundle"]), s.options.Timeout)
	if err != nil {
		return err
	}
	region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), profile["region"])
	s.provider = new(provider)
	switch {
	case os.Getenv("AWS_ACCESS_KEY_ID") != "":
		s.provider.Provider = new(credentials.EnvAWS)
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "": // with this variable, IAM asks only STS
		s.provider.Provider = &credentials.IAM{Endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), common), Region: region}
	case profile["role_arn"] != "":
		return errors.New(`a profile with role_arn is not supported: use one with credential_process = aws configure export-credentials --profile NAME`)
	case cmp.Or(profile["aws_access_key_id"], profile["credential_process"], profile["sso_role_name"]) != "":
		s.provider.Provider = new(credentials.FileAWSCredentials)
	case s.options.InstanceRole:
		s.provider.Provider = instanceRole()
	default:
		return errors.New("there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE or AWS_WEB_IDENTITY_TOKEN_FILE, " +
			"or give --s3-instance-role for the role of this machine")
	}
	s.credentials = credentials.New(s.provider)
	s.core, err = minio.NewCore(endpoint.Host, &minio.Options{Creds: s.credentials, Secure: endpoint.Scheme == "https", Transport: transport, Region: region, MaxRetries: 1})
	return err
}

// instanceRole asks the agent of the container if there is one, and otherwise the machine.
func instanceRole() credentials.Provider {
	if os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "" {
		return new(credentials.IAM)
	}
	return &credentials.IAM{Endpoint: strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")}
}

// readProfile returns the settings of the chosen profile in both of AWS's files.
func readProfile() (map[string]string, error) {
	name, settings := cmp.Or(os.Getenv("AWS_PROFILE"), "default"), map[string]string{}
	home, _ := os.UserHomeDir() // a service may have none
	for _, file := range [][2]string{{"AWS_CONFIG_FILE", "config"}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials"}} {
		path := os.Getenv(file[0])
		named := path != ""
		if !named {
			path = filepath.Join(cmp.Or(home, "/"), ".aws", file[1])
		}
		parsed, err := ini.Load(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), !named && errors.Is(err, fs.ErrPermission):
			continue
		case errors.As(err, new(*fs.PathError)):
			return nil, err
		case err != nil: // it quotes a line, which may be a secret
			return nil, fmt.Errorf("%s has a line that is neither [PROFILE] nor NAME = VALUE", path)
		}
		for _, section := range []string{name, "profile " + name} {
			for _, key := range parsed.Section(section).Keys() {
				settings[key.Name()] = key.Value()
			}
		}
	}
	if name != "default" && len(settings) == 0 {
		return nil, fmt.Errorf("AWS_PROFILE is %q, and AWS's files have no such profile", name)
	}
	return settings, nil
}

// credentialsError means that no request was sent, for lack of credentials.
type credentialsError struct{ error }

// provider remembers the latest credentials, to keep them out of messages.
type provider struct {
	credentials.Provider

	mu      sync.Mutex
	secrets []string
}

func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.Provider.RetrieveWithCredContext(cc)
	token, _ := os.ReadFile(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")) // mostly there is none
	p.mu.Lock()
	defer p.mu.Unlock()
	const keptSecrets = 16 // a request under way may have earlier ones
	for _, secret := range []string{v.AccessKeyID, v.SecretAccessKey, v.SessionToken, strings.TrimSpace(string(token))} {
		if len(secret) > 3 && !slices.Contains(p.secrets, secret) {
			p.secrets = append(p.secrets[max(len(p.secrets)-keptSecrets, 0):], secret)
		}
	}
	switch {
	case errors.As(err, new(ini.ErrDelimiterNotFound)): // see readProfile
		err = errors.New("one of AWS's files has a line that cannot be read")
	case err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == ""):
		err = errors.New("the access key or its secret (AWS_SECRET_ACCESS_KEY) is missing")
	}
	if err != nil {
		return v, credentialsError{fmt.Errorf("get the credentials: %w", err)}
	}
	return v, nil
}

// maxMessageBytes limits what is quoted of a store's answer.
const maxMessageBytes = 600

// redact removes the credentials from a text, because a store may repeat them in its answer.
func (p *provider) redact(text string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, secret := range p.secrets {
		text = strings.ReplaceAll(text, secret, "***")
	}
	return text[:min(len(text), maxMessageBytes)]
}

func newTransport(caBundle string, timeout time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	if system, err := x509.SystemCertPool(); caBundle == "" && (err != nil || system.Equal(x509.NewCertPool())) {
		t.TLSClientConfig.RootCAs = publicAuthorities()
	}
	if caBundle != "" {
		text, err := os.ReadFile(caBundle)
		if err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		if t.TLSClientConfig.RootCAs = x509.NewCertPool(); !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate", caBundle)
		}
	}
	t.ResponseHeaderTimeout, t.IdleConnTimeout = 0, timeout/2
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return watchedConn{conn, timeout}, nil
	}
	return t, nil
}

// publicAuthorities is for a system that has none, such as our image.
func publicAuthorities() *x509.CertPool {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	return pool
}

// watchedConn fails when no byte has moved for a time. A limit for a whole request would cut off
// those on a slow link.
type watchedConn struct {
	net.Conn
	timeout time.Duration
}

func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // Read reports a closed connection
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // Write reports a closed connection
	return c.Conn.Write(p)
}
