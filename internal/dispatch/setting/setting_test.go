package setting

import (
	"math"
	"testing"
)

func TestConfigSetTakesTheSizesOfRedisAndOfTheFlags(t *testing.T) {
	const refused = -1
	for text, want := range map[string]int64{
		"0": 0, "7b": 7, "1k": 1000, "1KB": 1024, "8mb": 8 << 20, "2g": 2e9, "9223372036854775807": math.MaxInt64,
		"1GiB": 1 << 30, "512Mi": 512 << 20, "1.5GiB": 3 << 29,
		"": refused, "kb": refused, "-1": refused, "1kk": refused, "1.024": refused, "17179869184gb": refused,
	} {
		got := int64(refused)
		if apply, bad := Bytes("size", 0, 0, math.MaxInt64, func(n int64) { got = n }).Set(text); bad == "" {
			apply()
		}
		if got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
}
