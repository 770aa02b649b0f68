package etcd

// This file answers load balancers and monitors, by HTTP and by gRPC's health check.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// probe is one of etcd's checks below /livez or /readyz.
type probe struct {
	root, name string
	// alone means that it has a path, but does not count for its root: unlike a member of etcd, a node
	// that fails it serves all calls.
	alone bool
	fails func(context.Context, *Server) string
}

var probes = []probe{
	{"/livez", "serializable_read", false, readsData},
	{"/readyz", "serializable_read", false, readsData},
	{"/readyz", "linearizable_read", false, func(ctx context.Context, s *Server) string { return when(!s.serves(ctx), "etcdserver: no leader") }},
	{"/readyz", "data_corruption", true, func(ctx context.Context, s *Server) string {
		return when(s.cfg.Cluster.Status(ctx).Damaged, "alarm activated: CORRUPT")
	}},
	{"/readyz", "non_learner", true, func(ctx context.Context, s *Server) string {
		return when(s.cfg.Cluster.Status(ctx).Learner, "not supported for learner")
	}},
}

// readsData hangs if the node's store does.
func readsData(_ context.Context, s *Server) string {
	s.cfg.History.State()
	return ""
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func (s *Server) serves(ctx context.Context) bool {
	return !s.contact.leaderless() && s.cfg.Cluster.Serves(ctx)
}

// serveProbe answers the paths outside of the API, and reports whether the request has one.
func (c *conn) serveProbe(w http.ResponseWriter, r *http.Request) bool {
	var body string
	s, healthy := c.server, true
	switch r.URL.Path {
	case "/metrics":
		if c.certified || s.cfg.MayWatch(r) {
			s.metrics.handler.ServeHTTP(w, r)
		} else {
			w.Header().Set("WWW-Authenticate", `Basic realm="raftcask"`)
			http.Error(w, "the metrics need a client certificate, or the password of a user who may run INFO", http.StatusUnauthorized)
		}
		return true
	case "/version":
		body = `{"etcdserver":"` + Version + `","etcdcluster":"` + Version + `","storage":"` + Version + `"}`
	case "/health":
		reason := s.sickness(r)
		healthy = reason == ""
		body = fmt.Sprintf(`{"health":"%t","reason":%q}`, healthy, reason)
	default:
		var found bool
		if body, healthy, found = s.runProbes(r); !found {
			return false
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	if !healthy {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = io.WriteString(w, body) // if the client has gone, nobody needs the answer
	return true
}

// sickness returns the reason for /health, or "".
func (s *Server) sickness(r *http.Request) string {
	query := r.URL.Query()
	if !slices.Contains(query["exclude"], "NOSPACE") && s.cfg.Cluster.Status(r.Context()).Full {
		return "ALARM NOSPACE"
	}
	return when(query.Get("serializable") != "true" && !s.serves(r.Context()), "RAFT NO LEADER")
}

func (s *Server) runProbes(r *http.Request) (body string, healthy, found bool) {
	var report strings.Builder
	query, healthy := r.URL.Query(), true
	for _, p := range probes {
		if r.URL.Path != p.root+"/"+p.name && (r.URL.Path != p.root || p.alone) {
			continue
		}
		if found = true; slices.Contains(query["exclude"], p.name) || p.name == "linearizable_read" && query.Get("serializable") == "true" {
			continue
		}
		if why := p.fails(r.Context(), s); why != "" {
			healthy = false
			fmt.Fprintf(&report, "[-]%s failed: %s\n", p.name, why)
		} else {
			fmt.Fprintf(&report, "[+]%s ok\n", p.name)
		}
	}
	return when(!healthy || query.Has("verbose"), report.String()) + when(healthy, "ok\n"), healthy, found
}

// As in etcd, gRPC's health check knows only the server as a whole, whose name is empty.

func servingStatus(serves bool) *health.HealthCheckResponse {
	if serves {
		return &health.HealthCheckResponse{Status: health.HealthCheckResponse_SERVING}
	}
	return &health.HealthCheckResponse{Status: health.HealthCheckResponse_NOT_SERVING}
}

func (c *call) checkHealth(r *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	if r.Service != "" {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return servingStatus(c.server.serves(c.ctx)), nil
}

func (c *call) listHealth(*health.HealthListRequest) (*health.HealthListResponse, error) {
	return &health.HealthListResponse{Statuses: map[string]*health.HealthCheckResponse{"": servingStatus(c.server.serves(c.ctx))}}, nil
}

// watchHealth asks nobody, because each client may have such a stream.
func (c *call) watchHealth() error {
	var r health.HealthCheckRequest
	err := c.receiveOnly(&r)
	for last := health.HealthCheckResponse_UNKNOWN; err == nil; {
		now := servingStatus(!c.server.contact.leaderless() && !c.server.cfg.Cluster.Removed())
		if r.Service != "" {
			now.Status = health.HealthCheckResponse_SERVICE_UNKNOWN
		}
		if now.Status != last {
			last, err = now.Status, c.wire.send(now)
		} else {
			err = c.pause(2 * contactTick)
		}
	}
	return err
}
