package workload

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestWorkersNoticeLostAndRefusedJobs(t *testing.T) {
	for want, reply := range map[string][]any{
		"<nil>":               {"queue", []any{"a"}},
		"no worker: [a]":      {"b"},
		"without a push: [c]": {"a", "c"},
		"without a push: [d]": {"a", "d"},
	} {
		w := &Workers{
			queues: [2]string{"queue"}, arrived: map[string][]Arrival{},
			pushed: map[string]harness.Outcome{"a": harness.Acknowledged, "b": harness.Unknown, "c": harness.NotApplied},
		}
		w.Take(reply, Arrival{})
		if err := w.Drained(); !strings.HasSuffix(fmt.Sprint(err), want) {
			t.Errorf("after %v: %v, want %q", reply, err, want)
		}
	}
}

func TestEachRepeatNeedsItsOwnFailure(t *testing.T) {
	const sound, failing = 0, 1
	at := func(node int, sent, answered int64) Arrival {
		return Arrival{Node: node, Sent: time.Unix(sent, 0), Answered: time.Unix(answered, 0)}
	}
	for name, c := range map[string]struct {
		arrivals []Arrival
		want     bool
	}{
		"once":                  {[]Arrival{at(sound, 0, 1)}, false},
		"after a failure":       {[]Arrival{at(failing, 0, 1), at(sound, 7, 8)}, false},
		"a reply that is late":  {[]Arrival{at(sound, 7, 8), at(failing, 0, 9)}, false},
		"the wrong node failed": {[]Arrival{at(sound, 0, 1), at(failing, 7, 8)}, true},
		"one failure for two":   {[]Arrival{at(failing, 0, 1), at(sound, 7, 8), at(sound, 14, 15)}, true},
	} {
		if got := Unexplained(c.arrivals, func(node int, _, _ time.Time) bool { return node == failing }); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}
