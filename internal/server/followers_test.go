package server

import "testing"

func TestFollowerThatLagsLeavesReadsToTheLeader(t *testing.T) {
	leader, follower := startThree(t, func(*Config) {})
	ask(leader, "SET k 1")
	counters := follower.backend.Executor.Counters()
	until(t, "the follower answers a read itself", func() bool {
		before := counters.ReadsHere.Load()
		return ask(follower, "GET k") == `"1"` && counters.ReadsHere.Load() > before
	})
	resume := pauseInScan(follower)
	defer resume()
	if got := ask(leader, "SET k 2"); got != "OK" {
		t.Fatal(got)
	}
	if got := ask(follower, "GET k"); got != `"2"` {
		t.Errorf("a follower that cannot apply the last write shows %s", got)
	}
}
