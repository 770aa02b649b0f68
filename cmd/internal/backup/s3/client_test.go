package s3

import (
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// openAt returns a store whose requests go to a handler, over HTTPS.
func openAt(t *testing.T, region string, handler http.HandlerFunc) *Store {
	startMock(t)
	setKey(t, "hidden-1")
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	t.Setenv("AWS_REGION", region)
	setFile(t, "AWS_CA_BUNDLE", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	s, err := open(false)
	must(t, err)
	s.options.Timeout = 0 // two tries
	return s
}

func TestRequestsHaveTheirSHA256AndNothingThatOtherVendorsRefuse(t *testing.T) {
	s := openAt(t, "here", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if got := r.Header.Get("X-Amz-Content-Sha256"); got != fmt.Sprintf("%x", sha256.Sum256(body)) {
			t.Errorf("%s has the SHA-256 %q", r.Method, got)
		}
		request := strings.ToLower(fmt.Sprint(r.URL, r.Header))
		for _, extra := range []string{"checksum", "trailer", "content-md5", "encoding", "expect", "x-id"} {
			if strings.Contains(request, extra) {
				t.Errorf("%s has %s: %s", r.Method, extra, request)
			}
		}
	})
	_, err := s.Put(t.Context(), "name", make([]byte, 3<<20))
	must(t, err)
	_, err = s.Get(t.Context(), "name")
	must(t, err)
	must(t, s.Delete(t.Context(), "name"))
}

func TestStoreNamesItsRegionUnlessOneIsSet(t *testing.T) {
	for name, refuse := range map[string]func(http.ResponseWriter){
		"in the body": func(w http.ResponseWriter) {
			http.Error(w, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>our_site</Region></Error>", http.StatusBadRequest)
		},
		"in a header": func(w http.ResponseWriter) {
			w.Header().Set("X-Amz-Bucket-Region", "our_site")
			http.Error(w, "<Error><Code>PermanentRedirect</Code></Error>", http.StatusMovedPermanently)
		},
	} {
		t.Run(name, func(t *testing.T) {
			handler := func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.Header.Get("Authorization"), "/our_site/s3/") {
					refuse(w)
				}
			}
			must(t, openAt(t, "our_site", handler).Delete(t.Context(), "name"))
			must(t, openAt(t, "", handler).Delete(t.Context(), "name"))
			wantError(t, openAt(t, "elsewhere", handler).Delete(t.Context(), "name"), "set AWS_REGION")
		})
	}
}

func TestRedirectIsNotFollowed(t *testing.T) {
	s := openAt(t, "here", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/login" {
			http.Redirect(w, r, "/login", http.StatusFound)
		}
	})
	_, err := s.Put(t.Context(), "name", []byte("data"))
	wantError(t, err, "status 302")
}

func TestListingHasTheExactNamesOrFails(t *testing.T) {
	const begin = "<ListBucketResult><Name>bucket</Name><Contents><Key>prefix/a+%C3%BC</Key></Contents>"
	for reply, want := range map[string]string{
		begin + "</ListBucketResult>":                                 "[a+%C3%BC] <nil>",
		begin + "<EncodingType>url</EncodingType></ListBucketResult>": "[a ü] <nil>",
		begin + "<IsTruncated>true</IsTruncated></ListBucketResult>":  "repeats a page",
		begin:                  "[] list s3://bucket/prefix: ",
		"":                     "no listing",
		"<html>Welcome</html>": "no listing",
	} {
		s := openAt(t, "here", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, reply) })
		var names []string
		err := s.List(t.Context(), "", "", func(o Object) bool {
			names = append(names, o.Name)
			return true
		})
		if got := fmt.Sprint(names, err); !strings.Contains(got, want) {
			t.Errorf("%q gives %s; want %q", reply, got, want)
		}
	}
}

func TestAgeOfALockIsByTheClockOfTheStore(t *testing.T) {
	s := openAt(t, "here", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		w.Header().Set("Date", "Mon, 02 Jan 2006 15:05:05 GMT")
	})
	if _, _, age, err := s.get(t.Context(), lockName); age != time.Minute {
		t.Errorf("the age is %v: %v", age, err)
	}
}
