package redismove

// This file copies and compares the times at which the fields of a hash expire.

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
)

// The answers of HPTTL that are no time.
const fieldLasts, fieldGone = -1, -2

// maxClockDifference is by how much a payload of DUMP may shift the times of fields.
const maxClockDifference = time.Second

// clocksAgree reports whether a payload of DUMP, which has the times of fields as Unix times, means
// the same on both sides. A file and a backup count by the cluster's own clock.
func (p *pair) clocksAgree(ctx context.Context) bool {
	if p.source == nil {
		return true
	}
	theirs, err := p.from.clockAhead(ctx)
	ours, ourErr := p.to.clockAhead(ctx)
	return err == nil && ourErr == nil && (theirs-ours).Abs() < maxClockDifference
}

// clockAhead returns how far a server's clock is ahead of this machine's.
func (s server) clockAhead(ctx context.Context) (time.Duration, error) {
	answer, err := s.one(ctx, "TIME")
	seconds := numeral(at(answer, 0))
	if seconds == 0 {
		return 0, cmp.Or(err, error(problem("the answer to TIME is no time")))
	}
	return time.Until(time.Unix(seconds, 1000*numeral(at(answer, 1)))), nil
}

func timesCommand(name string, page []member) command {
	return withNames(command{"HPTTL", name, "FIELDS", len(page)}, page)
}

// fieldTimes returns the milliseconds that the members of a page have left in the source, or nil
// if none of them can expire.
func (p *pair) fieldTimes(ctx context.Context, k *key, page []member) ([]any, error) {
	if k.kind != "hash" {
		return nil, nil
	}
	answers, err := p.from(ctx, timesCommand(k.name, page))
	if err != nil {
		return nil, err
	}
	return p.readTimes(k, page, answers[0])
}

// readTimes reads the source's answer to timesCommand. A source that does not know HPTTL has no
// fields that expire, unless INFO or DUMP shows that it has only renamed the command.
func (p *pair) readTimes(k *key, page []member, answer client.Result) ([]any, error) {
	switch {
	case answer.Err == nil && len(list(answer.Value)) != len(page):
		return nil, errChanged
	case answer.Err == nil:
		return list(answer.Value), nil
	case p.fieldsMayExpire(k) || !lacksCommand(answer.Err):
		return nil, fmt.Errorf("find out whether its fields expire: %w", answer.Err)
	}
	return nil, nil
}

// lacksCommand reports whether an error is that of a Redis which is too old for a command.
func lacksCommand(err error) bool {
	return strings.Contains(strings.ToLower(err.Error()), "unknown command")
}

// pageCommands returns what adds a page of k to a key of the target, and gives its fields their
// times. A field that has left the source meanwhile must not stay for ever.
func (p *pair) pageCommands(ctx context.Context, k *key, name string, page []member, times []any) ([]command, error) {
	commands := []command{addCommand(k.kind, name, page)}
	expiries, err := p.fieldExpiries(ctx, k, page, times)
	for i, e := range expiries {
		switch e.millis {
		case fieldLasts:
		case fieldGone:
			commands = append(commands, command{"HDEL", name, page[i][0]})
		default:
			commands = append(commands, command{e.verb, name, e.millis, "FIELDS", 1, page[i][0]})
		}
	}
	return commands, err
}

// bothTimes has the answers of the two sides to timesCommand.
type bothTimes struct {
	there, here client.Result
	took        time.Duration // to ask both
}

// askTimes asks both sides for the times of each page that has fields.
func (p *pair) askTimes(ctx context.Context, keys []*pager, pages [][]member) ([]bothTimes, error) {
	var there, here []command
	var asked []int
	for i, k := range keys {
		if k.kind == "hash" && len(pages[i]) > 0 {
			there, here, asked = append(there, timesCommand(k.name, pages[i])), append(here, timesCommand(k.stored, pages[i])), append(asked, i)
		}
	}
	times := make([]bothTimes, len(keys))
	if asked == nil {
		return times, nil
	}
	began := time.Now()
	theirs, err := p.from(ctx, there...)
	if err != nil {
		return nil, err
	}
	ours, err := p.to(ctx, here...)
	for n, answer := range ours {
		times[asked[n]] = bothTimes{theirs[n], answer, time.Since(began)}
	}
	return times, err
}

func (p *pair) compareTimes(k *key, page []member, answers bothTimes) error {
	theirs, err := p.readTimes(k, page, answers.there)
	if err != nil {
		return err
	}
	if err := answers.here.Err; err != nil && !lacksCommand(err) { // the target of an export is a Redis
		return err
	}
	for i, m := range page {
		want, got := timeAt(theirs, i), timeAt(list(answers.here.Value), i)
		if number(want) != fieldGone && !p.sameTime(want, got, answers.took) {
			return differs("the field %.100q expires %s in Redis, and %s here", m[0], when(expiry(want)), when(expiry(got)))
		}
	}
	return nil
}

// timeAt returns one answer of HPTTL, which a server may have given for no field.
func timeAt(times []any, i int) any {
	if i >= len(times) {
		return int64(fieldLasts)
	}
	return times[i]
}

// sameTime compares two answers of HPTTL, which were given within the time apart.
func (j *job) sameTime(theirs, ours any, apart time.Duration) bool {
	return j.sameExpiry(expiry(theirs), expiry(ours), apart+maxClockDifference)
}
