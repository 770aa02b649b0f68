package flagset

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// WaitTime is a duration, 0 for no wait, or the word "forever", which is the longest duration.
func WaitTime(d *time.Duration) pflag.Value {
	return value[time.Duration]{d, "duration", func(text string) (time.Duration, error) {
		text = strings.ToLower(strings.ReplaceAll(input.Trim(text), " ", ""))
		if text == "forever" {
			return math.MaxInt64, nil
		}
		d, err := ParseDuration(text)
		if err != nil || d < 0 {
			return 0, errors.New("must be a duration, such as 15s or 5m, or 0, or forever")
		}
		return d, nil
	}, func(d time.Duration) string {
		if d == math.MaxInt64 {
			return "forever"
		}
		return d.String()
	}}
}
