package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	// amazon stands for Amazon's endpoint in the bucket's region.
	amazon = "https://s3.amazonaws.com"
	// defaultRegion signs requests if no region is set.
	defaultRegion = "us-east-1"
)

var (
	amazonRegion = regexp.MustCompile(`^([a-z]{2,4}(-[a-z]+)+-[1-9]\d?)?$`)
	// virtualHosts are the stores that expect the bucket's name in the host name.
	virtualHosts = regexp.MustCompile(`^s3(-fips)?\.([\w-]+\.){0,2}amazonaws\.com(\.cn)?$|^storage\.googleapis\.com$|\.aliyuncs\.com$`)
)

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

// locate sets the options that say where requests go, and returns the endpoint.
func (s *settings) locate(ctx context.Context, o *awss3.Options) (string, error) {
	text, err := s.endpoint(ctx)
	if err != nil {
		return "", err
	}
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return "", errors.New("AWS_ENDPOINT_URL, or the profile's endpoint_url, must be https://HOST[:PORT] or http://HOST[:PORT], without a login or a path")
	}
	switch style := cmp.Or(s.value("s3.addressing_style"), s.profile.Services.ServiceValues["s3"]["addressing_style"], s.value("addressing_style")); style {
	case "", "auto":
		o.UsePathStyle = !virtualHosts.MatchString(u.Hostname())
	case "path", "virtual":
		o.UsePathStyle = style == "path"
	default:
		return "", fmt.Errorf("the profile's addressing_style is %.40q, and must be auto, path or virtual", style)
	}
	endpoint := u.Scheme + "://" + u.Host
	if endpoint != amazon {
		o.BaseEndpoint = &endpoint
		return endpoint, nil
	}
	if !amazonRegion.MatchString(s.region()) {
		return "", fmt.Errorf("%.40q is no region of Amazon's, and no other endpoint is set: set AWS_ENDPOINT_URL", s.region())
	}
	fips := cmp.Or(s.env.UseFIPSEndpoint, s.profile.UseFIPSEndpoint)
	dualStack := cmp.Or(s.env.UseDualStackEndpoint, s.profile.UseDualStackEndpoint)
	if fips != aws.FIPSEndpointStateEnabled { // a machine may have only IPv6
		dualStack = cmp.Or(dualStack, aws.DualStackEndpointStateEnabled)
	}
	o.EndpointOptions.UseFIPSEndpoint, o.EndpointOptions.UseDualStackEndpoint = fips, dualStack
	regional, err := awss3.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, awss3.EndpointParameters{
		Region:       new(cmp.Or(s.region(), defaultRegion)),
		UseFIPS:      new(fips == aws.FIPSEndpointStateEnabled),
		UseDualStack: new(dualStack == aws.DualStackEndpointStateEnabled),
	})
	return regional.URI.String(), err
}

// endpoint returns that of S3. It is Amazon's only if nothing points to another store.
func (s *settings) endpoint(ctx context.Context) (string, error) {
	if s.ignoresEndpoints() {
		return amazon, nil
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
	return amazon, nil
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
