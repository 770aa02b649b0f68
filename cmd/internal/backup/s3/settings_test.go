package s3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const keys = "aws_access_key_id = hidden-1\naws_secret_access_key = hidden#se;cret\n"

// setUp writes AWS's files, and sets variables. RIGHT stands for the mock, and WRONG for another
// store.
func setUp(t *testing.T, config, credentials, variables string) *mock {
	m := startMock(t)
	urls := strings.NewReplacer("RIGHT", m.URL, "WRONG", "http://wrong.test")
	t.Setenv("AWS_ENDPOINT_URL", "")
	t.Setenv("AWS_REGION", "eu-central-1")
	setFile(t, "AWS_CONFIG_FILE", urls.Replace(config))
	setFile(t, "AWS_SHARED_CREDENTIALS_FILE", urls.Replace(credentials))
	for variable := range strings.FieldsSeq(urls.Replace(variables)) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return m
}

func TestFilesOfAWSLeadToTheirStore(t *testing.T) {
	const plain, right, wrong = "[default]\n" + keys, "[default]\nendpoint_url = RIGHT\n", "[default]\nendpoint_url = WRONG\n"
	for name, c := range map[string][3]string{
		"services":         {wrong + "services = own\n[services own]\ns3 =\n  endpoint_url = RIGHT\n", plain},
		"variable first":   {wrong + "services = own\n[services own]\ns3 =\n  endpoint_url = WRONG\n", plain, "AWS_ENDPOINT_URL=RIGHT"},
		"variable of S3":   {wrong, plain, "AWS_ENDPOINT_URL=WRONG AWS_ENDPOINT_URL_S3=RIGHT"},
		"default profile":  {wrong + "[profile own]\nendpoint_url = RIGHT\n", "[own]\n" + keys, "AWS_DEFAULT_PROFILE=own"},
		"without the word": {"[own]\nendpoint_url = RIGHT\n", "[own]\n" + keys, "AWS_PROFILE=own"},
		"name in quotes":   {"[profile \"own\"]\nendpoint_url = RIGHT\n", "[own]\n" + keys, "AWS_PROFILE=own"},
		"capitals":         {right, "[default]\nAWS_ACCESS_KEY_ID=hidden-1\nAWS_SECRET_ACCESS_KEY=hidden#se;cret\n"},
		"beside the keys":  {wrong, plain + "endpoint_url = RIGHT\n"},
		"for the plugin":   {"[default]\nsqs =\n  endpoint_url = WRONG\ns3 =\n  endpoint_url = RIGHT\n", plain},
		"saved by Notepad": {"\ufeff" + strings.ReplaceAll(right, "\n", "\r\n"), "\xff\xfe" + strings.ReplaceAll(plain, "", "\x00")[1:]},
		"byte order marks": {"\ufeff" + right, "\ufeff" + plain},
		"indented":         {"  [default]\n  output =\n  endpoint_url = RIGHT\t# ours\n  [profile other]\n  endpoint_url = WRONG\n", plain},
	} {
		t.Run(name, func(t *testing.T) {
			m := setUp(t, c[0], c[1], c[2])
			s, err := open(false)
			must(t, err)
			if v, err := s.provider.Retrieve(t.Context()); s.Endpoint() != m.URL || v.SecretAccessKey != "hidden#se;cret" || len(m.requests) > 0 {
				t.Fatalf("the endpoint is %s, and the secret %q, after the requests %q: %v", s.Endpoint(), v.SecretAccessKey, m.requests, err)
			}
			must(t, write(t, false))
		})
	}
}

func TestSettingsThatCannotBeFollowedNeverLeadToAmazon(t *testing.T) {
	for _, c := range []struct{ config, variables, want string }{
		{"[default]\nservices = own\n[services other]\ns3 =\n  endpoint_url = RIGHT\n", "", "[services own]"},
		{"[default]\nservices = own\n[services own]\ns3 =\nendpoint_url = RIGHT\n", "", "indented"},
		{"[default]\nendpoint_url = WRONG\ns3 =\n  endpoint_url = RIGHT\n", "", "two endpoints"},
		{"[default]\nendpoint_url =\n", "", "is empty"},
		{"endpoint_url = RIGHT\n", "", "line 1"},
		{"[default]\nendpoint_url RIGHT\n", "", "line 2"},
		{"[default]\ns3 =\n  addressing_style = host\n", "", "auto, path or virtual"},
		{"", "AWS_DEFAULT_PROFILE=absent", "no such profile"},
		{"", "AWS_CONFIG_FILE=absent", "does not exist"},
		{"", "AWS_REGION=fr-par", "no region of Amazon's"},
		{"[profile own]\nrole_arn = arn\nsource_profile = default\nmfa_serial = 1\n", "AWS_PROFILE=own", "mfa_serial"},
	} {
		setUp(t, c.config, "[default]\n"+keys, c.variables)
		_, err := open(false)
		wantError(t, err, c.want)
	}
}

func TestNoSettingAloneAsksTheMetadataService(t *testing.T) {
	const (
		plain  = "[default]\nendpoint_url = RIGHT\n"
		role   = "role_arn = arn:aws:iam::123456789012:role/backup\n"
		source = "source_profile = base\n[profile base]\n"
	)
	for name, c := range map[string]struct {
		config, variables string
		refused           bool
	}{
		"no region":           {plain + keys, "AWS_REGION=", false},
		"defaults, file":      {plain + keys + "defaults_mode = auto\n", "", false},
		"defaults, variable":  {plain + keys, "AWS_DEFAULTS_MODE=auto", false},
		"role without source": {plain + role, "", true},
		"machine":             {plain + role + "credential_source = Ec2InstanceMetadata\n", "", true},
		"container":           {plain + role + "credential_source = EcsContainer\n", "AWS_CONTAINER_CREDENTIALS_FULL_URI=RIGHT/role", true},
		"chain":               {plain + role + source + role + "credential_source = Ec2InstanceMetadata\n", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			m := setUp(t, c.config, "", c.variables)
			err, want := write(t, false), "[PUT /bucket/prefix/name]"
			if c.refused {
				wantError(t, err, "--s3-instance-role")
				want = "[]"
			}
			if got := fmt.Sprint(m.requests); got != want {
				t.Errorf("the requests are %s: %v", got, err)
			}
		})
	}
}

func TestEndpointAndStyleChooseTheHost(t *testing.T) {
	for _, c := range []struct{ config, variables, want string }{
		{"", "", "bucket.s3.dualstack.eu-central-1.amazonaws.com"},
		{"", "AWS_ENDPOINT_URL=https://s3.amazonaws.com", "bucket.s3.dualstack.eu-central-1.amazonaws.com"},
		{"use_dualstack_endpoint = false", "", "bucket.s3.eu-central-1.amazonaws.com"},
		{"use_fips_endpoint = true", "AWS_REGION=us-east-2", "bucket.s3-fips.us-east-2.amazonaws.com"},
		{"s3 =\n  addressing_style = path", "", "s3.dualstack.eu-central-1.amazonaws.com"},
		{"use_fips_endpoint = true\nendpoint_url = https://store.test", "", "store.test"},
		{"endpoint_url = https://store.test\ns3 =\n  addressing_style = virtual", "", "bucket.store.test"},
		{"endpoint_url = https://oss-cn-hangzhou.aliyuncs.com", "", "bucket.oss-cn-hangzhou.aliyuncs.com"},
	} {
		setUp(t, "[default]\n"+c.config, "[default]\n"+keys, c.variables)
		s, err := open(false)
		must(t, err)
		s.provider.transport.Proxy = nil
		s.provider.transport.DialContext = func(_ context.Context, _, addr string) (net.Conn, error) {
			return nil, final{errors.New("dial " + addr)}
		}
		wantError(t, s.Delete(t.Context(), "name"), "dial "+c.want+":443")
	}
}

func TestProfileAssumesItsRole(t *testing.T) {
	const role = "[profile own]\nendpoint_url = RIGHT\nrole_arn = arn:aws:iam::123456789012:role/backup\n"
	for _, c := range [][2]string{
		{"source_profile = default\n", ""},
		{"credential_source = Environment\n", "AWS_ACCESS_KEY_ID=hidden-1 AWS_SECRET_ACCESS_KEY=hidden-secret"},
	} {
		m := setUp(t, role+c[0], "[default]\n"+keys, "AWS_PROFILE=own "+c[1])
		m.change(func() { m.accepts = "hidden-of-the-role" })
		must(t, write(t, false))
	}
}

func TestCredentialProcessRunsOnceAndShowsNoSecret(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil || runtime.GOOS == "windows" {
		t.Skip("the process is a shell script")
	}
	script := filepath.Join(t.TempDir(), "my keys")
	for _, c := range [][2]string{{`%s '%s'`, ""}, {`"%s" "%s"`, ""}, {`%s "%s"`, "PATH=/without-a-shell"}} {
		must(t, os.WriteFile(script, []byte(`echo '{"Version": 1, "AccessKeyId": "hidden-1", "SecretAccessKey": "hidden-secret"}'`), 0o600))
		setUp(t, "[default]\nendpoint_url = RIGHT\ncredential_process = "+fmt.Sprintf(c[0], sh, script), "", c[1])
		s, err := open(false)
		must(t, err)
		for range 2 {
			_, err = s.Put(t.Context(), "name", nil)
			must(t, err)
			must(t, os.WriteFile(script, []byte("echo hidden-other"), 0o600))
		}
		wantError(t, write(t, false), "has not printed the JSON")
	}
}

func TestWriteHasTheStyleOfAddressingAndTheDemandForKMS(t *testing.T) {
	m := setUp(t, "[default]\ns3 =\n  addressing_style = virtual\n", "[default]\n"+keys, "")
	t.Setenv("AWS_ENDPOINT_URL", strings.Replace(m.URL, "127.0.0.1", "store.test", 1))
	s, err := open(false)
	must(t, err)
	s.options.ServerSide, s.provider.transport.Proxy = ServerSide{"aws:kms", "alias/backups"}, nil
	_, err = s.Put(t.Context(), "name", nil)
	must(t, err)
	got := fmt.Sprint(m.requests, m.header["X-Amz-Server-Side-Encryption"], m.header["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"])
	if got != "[PUT /prefix/name] [aws:kms] [alias/backups]" {
		t.Error(got)
	}
}
