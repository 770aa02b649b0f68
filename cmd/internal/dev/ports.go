package dev

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// checkPorts checks whether the ports are free before anything is started. Otherwise awaitServing
// could mistake the nodes of another cluster for those of this one.
func checkPorts(o options) error {
	for _, n := range layout("", o) {
		for _, addr := range []string{n.resp, n.http, n.peer, n.gossip, n.etcd} {
			if addr == "" {
				continue
			}
			l, err := net.Listen("tcp", addr)
			if err != nil {
				return fmt.Errorf("%s cannot start: %w: stop the program that has the port, or choose other ports with --resp-port", n.id, err)
			}
			_ = l.Close()
		}
	}
	return nil
}

const (
	probeEvery   = 50 * time.Millisecond
	probeTimeout = 3 * time.Second // longer than a node may take to answer
)

// awaitServing returns when every node is ready. A ready node knows a leader, and has applied
// almost everything that the leader has.
func awaitServing(ctx context.Context, nodes []*node) error {
	for _, n := range nodes {
		for !serving(ctx, n.http) {
			if !wait.For(ctx, probeEvery) {
				return fmt.Errorf("%s does not serve: %w", n.id, ctx.Err())
			}
		}
	}
	return nil
}

// probes accepts any certificate, because it only asks a node whether it is ready.
var probes = &http.Client{Timeout: probeTimeout, Transport: &http.Transport{
	DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
}}

// serving asks the HTTP port whether the node is ready, which needs no login. A port with TLS
// answers plain HTTP with 400, so serving then tries HTTPS.
func serving(ctx context.Context, addr string) bool {
	for _, scheme := range []string{"http", "https"} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+"/readyz", nil)
		if err != nil {
			return false
		}
		answer, err := probes.Do(req)
		if err != nil {
			return false
		}
		_ = answer.Body.Close() // only the status counts
		if answer.StatusCode != http.StatusBadRequest {
			return answer.StatusCode == http.StatusOK
		}
	}
	return false
}
