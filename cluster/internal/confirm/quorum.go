package confirm

import (
	"context"
	"slices"
)

// If the leader ran a round for the reads of each follower, it would limit the reads of the whole
// cluster. So a follower finds the majority itself, while its request is on the way to the leader.
// The leader only says that it leads in the follower's term, and has the same voters (Rounds.Holds).
// The follower counts the leader and itself, so among three voters it asks nobody else.
//
// That proves what a round proves: each node of a majority of the leader's voters was in the
// leader's term at some moment after the read began. So none of them had helped to elect another
// leader when the read began.

// Claim is what a follower believes after its reads have begun.
type Claim struct {
	Term   uint64   `json:"term"`   // on the follower's disk
	Voters []string `json:"voters"` // all of them
}

// Holds reports whether the node with the id self, which runs the rounds, leads as claimed.
func (r *Rounds) Holds(c Claim, self string) bool {
	voters, votes := r.opts.Voters()
	term, leads := r.opts.Leading() // read last, so that the voters are those of this leader
	sorted := func(ids []string) []string { return slices.Sorted(slices.Values(ids)) }
	return leads && votes && term == c.Term && slices.Equal(sorted(append(voters, self)), sorted(c.Voters))
}

// Quorum finds the majority for the claims of a follower.
type Quorum struct{ poll poll }

// NewQuorum returns a Quorum. The arguments are as in Options.
func NewQuorum(group uint32, call func(ctx context.Context, node string, req []byte) ([]byte, error)) *Quorum {
	return &Quorum{poll{group: group, call: call}}
}

// Check returns nil if a majority of the claimed voters is in the claimed term. It counts this node
// and the leader without asking them. Its calls may go on until ctx ends.
func (q *Quorum) Check(ctx context.Context, c Claim, self, leader string) error {
	others := slices.DeleteFunc(slices.Clone(c.Voters), func(id string) bool { return id == self || id == leader })
	counted := len(c.Voters) - len(others)
	_, err := q.poll.run(ctx, others, len(c.Voters)/2+1-counted, c.Term, 0)
	return err
}
