package bulk

// This file reads, stores and compares the expiry times of keys in files.
//
// A column called ttl or expires may be about the key, or about whatever the row describes. Obeying
// it could delete data, and ignoring it could keep a session for ever. So only two names of
// raftcask's own count, and the others are refused.

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
)

// ttlField names the seconds for which a key lives after its import.
const ttlField = "raftcask_ttl"

// expiry says when a key expires. At most one field is set; the zero value means never.
type expiry struct {
	atMillis int64 // a Unix time
	ttl      time.Duration
}

func (e expiry) expires() bool { return e != expiry{} }

func (e expiry) passed(now time.Time) bool { return e.atMillis != 0 && e.atMillis <= now.UnixMilli() }

// text is what export writes.
func (e expiry) text() string {
	if e.atMillis == 0 {
		return ""
	}
	return snapshot.FormatExpiry(e.atMillis)
}

var (
	likeExpiry = regexp.MustCompile(`expir|(^|[^a-z])(p?ttl|lease([^a-z]|id|$))|ttl$|time.?to.?live|valid.?until|max.?age|lifetime`)
	// A program that reads a column with gaps may write its numbers as 600.0. But 1.000 may be a
	// thousand.
	wholeSeconds = regexp.MustCompile(`^([1-9]\d{0,8})(\.00?)?$`)
	longYear     = regexp.MustCompile(`^\d{5,9}-`)
)

// mayMeanExpiry reports whether the name of a user's own column or field may be about expiry.
func mayMeanExpiry(name string) bool {
	return likeExpiry.MatchString(strings.ToLower(name)) && !sameName(name, snapshot.ExpiryField) && !sameName(name, ttlField)
}

// meansNever reports whether a cell in such a column says that its key does not expire.
func meansNever(cell string) bool {
	return slices.Contains([]string{"", "0", "-1", "null", `\n`, "never", "none", "false"}, strings.ToLower(strings.TrimSpace(cell)))
}

// unclearExpiry refuses a column or a field that may be about expiry.
func unclearExpiry(what, name string) error {
	return fmt.Errorf("the %s %.40q may mean that the keys expire: rename it to %s (seconds) or %s (a time) if they do, and remove it if they do not",
		what, strings.TrimSpace(name), ttlField, snapshot.ExpiryField)
}

// parseExpiry reads the two fields of a row.
func parseExpiry(at, ttl string) (expiry, error) {
	at, ttl = strings.TrimSpace(at), strings.TrimSpace(ttl)
	hasTTL := ttl == "0" || !meansNever(ttl) // 0 is never in some programs, and at once in others
	switch {
	case meansNever(at) && !hasTTL:
		return expiry{}, nil
	case !hasTTL:
		return parseExpiresAt(at)
	case !meansNever(at):
		return expiry{}, fmt.Errorf("both %s and %s are given: empty one of them", snapshot.ExpiryField, ttlField)
	}
	number := wholeSeconds.FindStringSubmatch(ttl)
	if number == nil {
		return expiry{}, fmt.Errorf("%s must be a whole number of seconds from 1 to 999999999, or empty for a key that stays, not %.40q", ttlField, ttl)
	}
	seconds, _ := strconv.Atoi(number[1]) // the pattern has only digits
	return expiry{ttl: time.Duration(seconds) * time.Second}, nil
}

// zonedLayouts are RFC 3339, and what databases make of it. Each accepts fractions of a second.
var zonedLayouts = []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07"}

func parseExpiresAt(text string) (expiry, error) {
	plain, laterYears := strings.Replace(strings.ToUpper(text), " ", "T", 1), 0
	if digits := len(longYear.FindString(plain)) - 1; digits > 0 { // the calendar repeats after 400 years
		year, _ := strconv.Atoi(plain[:digits])
		plain, laterYears = strconv.Itoa(2000+year%400)+plain[digits:], year-2000-year%400
	}
	for _, layout := range zonedLayouts {
		at, err := time.Parse(layout, plain)
		if err != nil {
			continue
		}
		// Some programs write the zero time, or the Unix epoch, for never.
		at = at.AddDate(laterYears, 0, 0)
		if millis := at.UnixMilli(); millis > 0 && millis/1000 == at.Unix() {
			return expiry{atMillis: millis}, nil
		}
	}
	return expiry{}, fmt.Errorf("%s must be a time after 1970 with its zone, such as 2027-01-31T12:00:00Z, or empty for a key that stays, not %.40q", snapshot.ExpiryField, text)
}

// noteExpired tells the user of the keys that are left out.
func (d *dump) noteExpired() {
	if d.expired > 0 {
		d.warnings = append(d.warnings, fmt.Sprintf("left out %s whose %s has passed", cli.Counted(d.expired, "key"), snapshot.ExpiryField))
	}
}

// arguments returns the option of SET, the command that does the same, and the number for both.
func (e expiry) arguments() (option, command string, millis int64) {
	if e.ttl != 0 {
		return "PX", "PEXPIRE", e.ttl.Milliseconds()
	}
	return "PXAT", "PEXPIREAT", e.atMillis
}

// putExpiring writes a key and its expiry time in one step, so that no failure leaves the key for
// ever. Unless replace is set, it stores nothing if the key exists.
func (j *job) putExpiring(ctx context.Context, p pair, withFlags, leased, replace bool) (stored bool, _ error) {
	option, command, millis := p.arguments()
	if !withFlags {
		args := []any{"SET", p.key, p.value, option, millis}
		if !replace {
			args = append(args, "NX")
		}
		answer, err := j.write(ctx, args...)
		return answer != nil, err
	}
	results, err := j.sdk.Transact(ctx, func(s *client.Snapshot, b *client.Batch) error {
		if !replace {
			_, err := s.Get(p.key)
			if refusal, ok := errors.AsType[*client.ServerError](err); ok && refusal.Code() == "WRONGTYPE" {
				return nil // a collection has the name
			}
			if !errors.Is(err, client.ErrNotFound) {
				return err
			}
		}
		b.Do(redismove.WriteWithFlags("set", p.key, p.value, p.flags, leased)...)
		b.Do(command, p.key, millis)
		return nil
	})
	return len(results) > 0, err
}

// setExpiry gives a key that took several commands to write its expiry time, if it has one.
func (j *job) setExpiry(ctx context.Context, p pair) error {
	if !p.expires() {
		return nil
	}
	_, command, millis := p.arguments()
	if _, err := j.write(ctx, command, p.key, millis); err != nil {
		return fmt.Errorf("the value was stored, but setting its expiry time failed: %w", err)
	}
	return nil
}

// leastLife is how much of its ttl a key must have left to be equal. The rest is the time for
// verify, or for an import that is repeated.
func (e expiry) leastLife() time.Duration { return e.ttl - max(e.ttl/10, 10*time.Second) }

// compareExpiry returns a problem unless a key expires in the cluster as the file says.
func (j *job) compareExpiry(ctx context.Context, p pair) error {
	const toleranceMillis = 2000 // the cluster corrects its clock now and then
	ask := "PTTL"
	if p.atMillis != 0 {
		ask = "PEXPIRETIME"
	}
	answer, err := j.sdk.Do(ctx, ask, p.key)
	if err != nil {
		return fmt.Errorf("not compared: the expiry time of %s: %w", printable(p.key), err)
	}
	var difference string
	switch found, _ := answer.(int64); {
	case found == -1 && p.expires():
		difference = "it expires in the file, and not here"
	case p.ttl != 0 && max(found, 0) < p.leastLife().Milliseconds():
		difference = fmt.Sprintf("it has %d of its %d seconds left here", max(found, 0)/1000, p.ttl/time.Second)
	case found == -2 && p.expires(): // it has just expired
	case found != -1 && !p.expires():
		difference = "it expires here, and not in the file"
	case p.ttl != 0 && found > p.ttl.Milliseconds()+toleranceMillis:
		difference = "it lives longer here than the file allows"
	case p.atMillis != 0 && max(found-p.atMillis, p.atMillis-found) > toleranceMillis:
		difference = fmt.Sprintf("it expires at %s here, and at %s in the file", snapshot.FormatExpiry(found), p.text())
	}
	if difference == "" {
		return nil
	}
	j.different.Add(1)
	return problem(fmt.Sprintf("different: %s: %s", printable(p.key), difference))
}
