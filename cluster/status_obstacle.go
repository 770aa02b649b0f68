package cluster

import (
	"fmt"

	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// obstacle is a reason why a node cannot join or catch up, which may last until a person acts. It
// becomes the node's Status.Problem and Status.Advice, so /readyz, doctor and the log all name it.
type obstacle struct{ text, advice string }

func (o *obstacle) Error() string { return o.text + ". " + o.advice }

func seedObstacle(f gossip.Failure) *obstacle {
	text, advice := f.Explain()
	return &obstacle{text, advice}
}

// whyNoCluster returns why this node is in no cluster.
func (n *Node) whyNoCluster() error {
	const state = "the node is in no cluster yet"
	failure := n.gossip.Failure()
	switch {
	case failure.Cause == 0 || n.knownCluster() != "":
		return fmt.Errorf("%s: it waits for %s", state, n.waitingFor())
	case failure.Lasts():
		return fmt.Errorf("%s: %w", state, seedObstacle(failure))
	}
	return fmt.Errorf("%s: it waits for %s; %w", state, n.waitingFor(), seedObstacle(failure))
}

// whyNoLeader returns ErrNoLeader, with the cause if this node knows one.
func (n *Node) whyNoLeader() error {
	if n.group.divergence.found() != nil {
		return fmt.Errorf(`%w, and the nodes have two histories: start all voters, or stop all nodes and run "raftcask recover DIR..."`, ErrNoLeader)
	}
	// While other nodes accept this one, a refusal more likely comes from another cluster's node
	// at an old address.
	if failure := n.gossip.Failure(); failure.Lasts() && len(n.addrs.Alive()) == 0 {
		return fmt.Errorf("%w: %w", ErrNoLeader, seedObstacle(failure))
	}
	return ErrNoLeader
}
