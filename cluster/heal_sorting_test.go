package cluster

import (
	"slices"
	"testing"

	"github.com/raftcask/raftcask/cluster/internal/saferaft"
)

// Without an intact voter, a damaged leader goes on leading, and answers with errors.
func TestDamagedLeaderCountsOnNodesThatSort(t *testing.T) {
	c := &memberStates{self: "n1", answers: map[string]stateAnswer{"n2": {LastIndex: 9, Sorting: true}, "n3": {LastIndex: 8}}}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.servers = append(c.servers, saferaft.Voter(id))
	}
	if got := c.intact(8); !slices.Equal(got, []string{"n3", "n2"}) {
		t.Errorf("intact: %q, want n3, and then n2, which sorts", got)
	}
	if best, err := c.successor(0); best != "n3" || err != nil {
		t.Errorf("a planned transfer goes to %q (%v), want n3", best, err)
	}
}
