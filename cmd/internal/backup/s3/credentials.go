package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// credentialsError means that no request was sent, for lack of credentials.
type credentialsError struct{ error }

// provider is the source of an aws.CredentialsCache. It remembers the latest credentials, to keep
// them out of messages.
type provider struct {
	transport    *http.Transport
	instanceRole bool

	mu      sync.Mutex
	secrets []string
}

// Retrieve returns credentials that count as expired after four fifths of their time.
func (p *provider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := p.retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) && strings.Contains(err.Error(), "process output:") { // it quotes the output
		err = errors.New("credential_process has not printed the JSON that AWS's tools expect")
	}
	if err != nil {
		return c, credentialsError{fmt.Errorf("get the credentials: %w", err)}
	}
	p.remember(c.AccessKeyID, c.SecretAccessKey, c.SessionToken)
	if c.CanExpire {
		c.Expires = c.Expires.Add(-time.Until(c.Expires) / 5)
	}
	return c, nil
}

// retrieve reads AWS's files again, because they may have newer keys.
func (p *provider) retrieve(ctx context.Context) (aws.Credentials, error) {
	s, err := readSettings(ctx)
	if err != nil {
		return aws.Credentials{}, err
	}
	defer s.close()
	if err := s.checkCredentials(p.instanceRole); err != nil {
		return aws.Credentials{}, err
	}
	source := s.sourceProfile()
	if s.env.Credentials.HasKeys() && source.CredentialSource != "Environment" {
		return s.env.Credentials, nil
	}
	token, _ := os.ReadFile(cmp.Or(s.env.WebIdentityTokenFilePath, source.WebIdentityTokenFile)) // mostly there is none
	p.remember(strings.TrimSpace(string(token)), s.env.Credentials.AccessKeyID, s.env.Credentials.SessionToken, source.Credentials.AccessKeyID, source.Credentials.SessionToken)
	if file := s.env.WebIdentityTokenFilePath; file != "" && s.env.RoleARN == "" {
		// MinIO takes a web identity without a role, which LoadDefaultConfig refuses.
		client := sts.New(sts.Options{}, p.directSTS(ctx, s))
		return stscreds.NewWebIdentityRoleProvider(client, "", stscreds.IdentityTokenFile(file)).Retrieve(ctx)
	}
	c, err := p.load(ctx, s)
	if err != nil {
		return aws.Credentials{}, err
	}
	if args := s.processArgs(); len(args) > 0 && aws.IsCredentialsProvider(c.Credentials, (*processcreds.Provider)(nil)) {
		c.Credentials = processcreds.NewProviderCommand(processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
			return exec.CommandContext(ctx, args[0], args[1:]...), nil
		}))
	}
	return c.Credentials.Retrieve(ctx)
}

// load lets AWS's library choose the source of the credentials. It sends no request.
func (p *provider) load(ctx context.Context, s *settings) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx, func(o *config.LoadOptions) error {
		client := &http.Client{Transport: p.transport}
		o.HTTPClient, o.EndpointCredentialOptions = client, func(o *endpointcreds.Options) { o.HTTPClient = client }
		if s.caBundle() != "" { // the library adds the bundle, but only to a client of its own type
			o.HTTPClient = awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.DialContext = p.transport.DialContext })
		}
		// The library makes its clients for STS before it has read the endpoint, so they would ask Amazon.
		redirect := p.directSTS(ctx, s)
		o.AssumeRoleCredentialOptions = func(o *stscreds.AssumeRoleOptions) {
			if made, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(made.Options(), redirect)
			}
		}
		o.WebIdentityRoleCredentialOptions = func(o *stscreds.WebIdentityRoleOptions) {
			if made, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(made.Options(), redirect)
			}
		}
		if s.env.Credentials.HasKeys() { // they are only the source of the profile's role
			o.SharedConfigProfile = s.profile.Profile
		}
		o.SharedConfigFiles, o.SharedCredentialsFiles = []string{s.config.path}, []string{s.credentials.path}
		o.DefaultsModeOptions.Mode = aws.DefaultsModeLegacy // "auto" would ask the metadata service
		o.Region, o.RetryMaxAttempts, o.Logger = cmp.Or(s.region(), defaultRegion), 1, logging.Nop{}
		return nil
	})
}

// directSTS returns the option that points a client to the STS of the settings.
func (p *provider) directSTS(ctx context.Context, s *settings) func(*sts.Options) {
	return func(o *sts.Options) {
		o.HTTPClient = &http.Client{Transport: p.transport}
		o.Region, o.RetryMaxAttempts = cmp.Or(s.region(), defaultRegion), 1
		if endpoint := s.configuredEndpoint(ctx, "STS"); endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
	}
}

// sourceProfile returns the profile at the end of a chain of roles.
func (s *settings) sourceProfile() *config.SharedConfig {
	source := &s.profile
	for source.Source != nil {
		source = source.Source
	}
	return source
}

// checkCredentials refuses settings with which the library would ask a metadata service unbidden.
func (s *settings) checkCredentials(instanceRole bool) error {
	source := s.sourceProfile()
	switch {
	case s.env.Credentials.HasKeys():
		return nil
	case os.Getenv("AWS_ACCESS_KEY_ID") != "":
		return errors.New("the secret of the access key (AWS_SECRET_ACCESS_KEY) is missing")
	case s.env.WebIdentityTokenFilePath != "":
		return nil
	case s.profile.RoleARN != "" && s.profile.MFASerial != "":
		return errors.New(`a backup cannot ask for the code of mfa_serial: set the variables that "aws configure export-credentials --format env" prints`)
	case instanceRole, source.Credentials.HasKeys():
		return nil
	case source.CredentialSource == "" && cmp.Or(source.WebIdentityTokenFile, source.SSORoleName, source.LoginSession, source.CredentialProcess) != "":
		return nil
	}
	return errors.New("there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE or AWS_WEB_IDENTITY_TOKEN_FILE, " +
		"or give --s3-instance-role for the role of this machine")
}

// processArgs returns the words of credential_process if the library cannot run it. The library
// needs a shell, which our image lacks, and drops the outer quotes of "PROGRAM" "ARGUMENT".
func (s *settings) processArgs() (args []string) {
	line := cmp.Or(s.credentials.lines["credential_process"], s.config.lines["credential_process"])
	if _, err := exec.LookPath("sh"); runtime.GOOS == "windows" || err == nil && line == s.profile.CredentialProcess {
		return nil
	}
	words, _ := input.SplitWords([]byte(line)) // the library reports a line that has no words
	for _, word := range words {
		args = append(args, string(word))
	}
	if len(args) == 1 {
		if _, err := exec.LookPath(args[0]); err != nil { // the quotes enclose the arguments too
			return strings.Fields(args[0])
		}
	}
	return args
}

func (p *provider) remember(secrets ...string) {
	const kept = 24 // a request under way may have earlier ones
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, secret := range secrets {
		if len(secret) > 3 && !slices.Contains(p.secrets, secret) {
			p.secrets = append(p.secrets[max(len(p.secrets)-kept, 0):], secret)
		}
	}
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
