package server

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/transport"
)

const sharedAuthority = "would pass as a node's"

func TestCheckRefusesAnAuthorityThatMakesClientsNodes(t *testing.T) {
	root := certtest.Authority(t)
	below, beside := root.Intermediate(t), root.Intermediate(t)
	for name, tc := range map[string]struct {
		nodes, clients certtest.Pair
		refused        bool
	}{
		"the same":                {root, root, true},
		"clients below the nodes": {root, below, true},
		"nodes below the clients": {below, root, false},
		"two below one root":      {below, beside, false},
		"two with one name":       {root, certtest.Authority(t), false},
	} {
		own := tc.nodes.Issue(t, "n1", -time.Hour, certtest.Year)
		cfg := Config{
			Policy:  testPolicy(),
			DataDir: t.TempDir(), Resp: Address{Advertise: "n1:1"}, ClientTLS: ClientTLS{Cert: own.Cert, Key: own.Key, CA: tc.clients.Cert},
			Access: Access{Secret: transport.NewSecret().Text(), PKI: &transport.PKI{Cert: own.Cert, Key: own.Key, CA: tc.nodes.Cert}},
		}
		cfg.Logger = slog.New(slog.DiscardHandler)
		if err := Check(t.Context(), cfg); (err != nil) != tc.refused || tc.refused && !strings.Contains(err.Error(), sharedAuthority) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeNeverUsesOneAuthorityForClientsAndNodes(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m, clients := f.roles()[1], certtest.Authority(f.t)
		base, files := filepath.Join(f.dir, m.name), m.change
		m.change = func(cfg *Config) {
			files(cfg)
			cfg.ClientTLS = ClientTLS{Cert: base + ".crt", Key: base + ".key", CA: base + ".clients"}
		}
		ofNodes, ofClients := certtest.Text(f.t, f.ca.Cert), certtest.Text(f.t, clients.Cert)
		f.put(m, ".clients", ofNodes)
		m.stop()
		m.start()
		m.awaitEnd(sharedAuthority)
		if err := *m.end.Load(); !errors.Is(err, cluster.ErrConfig) {
			f.t.Errorf("this does not count as a mistake in the settings: %v", err)
		}

		f.put(m, ".clients", ofClients)
		m.start()
		f.awaitWhole()
		third := certtest.Text(f.t, certtest.Authority(f.t).Cert)
		for _, tc := range []struct {
			what, nodes, clients string
			refused              bool
		}{
			{"the nodes' authority for clients", ofNodes, ofClients + ofNodes, true},
			{"the clients' authority for nodes", ofNodes + ofClients, ofClients, true},
			{"a new authority for both", ofNodes + third, ofClients + third, true},
			{"a new authority for clients", ofNodes, ofClients + third, false},
		} {
			f.put(m, ".ca", tc.nodes)
			f.put(m, ".clients", tc.clients)
			time.Sleep(10 * time.Second)
			s := m.server.Load()
			_, forNodes := s.secrets.Credentials().Certificates()
			_, forClients := s.clientTLS.certificates()
			if len(certs.Without(forNodes, forClients)) != len(forNodes) || !tc.refused && len(forClients) != 2 {
				f.t.Errorf("%s: the node trusts %d authorities for nodes, and %d for clients", tc.what, len(forNodes), len(forClients))
			}
			if found := fmt.Sprint(*s.ignored.Load()); strings.Contains(found, sharedAuthority) != tc.refused {
				f.t.Errorf("%s: doctor is told %s", tc.what, found)
			}
		}
	})
}
