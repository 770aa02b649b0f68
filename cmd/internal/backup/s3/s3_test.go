package s3

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// mock is a store with one object, and a source of credentials. It does what no real server can be
// made to do at a chosen moment. tests/integration has the tests with a real one.
type mock struct {
	*httptest.Server
	sync.Mutex
	accepts    string // the access key
	conditions string // "": obeyed; or "ignored", "refused", "refused with 400", "mishandled"
	wantsMD5   bool
	loseReply  bool // of the next write
	object     []byte
	written    time.Time
	requests   []string
	header     http.Header // of the last request
}

const expiration = "2200-01-01T00:00:00Z"

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	m.Lock()
	defer m.Unlock()
	m.requests = append(m.requests, r.Method+" "+r.URL.Path)
	m.header = r.Header
	refuse := func(status int, code, message string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	}
	etag := func() string { return fmt.Sprintf(`"%x"`, sha256.Sum256(m.object)) }
	match, none := r.Header.Get("If-Match"), r.Header.Get("If-None-Match")
	switch {
	case strings.HasSuffix(r.URL.Path, "/role"):
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "hidden-secret", "Expiration": %q}`, m.accepts, expiration)
	case strings.HasPrefix(r.URL.Path, "/latest/"):
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		fmt.Fprint(w, "role")
	case strings.Contains(string(body), "Action=AssumeRole&") && strings.Contains(r.Header.Get("Authorization"), "=hidden-1/"):
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>hidden-secret</SecretAccessKey>
			<SessionToken>hidden-session</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`, m.accepts, expiration)
	case strings.Contains(string(body), "WebIdentityToken=hidden-token"):
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>%s</AccessKeyId><SecretAccessKey>hidden-secret</SecretAccessKey><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, m.accepts, expiration)
	case !strings.Contains(r.Header.Get("Authorization"), "="+m.accepts+"/"):
		refuse(400, "ExpiredToken", r.Header.Get("Authorization"))
	case r.Method == http.MethodGet && m.object == nil:
		refuse(404, "NoSuchKey", "")
	case r.Method == http.MethodGet:
		w.Header().Set("ETag", etag())
		w.Header().Set("Last-Modified", m.written.UTC().Format(http.TimeFormat))
		_, _ = w.Write(m.object)
	case r.Method == http.MethodDelete:
		m.object = nil
		w.WriteHeader(http.StatusNoContent)
	case m.wantsMD5 && r.Header.Get("Content-Md5") == "":
		refuse(400, "InvalidRequest", "Content-MD5 is required")
	case m.conditions == "refused" && match+none != "":
		refuse(501, "NotImplemented", "")
	case m.conditions == "refused with 400" && match+none != "":
		refuse(400, "NotImplemented", "")
	case m.conditions == "mishandled" && match != "", m.conditions == "" && (none != "" && m.object != nil || match != "" && match != etag()):
		refuse(412, "PreconditionFailed", "")
	default:
		m.object, m.written = body, time.Now()
		w.Header().Set("ETag", etag())
		if m.loseReply {
			m.loseReply = false
			refuse(500, "InternalError", "")
		}
	}
}

func (m *mock) change(do func()) {
	m.Lock()
	defer m.Unlock()
	do()
}

// startMock replaces all of AWS's settings by ones that lead to the mock.
func startMock(t *testing.T) *mock {
	m := &mock{accepts: "hidden-1"}
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_REGION", "here")
	t.Setenv("AWS_ENDPOINT_URL", m.URL)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", m.URL)
	return m
}

func must(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	if t.Helper(); err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "hidden") {
		t.Fatalf("got %v; want %q, without a credential", err, text)
	}
}

// setFile writes a file, and names it in a variable.
func setFile(t *testing.T, variable, text string) {
	if os.Getenv(variable) == "" {
		t.Setenv(variable, filepath.Join(t.TempDir(), "file"))
	}
	must(t, os.WriteFile(os.Getenv(variable), []byte(text), 0o600))
}

func setKey(t *testing.T, key string) {
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id = "+key+"\naws_secret_access_key = hidden-secret\n")
}

// dialLoopback reaches no other machine, even if a setting is ignored.
func dialLoopback(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	if host != "127.0.0.1" && host != "bucket.store.test" {
		return nil, final{fmt.Errorf("%s is no server of this test", addr)}
	}
	return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
}

func open(role bool) (*Store, error) {
	return Open(context.Background(), "s3://bucket/prefix", Options{Timeout: time.Minute, InstanceRole: role, Dial: dialLoopback, Say: func(string, ...any) {}})
}

func write(t *testing.T, role bool) error {
	s, err := open(role)
	if err == nil {
		_, err = s.Put(t.Context(), "name", []byte("data"))
	}
	return err
}

func TestRenewedCredentialsAreUsed(t *testing.T) {
	for name, renew := range map[string]func(t *testing.T, key string){
		"file":         setKey,
		"web identity": func(t *testing.T, _ string) { setFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "hidden-token") },
		"web identity with a role": func(t *testing.T, _ string) {
			setFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "hidden-token")
			t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup")
		},
		"role": func(*testing.T, string) {},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMock(t)
			renew(t, "hidden-1")
			s, err := open(name == "role")
			must(t, err)
			for _, key := range []string{"hidden-1", "hidden-2"} {
				renew(t, key)
				m.change(func() { m.accepts = key })
				_, err = s.Put(t.Context(), "name", []byte(key))
				must(t, err)
			}
		})
	}
}

func TestRoleOfTheMachineIsAskedOnlyWithTheFlag(t *testing.T) {
	m := startMock(t)
	wantError(t, write(t, false), "--s3-instance-role")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", m.URL+"/role")
	wantError(t, write(t, false), "--s3-instance-role")
	if len(m.requests) > 0 {
		t.Errorf("there were requests: %q", m.requests)
	}
	must(t, write(t, true))
}

func TestMistakesInTheSettingsShowNoCredential(t *testing.T) {
	m := startMock(t)
	setKey(t, "hidden-old")
	wantError(t, write(t, false), "does not accept the credentials")
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", "[default]\nhidden-secret\n")
	wantError(t, write(t, false), "has a line")
	setKey(t, "hidden-1")
	t.Setenv("AWS_PROFILE", "absent")
	wantError(t, write(t, false), "no such profile")
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_ENDPOINT_URL", strings.Replace(m.URL, "//", "//user:hidden@", 1))
	wantError(t, write(t, false), "without a login")
	for _, address := range []string{"s3://", "s3://user:hid/hidden@bucket", "s3://bucket//x", "s3://bucket/a/../b", "s3://bucket/x?secret=hidden"} {
		wantError(t, CheckAddress(address), "bucket")
	}
}

func TestStoreWithItsOwnAuthorityIsTrustedOnlyWithTheBundle(t *testing.T) {
	m := startMock(t)
	secure := httptest.NewUnstartedServer(m)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	setKey(t, "hidden-1")
	t.Setenv("AWS_ENDPOINT_URL", secure.URL)
	wantError(t, write(t, false), "AWS_CA_BUNDLE")
	setFile(t, "AWS_CA_BUNDLE", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	m.change(func() { m.wantsMD5 = true })
	must(t, write(t, false))
}

// Two containers in the machine's network have its name, and each has a process with the id 1.
func TestLivingWriterWithTheSameHostAndProcessIDKeepsTheLock(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has such containers")
	}
	startMock(t)
	setKey(t, "hidden-1")
	s, err := open(false)
	must(t, err)
	first, err := s.Lock(t.Context(), "")
	must(t, err)
	_, err = s.Lock(t.Context(), "")
	wantError(t, err, "another backup writes there")

	first.unbind() // as its death would
	_, err = s.Lock(t.Context(), "")
	must(t, err)
}

func TestOnlyOneWriterHasTheLock(t *testing.T) {
	for _, conditions := range []string{"", "ignored", "refused", "refused with 400", "mishandled"} {
		t.Run(conditions, func(t *testing.T) {
			m := startMock(t)
			setKey(t, "hidden-1")
			other, _ := json.Marshal(holder{Host: "elsewhere", PID: 1, Token: "other"})
			m.change(func() { m.conditions, m.object, m.written = conditions, other, time.Now() })
			s, err := open(false)
			must(t, err)
			_, err = s.Lock(t.Context(), "")
			wantError(t, err, "process 1 on elsewhere")

			m.change(func() { m.written, m.loseReply = time.Now().Add(-lockExpiry-time.Second), true })
			l, err := s.Lock(t.Context(), "")
			must(t, err)
			m.change(func() { m.requests, m.loseReply = nil, false })
			l.renewed = time.Time{}
			must(t, errors.Join(l.Hold(t.Context()), l.Hold(t.Context())))
			if conditions == "" && len(m.requests) != 1 {
				t.Errorf("an idle minute takes %q", m.requests)
			}

			m.change(func() { m.object = other })
			if l.renewed = (time.Time{}); conditions == "ignored" {
				l.renewed = time.Now() // only Confirm can notice the loss
			}
			wantError(t, l.Confirm(t.Context()), "has taken the lock")
			_, err = s.Put(t.Context(), "name", []byte("data"))
			wantError(t, err, "has taken the lock")
			wantError(t, s.Delete(t.Context(), "name"), "has taken the lock")
			if _ = l.Release(t.Context()); string(m.object) != string(other) {
				t.Errorf("the other's lock has become %q", m.object)
			}
		})
	}
}
