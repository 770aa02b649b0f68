package bench

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestRequestsDueDuringAHangAreLate: if a cluster answers nothing for a second, all requests that
// were due in that second are slow, not only one.
func TestRequestsDueDuringAHangAreLate(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		begin, m := time.Now(), &meter{}
		l := load{keys: []string{"a"}, sets: 100, meter: m, do: func(string, bool) error {
			if since := time.Since(begin); since > time.Second && since < 2*time.Second {
				time.Sleep(2*time.Second - since)
			}
			return nil
		}}
		if notSent := l.sendAtRate(t.Context(), 1000, 4*time.Second, time.Sleep); notSent != 0 {
			t.Errorf("%d requests were not sent", notSent)
		}
		r := m.result(4*time.Second, 0).Requests[0]
		if r.Succeeded != 4000 || r.PerSecond != 1000 {
			t.Errorf("%d requests, %v a second; 1000 a second were due for 4 s", r.Succeeded, r.PerSecond)
		}
		// A quarter of the requests waited, for half a second on average.
		if r.Latency.P50 > 1 || r.Latency.P90 < 500 || r.Latency.P90 > 650 || r.Latency.Max < 990 {
			t.Errorf("latencies %+v", r.Latency)
		}
	})
}

func TestRateThatIsTooHighIsReported(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := load{keys: []string{"a"}, meter: &meter{}, do: func(string, bool) error {
			time.Sleep(time.Minute)
			return nil
		}}
		if notSent := l.sendAtRate(t.Context(), 2*mostAtOnce, time.Second, time.Sleep); notSent != mostAtOnce {
			t.Errorf("%d requests were not sent, want %d", notSent, mostAtOnce)
		}
	})
}

func TestOutcomesAreCountedApart(t *testing.T) {
	var m meter
	refused := errors.New("refused")
	for _, err := range []error{nil, refused, fmt.Errorf("set: %w", client.ErrOutcomeUnknown), client.ErrNotApplied} {
		m.add(true, time.Millisecond, err)
	}
	m.add(false, time.Second, nil)
	r := m.result(time.Second, 0).Requests
	if len(r) != 2 || r[0].Succeeded != 1 || r[0].Errors != 2 || r[0].UnknownOutcomes != 1 || r[0].Latency.Max != 1 || r[1].Succeeded != 1 {
		t.Errorf("%+v", r)
	}
	if !errors.Is(m.first, refused) {
		t.Errorf("the first error is %v", m.first)
	}
}
