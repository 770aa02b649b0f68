package rounds

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

func TestEverySystemWarmsUpBeforeARoundCounts(t *testing.T) {
	var calls []string
	got, err := Take(Plan{Rounds: 2, Length: time.Minute, WarmUp: time.Second}, 2, func(system int, length time.Duration) (int, error) {
		calls = append(calls, fmt.Sprint(system, " ", length))
		return len(calls), nil
	})
	if want := []string{"0 1s", "1 1s", "0 1m0s", "1 1m0s", "1 1m0s", "0 1m0s"}; err != nil || !reflect.DeepEqual(calls, want) {
		t.Errorf("measured %q, %v", calls, err)
	}
	if want := [][]int{{3, 6}, {4, 5}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRatioComparesTheSameRounds(t *testing.T) {
	if got, want := (Figures{100, 400, 300}).Over(Figures{50, 100, 200}).String(), "**2.00** (1.50–4.00)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
