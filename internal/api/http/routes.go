package http

import (
	"context"
	"log/slog"
	nethttp "net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/raftcask/raftcask/internal/api/web"
)

const (
	// checkTimeout limits the check for one request.
	checkTimeout = 2 * time.Second

	// Two Prometheus servers may scrape at the same time. More scrapes overlap only if a collector
	// is slow.
	maxScrapes    = 4
	scrapeTimeout = 10 * time.Second
)

// Check returns nil if the node is well, else the reason in words for an operator. It must respect
// ctx.
type Check func(ctx context.Context) error

// probe answers with the result of a check.
func probe(check Check, trusted func(*nethttp.Request) bool) nethttp.HandlerFunc {
	return func(w nethttp.ResponseWriter, r *nethttp.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		status, report, verdict := nethttp.StatusOK, "ok      node\n", "ok\n"
		if err := check(ctx); err != nil {
			status, report, verdict = nethttp.StatusServiceUnavailable, "failed  node\n", "not ok: to see the reason, log in, or ask from the node's own machine\n"
			if trusted(r) {
				verdict = "node: " + strings.Join(strings.Fields(err.Error()), " ") + "\n" // one line
				report = "failed  " + verdict
			}
		}
		if !r.URL.Query().Has("verbose") {
			report = ""
		}
		writeText(w, status, report+verdict)
	}
}

// trustedOnly passes on the requests of trusted clients, and asks all other clients to log in.
func trustedOnly(trusted func(*nethttp.Request) bool, next nethttp.Handler) nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if !trusted(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="raftcask"`)
			writeText(w, nethttp.StatusUnauthorized, "log in as a user who may run INFO\n")
			return
		}
		next.ServeHTTP(w, r)
	})
}

const endpoints = `raftcask

GET /livez     is the process sound? 200 or 503 with the reason
GET /readyz    may clients and the other nodes rely on this one? 200 or 503 with the reason
GET /metrics   metrics, for Prometheus
GET /debug/pprof/profile, heap, allocs, goroutine   profiles, for administrators
`

func index(d *web.Router) nethttp.HandlerFunc {
	return func(w nethttp.ResponseWriter, r *nethttp.Request) {
		text := endpoints
		if d != nil && d.Serves("/ui/") {
			// Only browsers obey this. A redirect would also reach health checks that accept HTML.
			w.Header().Set("Refresh", "0; url=/ui/")
			text += "GET /ui/       the console\n"
		}
		if d != nil && d.Serves("/v1/") {
			text += "GET /v1/openapi.json   describes the HTTP API: keys, sessions and changes\n"
		}
		writeText(w, nethttp.StatusOK, text)
	}
}

func writeText(w nethttp.ResponseWriter, status int, text string) {
	header := w.Header()
	header.Set("Content-Type", "text/plain; charset=utf-8")
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text)) // if the client has gone, nobody needs the answer
}

func metricsHandler(gatherer prometheus.Gatherer, logger *slog.Logger) nethttp.Handler {
	return promhttp.HandlerFor(gatherer, promhttp.HandlerOpts{
		ErrorLog:            newErrorLog(logger),
		ErrorHandling:       promhttp.ContinueOnError, // one broken collector must not hide the others
		MaxRequestsInFlight: maxScrapes,
		Timeout:             scrapeTimeout,
		EnableOpenMetrics:   true,
	})
}
