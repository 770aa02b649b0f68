package saferaft

import "testing"

// TestLateRequestLowersNoMajority: a candidate among five voters asks for votes. One of its
// requests is late, and meanwhile the leader of the same term has removed two voters.
func TestLateRequestLowersNoMajority(t *testing.T) {
	var c tally
	won := func() bool {
		select {
		case <-c.add(7):
			return true
		default:
			return false
		}
	}
	c.ask(7, 2)
	c.ask(7, 1)
	if won() {
		t.Fatal("two of five voters have elected a leader")
	}
	if !won() {
		t.Fatal("three of five voters have elected nobody")
	}
	c.ask(7, 3) // the new leader has added voters
	if !won() {
		t.Error("a late vote has taken the election back")
	}
}
