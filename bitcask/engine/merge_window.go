package engine

import (
	"fmt"
	"time"
)

// MergeWindow is a part of the day in local time. It begins at From and ends before To, both
// counted from midnight. If To is less than From, it ends on the next day. The zero value is the
// whole day.
type MergeWindow struct {
	From, To time.Duration
}

func (w MergeWindow) contains(now time.Time) bool {
	hour, minute, second := now.Local().Clock()
	t := time.Duration((hour*60+minute)*60+second) * time.Second
	if w.From < w.To {
		return w.From <= t && t < w.To
	}
	return w.From <= t || t < w.To
}

func (w MergeWindow) validate() error {
	const day = 24 * time.Hour
	empty := w.From == w.To && w.From != 0
	if empty || w.From < 0 || w.From >= day || w.To < 0 || w.To > day {
		return fmt.Errorf("bitcask: option Merge.Window: from %s to %s is no part of a day", w.From, w.To)
	}
	return nil
}
