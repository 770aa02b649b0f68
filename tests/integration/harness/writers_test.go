package harness

import (
	"testing"
	"time"
)

// TestCheckSeesEachKindOfLoss calls checkValue with results that break the promise, and with others
// that keep it.
func TestCheckSeesEachKindOfLoss(t *testing.T) {
	at := func(value string, o Outcome, start, end time.Duration) write {
		return write{key: "k", value: value, outcome: o, start: start, end: end}
	}
	for _, test := range []struct {
		name     string
		attempts []write
		value    string
		found    bool
		ok       bool
	}{
		{"acknowledged and there", []write{at("a", Acknowledged, 1, 2)}, "a", true, true},
		{"acknowledged and lost", []write{at("a", Acknowledged, 1, 2)}, "", false, false},
		{"unknown and there", []write{at("a", Unknown, 1, 2)}, "a", true, true},
		{"unknown and not there", []write{at("a", Unknown, 1, 2)}, "", false, true},
		{"not applied but there", []write{at("a", NotApplied, 1, 2)}, "a", true, false},
		{"never written", []write{at("a", Acknowledged, 1, 2)}, "b", true, false},
		{"overwritten value returned", []write{at("a", Acknowledged, 1, 2), at("b", Acknowledged, 3, 4)}, "a", true, false},
		{"either of two at the same time", []write{at("a", Acknowledged, 1, 4), at("b", Acknowledged, 2, 3)}, "a", true, true},
		{"unknown write that took effect late", []write{at("a", Unknown, 1, 2), at("b", Acknowledged, 3, 4)}, "a", true, true},
	} {
		if err := checkValue(test.attempts, test.value, test.found); (err == nil) != test.ok {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}
