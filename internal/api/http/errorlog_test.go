package http

import (
	"errors"
	"log/slog"
	nethttp "net/http"
	"strings"
	"testing"
)

func TestProbesAndUnauthenticatedClientsDoNotFillTheLog(t *testing.T) {
	var out strings.Builder
	log := newErrorLog(slog.New(slog.NewTextHandler(&out, nil)))
	for port := range 50 {
		log.Printf("http: TLS handshake error from [::1]:%d: EOF", port)
		log.Printf("http: TLS handshake error from [::1]:%d: remote error: tls: bad certificate", port)
	}
	if text := out.String(); strings.Count(text, "\n") != 3 || strings.Count(text, "bad certificate") != 3 {
		t.Errorf("the log has:\n%s", text)
	}
}

func TestVerboseListsTheCheck(t *testing.T) {
	s := start(t, Config{Ready: check(errors.New("no leader")), Trusted: func(r *nethttp.Request) bool { return !r.URL.Query().Has("untrusted") }})
	for path, want := range map[string]string{
		"/livez?verbose":            "ok      node\nok\n",
		"/readyz?verbose":           "failed  node: no leader\nnode: no leader\n",
		"/readyz?verbose&untrusted": "failed  node\nnot ok: to see the reason, log in, or ask from the node's own machine\n",
	} {
		if _, _, body := request(t, s, nethttp.MethodGet, path); body != want {
			t.Errorf("%s: got %q, want %q", path, body, want)
		}
	}
}
