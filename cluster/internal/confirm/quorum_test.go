package confirm

import (
	"context"
	"strings"
	"testing"
)

func TestClaimHoldsOnlyWithTheLeadersTermAndVoters(t *testing.T) {
	leader := func(leads, votes bool) *fakeQuorum {
		return &fakeQuorum{term: 7, leads: leads, self: votes, others: []string{"c", "b"}}
	}
	for name, c := range map[string]struct {
		leader *fakeQuorum
		term   uint64
		voters string
		want   bool
	}{
		"the same":                {leader(true, true), 7, "b a c", true},
		"a later term":            {leader(true, true), 8, "a b c", false},
		"an earlier term":         {leader(true, true), 6, "a b c", false},
		"fewer voters":            {leader(true, true), 7, "a b", false},
		"another voter":           {leader(true, true), 7, "a b d", false},
		"a leader without a vote": {leader(true, false), 7, "a b c", false},
		"a deposed leader":        {leader(false, true), 7, "a b c", false},
	} {
		if got := testRounds(t, c.leader, nil).Holds(Claim{c.term, strings.Fields(c.voters)}, "a"); got != c.want {
			t.Errorf("%s: holds is %v, want %v", name, got, c.want)
		}
	}
}

// TestFollowerNeedsAMajorityOfVoters: a leads in term 7, and r is a read replica.
func TestFollowerNeedsAMajorityOfVoters(t *testing.T) {
	for name, c := range map[string]struct {
		self, voters string
		terms        map[string]uint64 // of the other nodes; 0 is too early
		want         bool
	}{
		"two of three":                  {"b", "a b c", nil, true},
		"two of four":                   {"b", "a b c d", nil, false},
		"two of five":                   {"b", "a b c d e", map[string]uint64{"a": 7, "b": 7}, false},
		"three of five":                 {"b", "a b c d e", map[string]uint64{"e": 7}, true},
		"the others have elected":       {"b", "a b c d e", map[string]uint64{"c": 8, "d": 8, "e": 8}, false},
		"a replica and the leader":      {"r", "a b c", nil, false},
		"a replica, and two of three":   {"r", "a b c", map[string]uint64{"c": 7}, true},
		"a replica of a single voter":   {"r", "a", nil, true},
		"the leader itself, and nobody": {"a", "a b c", nil, false},
	} {
		w := NewQuorum(0, func(_ context.Context, node string, b []byte) ([]byte, error) {
			req, err := decodeConfirm(b)
			return encodeConfirmAnswer(confirmAnswer{round: req.id, term: c.terms[node]}), err
		})
		if err := w.Check(t.Context(), Claim{7, strings.Fields(c.voters)}, c.self, "a"); (err == nil) != c.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
