package cluster

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestRoundTripFollowsTheRouteAndNotTheLoad(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var peers peerTimes
		for _, step := range []struct {
			what       string
			seconds    int
			took, want time.Duration
		}{
			{"the first call, which connects", 1, 8 * ms, 8 * ms},
			{"an idle machine", 5, ms, ms},
			{"a busy machine", 30, 6 * ms, ms},
			{"a hiccup", 2, 500 * ms, ms},
			{"a longer route", 3, 40 * ms, 40 * ms},
			{"a shorter route", 1, 2 * ms, ms},
			{"a minute on that route", 60, 2 * ms, 2 * ms},
		} {
			for range step.seconds {
				peers.note("n2", step.took, &nodeReport{})
				time.Sleep(time.Second)
			}
			if got, _ := peers.get("n2"); got.roundTrip != step.want {
				t.Errorf("after %s: %v, want %v", step.what, got.roundTrip, step.want)
			}
		}
	})
}
