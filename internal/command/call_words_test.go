package command

import (
	"math"
	"testing"
)

func TestParseIntIsStrict(t *testing.T) {
	for _, c := range []struct {
		text string
		want int64
		ok   bool
	}{
		{"0", 0, true}, {"1", 1, true}, {"-1", -1, true}, {"10", 10, true},
		{"9223372036854775807", math.MaxInt64, true}, {"-9223372036854775808", math.MinInt64, true},
		{"9223372036854775808", 0, false}, {"-9223372036854775809", 0, false},
		{"9999999999999999999", 0, false}, {"-9999999999999999999", 0, false}, {"18446744073709551616", 0, false},
		{"", 0, false}, {"-", 0, false}, {"-0", 0, false}, {"00", 0, false}, {"01", 0, false}, {"-01", 0, false},
		{"+1", 0, false}, {" 1", 0, false}, {"1 ", 0, false}, {"1a", 0, false}, {"0x1", 0, false}, {"1\x00", 0, false},
	} {
		got, ok := ParseInt([]byte(c.text))
		if ok != c.ok || (ok && got != c.want) {
			t.Errorf("ParseInt(%q) = %d, %v; want %d, %v", c.text, got, ok, c.want, c.ok)
		}
	}
}

func TestIsWord(t *testing.T) {
	for _, c := range []struct {
		b, word string
		want    bool
	}{
		{"ex", "EX", true}, {"Ex", "EX", true}, {"EX", "ex", true}, {"e", "EX", false}, {"exx", "EX", false},
		{"no-evict", "NO-EVICT", true}, {"no\revict", "NO-EVICT", false}, {"n@", "N`", false}, {"{x", "[X", false}, {"", "", true},
	} {
		if got := IsWord([]byte(c.b), c.word); got != c.want {
			t.Errorf("IsWord(%q, %q) = %v", c.b, c.word, got)
		}
	}
}

// TestStalenessHasBounds: 0 would ask for data that no node has, and more than a day is a mistake
// in the unit.
func TestStalenessHasBounds(t *testing.T) {
	for text, ok := range map[string]bool{"0": false, "-1": false, "1": true, "86400000": true, "86400001": false, "x": false} {
		if _, got := ParseStaleness([]byte(text)); got != ok {
			t.Errorf("%s ms: %v", text, got)
		}
	}
}
