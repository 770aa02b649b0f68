package backup

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// target is the moment to restore: the entries up to an index that were made before a time.
type target struct {
	index  uint64
	millis int64
	// number is what the user wrote, if that may be a revision or a Unix time. Then index and millis
	// have both readings, and within chooses one.
	number uint64
}

// latest is the end of a backup.
var latest = target{index: math.MaxUint64, millis: math.MaxInt64}

// nearRevisions is how far from a backup's revisions a number is still taken for one. A log file
// has fewer entries.
const nearRevisions = 10_000_000

// within decides whether a number is a revision or a Unix time. The size does not tell: after a
// restore, revisions are as large as times in milliseconds. The backup must have a base.
func (t target) within(h *continuous) target {
	if t.number == 0 {
		return t
	}
	last := h.bases[len(h.bases)-1].index
	if len(h.logs) > 0 {
		last = max(last, h.logs[len(h.logs)-1].first)
	}
	if t.number+nearRevisions >= h.bases[0].index && t.number <= last+nearRevisions {
		return target{index: t.number, millis: latest.millis}
	}
	return target{latest.index, t.millis, t.number}
}

// parseTarget reads the value of --until or --since.
func parseTarget(text string, now time.Time) (target, error) {
	text = strings.Join(strings.Fields(text), " ")
	if number, err := strconv.ParseUint(text, 10, 63); err == nil {
		if at, isTime := unixTime(text, now); isTime {
			return target{number, at.UnixMilli(), number}, nil
		}
		return target{index: number, millis: latest.millis}, nil
	}
	for _, read := range []func(string, time.Time) (time.Time, bool){unixTime, timeAgo, calendarTime} {
		if at, ok := read(strings.TrimPrefix(text, "@"), now); ok {
			return target{index: latest.index, millis: at.UnixMilli()}, nil
		}
	}
	return target{}, fmt.Errorf(`%.40q is neither a revision nor a time such as 2026-03-14T09:26:00Z, "2026-03-14 10:26" or "10m ago"`, text)
}

var unixDigits = regexp.MustCompile(`^(\d{10})(?:\.(\d{1,9})|(\d{3}|\d{6}|\d{9}))?$`)

// unixTime reads seconds, milliseconds, microseconds or nanoseconds since 1970, up to tomorrow.
func unixTime(text string, now time.Time) (time.Time, bool) {
	match := unixDigits.FindStringSubmatch(text)
	if match == nil {
		return time.Time{}, false
	}
	seconds, _ := strconv.ParseInt(match[1], 10, 64) // these are digits
	nanos, _ := strconv.ParseInt((match[2] + match[3] + "000000000")[:9], 10, 64)
	at := time.Unix(seconds, nanos)
	return at, at.Before(now.Add(24 * time.Hour))
}

var longUnit = regexp.MustCompile(`(s)ec(?:ond)?s?|(m)in(?:ute)?s?|(h)(?:ou)?rs?`)

// timeAgo reads "10m", "-10m", "10m ago" and "10 minutes ago".
func timeAgo(text string, now time.Time) (time.Time, bool) {
	text = strings.TrimPrefix(strings.TrimSuffix(strings.ToLower(text), "ago"), "now")
	d, err := flagset.ParseDuration(longUnit.ReplaceAllString(strings.TrimPrefix(strings.TrimSpace(text), "-"), "$1$2$3"))
	return now.Add(-d), err == nil && d > 0
}

// calendarTime reads a date, a time of day, or both. A time of day alone is the last one that has
// passed.
func calendarTime(text string, now time.Time) (time.Time, bool) {
	if clock, ok := parseAny(text, now, "15:04", "15:04:05"); ok {
		today := now.In(clock.Location())
		at := time.Date(today.Year(), today.Month(), today.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), clock.Location())
		if at.After(now) {
			at = at.AddDate(0, 0, -1)
		}
		return at, true
	}
	return parseAny(text, now, "2006-01-02", "2006-01-02 15:04", "2006-01-02T15:04", "2006-01-02 15:04:05", "2006-01-02T15:04:05",
		"2006/01/02 15:04:05", "2 Jan 2006 15:04:05", "Mon, 2 Jan 2006 15:04:05", "Mon Jan 2 15:04:05 MST 2006")
}

// parseAny tries each layout without a zone, and with each form of one. People paste times from
// date(1), logs, databases and HTTP headers, and package time reads one spelling in a call.
func parseAny(text string, now time.Time, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		for _, zone := range []string{"", "Z07:00", " Z07:00", "Z0700", " Z0700", "Z07", " MST", " Z0700 MST"} {
			at, err := time.ParseInLocation(layout+zone, text, now.Location())
			// Package time takes the name of a zone that it does not know for UTC.
			name, offset := at.Zone()
			if err == nil && (offset != 0 || at.Location() == now.Location() || name == "" || name == "UTC" || name == "GMT") {
				return at, true
			}
		}
	}
	return time.Time{}, false
}
