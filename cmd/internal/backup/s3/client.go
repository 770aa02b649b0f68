package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// configure makes the client.
func (s *Store) configure(ctx context.Context) error {
	found, err := readSettings(ctx)
	if err != nil {
		return err
	}
	defer found.close()
	o := awss3.Options{
		Region:                       defaultRegion,    // see inRegion
		Retryer:                      aws.NopRetryer{}, // see Store.retry
		DisableClockSkewCorrection:   true,             // the times of a backup need the right clock
		ContinueHeaderThresholdBytes: -1,               // "Expect: 100-continue" costs a round trip
		// Many stores of other vendors refuse Amazon's additional checksums.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
		APIOptions:                 []func(*middleware.Stack) error{signPayload, omitExtras},
	}
	if s.endpoint, err = found.locate(ctx, &o); err != nil {
		return err
	}
	if err := found.checkCredentials(s.options.InstanceRole); err != nil {
		return err
	}
	transport, err := newTransport(found.caBundle(), s.options)
	if err != nil {
		return err
	}
	s.provider = &provider{transport: transport, instanceRole: s.options.InstanceRole}
	s.credentials = aws.NewCredentialsCache(s.provider)
	o.Credentials, o.HTTPClient = s.credentials, httpClient{transport}
	s.client, s.learnsRegion = awss3.New(o), found.region() == ""
	s.region.Store(new(cmp.Or(found.region(), defaultRegion)))
	return nil
}

// inRegion is the option of each request. For other vendors, the region is only a part of the
// signature, and may have a name that the library refuses.
func (s *Store) inRegion(o *awss3.Options) {
	if region := *s.region.Load(); o.BaseEndpoint == nil {
		o.Region = region
	} else {
		awss3.WithSigV4SigningRegion(region)(o)
	}
}

// signPayload has the store verify the SHA-256 of an upload. The library omits that over HTTPS.
func signPayload(stack *middleware.Stack) error {
	sign := new(v4.ComputePayloadSHA256)
	_, err := stack.Finalize.Swap(sign.ID(), sign)
	return err
}

// omitExtras removes what the library adds to a request, and S3 does not need. Google's store
// refuses x-id, and proxies break the signature by rewriting Accept-Encoding.
func omitExtras(stack *middleware.Stack) error {
	omit := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
		if r, ok := in.Request.(*smithyhttp.Request); ok {
			query := r.URL.Query()
			query.Del("x-id")
			r.URL.RawQuery = query.Encode()
			r.Header.Del("Accept-Encoding")
		}
		return next.HandleFinalize(ctx, in)
	}
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("OmitExtras", omit), "Signing", middleware.Before)
}

// refusal is a reply that is no success. Code is empty if the reply lacks S3's description.
type refusal struct {
	Status                int `xml:"-"`
	Code, Message, Region string
}

func (r refusal) Error() string { return r.Code + ": " + r.Message }

// httpClient follows no redirect, and returns a refusal as the error. The library's errors lack the
// region, and make up a code for the reply of a proxy.
type httpClient struct{ transport *http.Transport }

func (c httpClient) Do(request *http.Request) (*http.Response, error) {
	const maxRefusalBytes = 64 << 10
	client := http.Client{Transport: c.transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil || response.StatusCode/100 == 2 {
		return response, err
	}
	defer func() { _ = response.Body.Close() }()                          // it was only read
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxRefusalBytes)) // the status is enough
	r := refusal{Status: response.StatusCode, Region: response.Header.Get("X-Amz-Bucket-Region")}
	if xml.Unmarshal(text, &r) != nil || r.Code == "" {
		r.Message = string(text)
	}
	return nil, r
}
