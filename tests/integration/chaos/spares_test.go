package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// spareFault lets other nodes join: a read replica, or two standbys. The standbys become voters
// when all voters are healthy. The nodes are removed after all faults are healed.
func spareFault(c *harness.Cluster, network *netfault.Network) fault {
	count := 0
	return fault{name: "other nodes join and leave", inject: func(f *fleet, _ []host, rng *rand.Rand) func() {
		flags := [][]string{{"--non-voter"}}
		if rng.IntN(2) == 0 {
			flags = [][]string{nil, nil}
		}
		for _, flags := range flags {
			count++
			spare := startSpare(c, network, fmt.Sprintf("spare%d", count), flags...)
			f.gone = append(f.gone, spare)
			f.afterwards = append(f.afterwards, func() { removeSpare(c, spare) })
		}
		return nil
	}}
}

func startSpare(c *harness.Cluster, network *netfault.Network, id string, flags ...string) *harness.Node {
	c.T.Helper()
	n := harness.NewNode(c.T, c.Dir, id, flags...)
	n.Follow(c.Checklist)
	n.Flags = append(n.Flags, harness.PutOnNetwork(network, n)...)
	var gossips []string
	for _, other := range c.Nodes {
		gossips = append(gossips, harness.AdvertisedGossip(other))
	}
	n.Flags = append(n.Flags, "--join", strings.Join(gossips, ","))
	c.Nodes = append(c.Nodes, n) // so the node is stopped at the end of the test
	n.Start()
	return n
}

// removeSpare removes a node. First it waits until the node is a member, because the node could
// otherwise become one after the removal.
func removeSpare(c *harness.Cluster, spare *harness.Node) {
	c.T.Helper()
	defer func() { c.Nodes = slices.DeleteFunc(c.Nodes, func(n *harness.Node) bool { return n == spare }) }()
	isMember := func() (bool, error) {
		m, err := c.Members()
		if err != nil {
			return false, err
		}
		for _, member := range m.Members {
			if member.ID == spare.ID && member.Vote != "not-a-member" { // not only known from gossip
				return true, nil
			}
		}
		return false, nil
	}
	harness.Eventually(c.T, harness.ReadyTimeout, spare.ID+" has joined", func() error {
		in, err := isMember()
		if err == nil && !in {
			err = fmt.Errorf("it is no member yet")
		}
		return err
	})
	harness.Eventually(c.T, harness.ReadyTimeout, spare.ID+" is removed", func() error {
		remove := []string{"cluster", "remove", spare.ID, "--addr", c.AddrList()}
		o := harness.RunCLI(c.T, harness.ReadyTimeout, append(remove, c.Checklist.OperatorFlags()...)...)
		in, err := isMember()
		if err == nil && in {
			err = fmt.Errorf("it is a member still: %v", o)
		}
		return err
	})
	spare.Kill()
	c.CheckLog(spare)
}
