package setting

import (
	"math"
	"math/big"
	"regexp"
	"strings"
	"testing"
)

// FuzzBytes compares with exact arithmetic: a size that overflows must be refused, not wrapped.
func FuzzBytes(f *testing.F) {
	for _, seed := range []string{"0", "1k", "1KB", "8mb", "2g", "7b", "", "kb", "-1", "1.5m", "1 k", "1kk", "9223372036854775807", "17179869184gb"} {
		f.Add(seed)
	}
	size := regexp.MustCompile(`^([0-9]+)([kmg]?)(b?)$`)
	f.Fuzz(func(t *testing.T, text string) {
		want := big.NewInt(-1)
		if parts := size.FindStringSubmatch(strings.ToLower(text)); parts != nil {
			want.SetString(parts[1], 10)
			for range strings.Index(" kmg", parts[2]) {
				want.Mul(want, big.NewInt(int64(1000+24*len(parts[3]))))
			}
		}
		if !want.IsInt64() {
			want.SetInt64(-1)
		}
		got := int64(-1)
		if apply, bad := Bytes("size", 0, 0, math.MaxInt64, func(n int64) { got = n }).Set(text); bad == "" {
			apply()
		}
		if got != want.Int64() {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	})
}
