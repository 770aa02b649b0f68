package consul

// This file has what Consul's tools ask before they begin: /v1/status and /v1/agent/self.

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"time"
)

const (
	leaderPath = "/v1/status/leader"
	peersPath  = "/v1/status/peers"

	// hiddenAddr is what an unauthenticated client gets in place of the address of a node.
	hiddenAddr = "0.0.0.0:0"
	// readyTimeout limits the check for an unauthenticated client, as it does that of a probe.
	readyTimeout = 2 * time.Second
)

// leader answers with the address of the leader's peer port, or with "" if there is no leader.
// It waits for the end of an election, unless the client asks for a stale answer.
func (r *request) leader() {
	var leader string
	if r.mode.Stale || r.cfg.Feed().Freshen(r.Client.Context()) == nil {
		leader, _ = r.cfg.Members()
	}
	r.send(http.StatusOK, leader)
}

func (r *request) peers() {
	_, peers := r.cfg.Members()
	r.send(http.StatusOK, append([]string{}, peers...))
}

// statusWithoutLogin answers clients that have not logged in, as Consul does. They learn what
// /readyz tells them too: whether this node is ready.
func (cfg *Config) statusWithoutLogin(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
	defer cancel()
	leader, peers := "", []string{}
	if cfg.Ready(ctx) == nil {
		leader, peers = hiddenAddr, []string{hiddenAddr}
	}
	var answer any = leader
	if r.URL.Path == peersPath {
		answer = peers
	}
	body, _ := json.Marshal(answer) // strings never fail
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // if the client has gone, nobody needs the answer
}

// describeAgent has the name that "consul lock" and "consul watch" ask for. An agent of Consul runs
// on its client's machine, and Vault takes Member.Addr for its own address. So that is the address
// of the client, not that of the node.
func (r *request) describeAgent() {
	host, _, _ := net.SplitHostPort(r.R.RemoteAddr) // net/http has written the address
	const alive = 1
	r.send(http.StatusOK, map[string]map[string]any{
		"Config": {"Datacenter": datacenter, "PrimaryDatacenter": datacenter, "NodeName": r.cfg.Node, "Server": true},
		"Member": {"Name": r.cfg.Node, "Addr": host, "Status": alive, "Tags": map[string]string{"dc": datacenter}},
		"Meta":   {},
	})
}
