package server

import (
	"encoding/json"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/transport"
)

// A dial takes four round trips, which is more than a read waits for its confirmation.
func TestSecretOfDistantNodesChangesWithoutATrace(t *testing.T) {
	t.Parallel()
	const roundTrip = 300 * time.Millisecond
	withSecret(t, 3, func(r *rack) {
		r.moveApart(roundTrip)
		for _, m := range r.machines {
			m.do("GET first") // opens the connections for reads
			time.Sleep(10 * time.Second)
		}
		roles := r.roles()
		term := roles[0].node().Group().LeaderTerm()
		var reader sync.WaitGroup
		defer reader.Wait()
		reader.Go(func() {
			for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
				began := time.Now()
				if got := roles[0].do("GET first"); got != "1" || time.Since(began) > 3*roundTrip {
					r.t.Errorf("a read took %v, and got %q", time.Since(began), got)
					return
				}
			}
		})
		var result Rotation
		for request := "RAFTCASK ROTATE-SECRET"; !result.Done; request = "RAFTCASK ROTATE-SECRET AGAIN" {
			began := time.Now()
			reply := roles[1].do(request)
			if err := json.Unmarshal([]byte(reply), &result); err != nil || !result.Begun || time.Since(began) > 6*time.Second {
				r.t.Fatalf("after %v, %s gets %s", time.Since(began), request, reply)
			}
		}
		time.Sleep(20 * time.Second) // the connections of the old secret end
		if now := roles[0].node().Group().LeaderTerm(); now != term {
			r.t.Errorf("the leader of term %d now leads in term %d", term, now)
		}
	})
}

// withSecret is withRack for nodes that talk to each other only through TLS.
func withSecret(t *testing.T, nodes int, test func(r *rack)) {
	access := Access{Secret: transport.NewSecret().Text(), AlsoOpen: true}
	withRack(t, nodes, func(cfg *Config) { cfg.Access = access }, func(r *rack) {
		r.kill(r.machines...)
		r.client.Kill()
		access.AlsoOpen, r.client = false, r.net.Start(netip.MustParseAddr("127.0.0.1"))
		r.start(r.machines...)
		r.awaitWhole()
		test(r)
	})
}
