package server

import "testing"

func TestBlockingPopOfAClientWithNoLoopCrashesNoNode(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		r.leader().dial("HELLO 3", "CLIENT TRACKING ON NOLOOP", "RPUSH jobs a").send("BLPOP jobs 1").gets("jobs a")
	})
}
