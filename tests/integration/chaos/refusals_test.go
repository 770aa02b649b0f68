package chaos

import (
	"math/rand/v2"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// refusalFaults returns the faults that give followers evidence of a crash, true or false: a
// connection ends, and the kernel refuses a new one. The other faults give none, because the
// network accepts connections for a node that is down.
func refusalFaults(c *harness.Cluster, network *netfault.Network) []fault {
	refuse := netfault.Rule{Refuse: true}
	// closed closes the peer port of each victim, and then does more to it.
	closed := func(name string, more func(f *fleet, victim *harness.Node, rng *rand.Rand)) fault {
		return fault{name: name, inject: func(f *fleet, victims []host, rng *rand.Rand) func() {
			var reopens []func() error
			for _, n := range nodesOf(victims) {
				reopens = append(reopens, network.ClosePort(n.Peer))
				more(f, n, rng)
			}
			return func() {
				for _, reopen := range reopens {
					if err := reopen(); err != nil {
						f.t.Fatal(err)
					}
				}
			}
		}}
	}
	return []fault{
		closed("kill -9, port refuses", func(f *fleet, n *harness.Node, _ *rand.Rand) {
			if n.Running() {
				f.Kill([]host{n})
			}
		}),
		// The victim's own connections come back, so its heartbeats race with the evidence.
		closed("close the peer port", func(_ *fleet, n *harness.Node, _ *rand.Rand) {
			for _, other := range c.Others(n) {
				network.Reset(n.ID, other.ID)
			}
		}),
		// The victim goes on answering its clients, perhaps by a lease, while it seems dead.
		closed("seem dead to all", func(_ *fleet, n *harness.Node, _ *rand.Rand) {
			harness.Partition(c, network, []*harness.Node{n}, refuse, refuse)
		}),
		closed("seem dead to one", func(_ *fleet, n *harness.Node, rng *rand.Rand) {
			others := c.Others(n)
			network.Set(n.ID, others[rng.IntN(len(others))].ID, refuse)
		}),
		{name: "refuse in one direction", inject: func(_ *fleet, victims []host, rng *rand.Rand) func() {
			out, in := refuse, netfault.Rule{}
			if rng.IntN(2) == 0 {
				out, in = in, out
			}
			harness.Partition(c, network, nodesOf(victims), out, in)
			return nil
		}},
	}
}
