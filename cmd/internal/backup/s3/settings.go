package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// configure makes the client.
func (s *Store) configure(ctx context.Context) error {
	found, err := readSettings(ctx)
	if err != nil {
		return err
	}
	defer found.close()
	text, err := found.endpoint(ctx)
	if err != nil {
		return err
	}
	endpoint, err := url.Parse(strings.TrimSpace(text))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return errors.New("AWS_ENDPOINT_URL, or the profile's endpoint_url, must be https://HOST[:PORT] or http://HOST[:PORT], without a login or a path")
	}
	style, err := found.addressing(endpoint)
	if err != nil {
		return err
	}
	if err := found.checkCredentials(s.options.InstanceRole); err != nil {
		return err
	}
	transport, err := newTransport(found.caBundle(), s.options)
	if err != nil {
		return err
	}
	s.endpoint = endpoint.Scheme + "://" + endpoint.Host
	s.provider = &provider{transport: transport, instanceRole: s.options.InstanceRole}
	s.credentials = credentials.New(s.provider)
	s.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: s.credentials, Secure: endpoint.Scheme == "https", Transport: transport, Region: found.region(), BucketLookup: style, MaxRetries: 1,
	})
	if err == nil { // minio rewrites Amazon's names
		s.core.SetS3EnableDualstack(strings.Contains(text, ".dualstack.") || text == amazon && found.dualStack() != aws.DualStackEndpointStateDisabled)
	}
	return err
}

// settings are what AWS's library finds in the variables and the files. A variable overrides the
// profile.
type settings struct {
	env                 config.EnvConfig
	profile             config.SharedConfig
	config, credentials awsFile
}

// readSettings sends no request. The caller must close the result.
func readSettings(ctx context.Context) (_ *settings, err error) {
	s := new(settings)
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.env, err = config.NewEnvConfig(); err != nil {
		return nil, err
	}
	name := cmp.Or(s.env.SharedConfigProfile, "default")
	if s.config, err = openFile(s.env.SharedConfigFile, "config", name); err != nil {
		return nil, err
	}
	if s.credentials, err = openFile(s.env.SharedCredentialsFile, "credentials", name); err != nil {
		return nil, err
	}
	s.profile, err = config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = []string{s.config.path}, []string{s.credentials.path}
	})
	if absent, ok := errors.AsType[config.SharedConfigProfileNotExistError](err); ok && absent.Profile == name {
		if name == "default" {
			return s, nil
		}
		return nil, fmt.Errorf("AWS_PROFILE or AWS_DEFAULT_PROFILE is %q, and AWS's files have no such profile: it begins with [profile %[1]s] in config, and with [%[1]s] in credentials", name)
	}
	if err != nil {
		return nil, fmt.Errorf("read AWS's files: %w", err)
	}
	return s, nil
}

func (s *settings) close() {
	s.config.close()
	s.credentials.close()
}

// value returns a setting of the profile that the library may not offer.
func (s *settings) value(name string) string {
	return cmp.Or(s.credentials.value(name), s.config.value(name))
}

func (s *settings) region() string { return cmp.Or(s.env.Region, s.profile.Region, s.value("region")) }

func (s *settings) caBundle() string {
	return cmp.Or(s.env.CustomCABundle, s.profile.CustomCABundle, s.value("ca_bundle"))
}

func (s *settings) dualStack() aws.DualStackEndpointState {
	return cmp.Or(s.env.UseDualStackEndpoint, s.profile.UseDualStackEndpoint)
}

func (s *settings) ignoresEndpoints() bool {
	return aws.ToBool(cmp.Or(s.env.IgnoreConfiguredEndpoints, s.profile.IgnoreConfiguredEndpoints))
}

// configuredEndpoint returns the endpoint of a service in AWS's order of precedence, or "".
func (s *settings) configuredEndpoint(ctx context.Context, service string) string {
	if s.ignoresEndpoints() {
		return ""
	}
	inVariable, _, _ := s.env.GetServiceBaseEndpoint(ctx, service) // these never fail
	inSection, _, _ := s.profile.GetServiceBaseEndpoint(ctx, service)
	return cmp.Or(inVariable, s.env.BaseEndpoint, inSection, s.credentials.value("endpoint_url"), s.profile.BaseEndpoint, s.config.value("endpoint_url"))
}

// endpoint returns that of S3. It is Amazon's only if nothing points to another store.
func (s *settings) endpoint(ctx context.Context) (string, error) {
	if s.ignoresEndpoints() {
		return s.amazonEndpoint()
	}
	endpoint := s.configuredEndpoint(ctx, "S3")
	if _, inVariable, _ := s.env.GetServiceBaseEndpoint(ctx, "S3"); inVariable || s.env.BaseEndpoint != "" {
		return endpoint, nil
	}
	services := s.profile.Services.ServiceValues
	own, hasS3 := services["s3"]
	_, unindented := services["endpoint_url"]
	ofPlugin := cmp.Or(s.value("s3.endpoint_url"), s.value("s3api.endpoint_url")) // for awscli-plugin-endpoint
	switch name := s.value("services"); {
	case name != "" && (len(services) == 0 || unindented || hasS3 && len(own) == 0):
		return "", fmt.Errorf(`the profile names services, so AWS's file config needs that line, and a section [services %s] with "s3 =" and an indented endpoint_url below it`, name)
	case endpoint != "" && ofPlugin != "" && endpoint != ofPlugin:
		return "", errors.New(`the profile has two endpoints, and AWS's tools take the one below "s3 =" only with a plugin: remove one, or set AWS_ENDPOINT_URL`)
	case endpoint != "" || ofPlugin != "":
		return cmp.Or(endpoint, ofPlugin), nil
	case hasEmpty(own, s.config.lines, s.credentials.lines):
		return "", errors.New("the profile's endpoint_url or services is empty: fill it in, or remove the line for Amazon's S3")
	case s.config.missing:
		return "", fmt.Errorf("AWS_CONFIG_FILE names %s, which does not exist, so the endpoint is not known", s.config.path)
	}
	return s.amazonEndpoint()
}

// hasEmpty reports whether a setting that should lead to the endpoint has no value.
func hasEmpty(sections ...map[string]string) bool {
	for _, section := range sections {
		for _, name := range []string{"endpoint_url", "s3.endpoint_url", "services"} {
			if value, found := section[name]; found && value == "" {
				return true
			}
		}
	}
	return false
}

// amazon is the endpoint from which minio derives that of the bucket's region.
const amazon = "https://s3.amazonaws.com"

var amazonRegion = regexp.MustCompile(`^([a-z]{2,4}(-[a-z]+)+-[1-9]\d?)?$`)

func (s *settings) amazonEndpoint() (string, error) {
	region := s.region()
	switch {
	case !amazonRegion.MatchString(region):
		return "", fmt.Errorf("%.40q is no region of Amazon's, and no other endpoint is set: set AWS_ENDPOINT_URL", region)
	case cmp.Or(s.env.UseFIPSEndpoint, s.profile.UseFIPSEndpoint) != aws.FIPSEndpointStateEnabled:
		return amazon, nil
	case region == "":
		return "", errors.New("an endpoint for FIPS needs a region: set AWS_REGION")
	case s.dualStack() == aws.DualStackEndpointStateEnabled:
		region = "dualstack." + region
	}
	return "https://s3-fips." + region + ".amazonaws.com", nil
}

// addressing says whether the bucket's name belongs in the host name or in the path.
func (s *settings) addressing(endpoint *url.URL) (minio.BucketLookupType, error) {
	switch style := cmp.Or(s.value("s3.addressing_style"), s.profile.Services.ServiceValues["s3"]["addressing_style"], s.value("addressing_style")); {
	case style == "", style == "auto":
		return minio.BucketLookupAuto, nil
	case style == "virtual" && net.ParseIP(endpoint.Hostname()) == nil:
		return minio.BucketLookupDNS, nil
	case style == "virtual", style == "path":
		return minio.BucketLookupPath, nil
	default:
		return 0, fmt.Errorf("the profile's addressing_style is %.40q, and must be auto, path or virtual", style)
	}
}
