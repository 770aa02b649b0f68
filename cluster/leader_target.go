package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/cluster/datadir"
)

// No move that the cluster makes by choice may make it worse: a hand-over to the preferred zone or
// to a faster node, or the move of a vote. The leader's own view is not enough for that, because a
// link between two other nodes may be down. So each such move first asks the node that gains.
// Package leaderhealth has the same condition for the transfer target of a slow leader.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.

// reaches is what some nodes have said about the voters that they can call.
type reaches map[string]reply[reachAnswer]

// examineReach is examine. It then asks some of the nodes that have answered to try their links
// with so many bytes.
func (s *raftInstance) examineReach(ctx context.Context, bytes int64, ids ...string) (*memberStates, reaches) {
	g := s.group
	c := s.examine(ctx)
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, answers := c.answers[id]
		return !answers
	})
	all := reaches{}
	for r := range askAll(ctx, g.sendWithin(controlTimeout+3*g.pace.probeLimit()), ids, reachRequest{Bytes: bytes}) {
		all[r.id] = r
	}
	return c, all
}

// objection returns why a node must not get the leadership or a vote by choice, or "". It must reach
// every voter that the leader can rely on. As the leader it would otherwise cut that voter off, and
// as a voter it could not elect with it.
func (all reaches) objection(c *memberStates, id string) string {
	r, asked := all[id]
	if !asked || r.err != nil {
		return "does not say whom it reaches"
	}
	for _, voter := range c.voters(id) {
		if c.unfit(voter) == "" && !slices.Contains(r.answer.Reached, voter) {
			return fmt.Sprintf("cannot connect to %s", datadir.NameOf(voter))
		}
	}
	return ""
}
