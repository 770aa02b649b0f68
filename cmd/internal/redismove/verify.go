package redismove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// Verified is the result of verify through one node.
type Verified struct {
	Summary
	Missing   int64 `json:"missing"`
	Different int64 `json:"different"`
	Failed    int64 `json:"failed"` // could not be compared
	Extra     int64 `json:"extra"`  // counted only if exact
}

// verifier counts the problems by their kind.
type verifier struct {
	missing, different, extra atomic.Int64
	strict                    bool // what is about to expire counts as a difference too
}

// Verify compares the keys of a source with those of the cluster. If exact is set, it also reports
// the keys that only the cluster has.
func Verify(cmd *cobra.Command, from Source, target Target, exact bool) error {
	j, err := from.begin(cmd, target, Summary{did: "identical through " + target.Only + ":", Addr: target.Only})
	if err != nil {
		return err
	}
	var v verifier
	err = j.eachLibrary(cmd.Context(), v.compareLibrary)
	if err == nil {
		err = j.reader.eachBatch(v.compareBatch)
	}
	if err == nil && exact {
		err = j.reader.eachDatabase(cmd.Context(), func(number int, has finder) error {
			return j.inTarget(number, func(p *pair) error { return v.findExtra(cmd.Context(), p, has) })
		})
	}
	return j.end(err, func() cli.Result {
		result := Verified{Summary: j.sum, Missing: v.missing.Load(), Different: v.different.Load(), Extra: v.extra.Load()}
		result.Failed = result.Problems - result.Missing - result.Different - result.Extra
		return result
	})
}

// difference says how a key differs. The empty one means that the cluster lacks the key.
type difference string

func (d difference) Error() string { return string(d) }

func differs(format string, args ...any) error { return difference(fmt.Sprintf(format, args...)) }

// conclude is pair.conclude for a comparison. What has left the source, or leaves it within
// expiryGrace, is no difference.
func (v *verifier) conclude(ctx context.Context, p *pair, k *key, found error) error {
	d, isDifference := errors.AsType[difference](found)
	if !isDifference && !isProblem(found) {
		return p.conclude(k, found)
	}
	if v.strict {
		return p.conclude(k, problem(found.Error()))
	}
	if isDifference && k.kind == "hash" {
		if same, err := p.sameButForFields(ctx, k); same || err != nil {
			return p.conclude(k, err)
		}
	}
	switch err := p.checkStays(ctx, k); {
	case err != nil:
		return p.conclude(k, err)
	case !isDifference:
		return p.conclude(k, found)
	case d == "":
		v.missing.Add(1)
		return p.conclude(k, mismatch{"missing"})
	}
	v.different.Add(1)
	return p.conclude(k, mismatch{problem("different: " + d)})
}

// compareBatch compares keys in rounds. Each round takes one pipeline on each side.
func (v *verifier) compareBatch(ctx context.Context, p *pair, keys []*key) error {
	open, err := v.compareHeads(ctx, p, keys)
	if err == nil && p.targetHasAttributes() {
		open, err = v.compareAttributes(ctx, p, open)
	}
	for len(open) > 0 && err == nil {
		open, err = v.comparePages(ctx, p, open)
	}
	return err
}

// compareHeads compares type, length and expiry, and returns the keys that are equal so far.
func (v *verifier) compareHeads(ctx context.Context, p *pair, keys []*key) (open []*pager, err error) {
	var there, here []command
	for _, k := range keys {
		there = append(there, command{types[k.kind].length, k.name})
		here = append(here, command{"TYPE", k.stored}, command{"PTTL", k.stored}, command{types[k.kind].length, k.stored})
	}
	lengths, err := p.from(ctx, there...)
	if err != nil {
		return nil, err
	}
	ours, err := p.to(ctx, here...)
	if err != nil {
		return nil, err
	}
	for i, k := range keys {
		if err := p.compareHead(k, lengths[i], ours[3*i], ours[3*i+1], ours[3*i+2]); err == nil {
			open = append(open, newPager(k))
		} else if err := v.conclude(ctx, p, k, err); err != nil {
			return nil, err
		}
	}
	return open, nil
}

func (p *pair) compareHead(k *key, want, kind, ttl, length client.Result) error {
	switch {
	case kind.Err != nil:
		return kind.Err
	case kind.Value == "none":
		return difference("")
	case kind.Value != k.kind:
		return differs("the type is %s in Redis, and %s here", k.kind, kind.Value)
	case want.Err != nil || ttl.Err != nil || length.Err != nil:
		return errors.Join(want.Err, ttl.Err, length.Err)
	case number(want.Value) != number(length.Value):
		return differs("the length is %d in Redis, and %d here", want.Value, length.Value)
	}
	return p.compareExpiry(k, ttl.Value)
}

func (p *pair) compareExpiry(k *key, ttl any) error {
	if expires := expiry(ttl); !p.sameExpiry(k.expires, expires, k.doubt) {
		return differs("it expires %s in Redis, and %s here", when(k.expires), when(expires))
	}
	return nil
}

func when(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return "at " + t.UTC().Format(time.RFC3339)
}

// comparePages compares one page of each key, and returns the keys that have more.
func (v *verifier) comparePages(ctx context.Context, p *pair, keys []*pager) (open []*pager, err error) {
	there, here := make([]command, len(keys)), make([]command, len(keys))
	for i, k := range keys {
		there[i] = k.next(k.name)
	}
	answers, err := p.from(ctx, there...)
	if err != nil {
		return nil, err
	}
	pages := make([][]member, len(keys))
	for i, k := range keys {
		same := *k
		pages[i] = k.take(answers[i].Value)
		if !k.done {
			same.count = len(pages[i])
		}
		here[i] = same.next(k.stored)
		if types[k.kind].lookUp != "" { // the page may be empty, but not the command
			here[i] = append(withNames(command{types[k.kind].lookUp, k.stored}, pages[i]), "")
		}
		p.members.Add(int64(len(pages[i])))
	}
	ours, err := p.to(ctx, here...)
	if err != nil {
		return nil, err
	}
	times, err := p.askTimes(ctx, keys, pages)
	if err != nil {
		return nil, err
	}
	for i, k := range keys {
		err := errors.Join(answers[i].Err, ours[i].Err)
		if err == nil {
			err = comparePage(k, pages[i], ours[i].Value)
		}
		if err == nil && k.kind == "hash" {
			err = p.compareTimes(k.key, pages[i], times[i])
		}
		if err == nil && !k.done {
			open = append(open, k)
			continue
		}
		if err == nil && k.kind == "stream" {
			err = compareGroups(ctx, p, k.key)
		}
		if err := v.conclude(ctx, p, k.key, err); err != nil {
			return nil, err
		}
	}
	return open, nil
}

// comparePage compares a page of the source with the cluster's answer: the same page, or what it
// has for each of the members.
func comparePage(k *pager, page []member, answer any) error {
	var ours []member
	if types[k.kind].lookUp == "" {
		ours = members(k.kind, answer)
	}
	for i, m := range page {
		switch got, same := at(answer, i), i < len(ours) && slices.Equal(m, ours[i]); {
		case k.kind == "string" && !same:
			return differs("the value")
		case k.kind == "list" && !same:
			return differs("the element at index %d", k.offset-len(page)+i)
		case k.kind == "stream" && !same:
			return differs("the entry %s", m[0])
		case types[k.kind].lookUp == "" || sameMember(k.kind, m, got):
		case k.kind == "hash":
			return differs("the field %.100q", m[0])
		default:
			return differs("the member %.100q", m[0])
		}
	}
	if len(ours) > len(page) {
		return differs("it has changed during the comparison")
	}
	return nil
}

// sameMember compares a member of a hash, a set or a sorted set with the answer to its look-up.
func sameMember(kind string, m member, got any) bool {
	switch kind {
	case "hash":
		return got == m[1]
	case "set":
		return number(got) == 1
	}
	return sameScore(got, m[1])
}

func sameScore(a, b any) bool {
	x, okX := score(a)
	y, okY := score(b)
	return okX && okY && x == y
}

// compareGroups holds one page of each side's pending entries, and keeps the first that differs.
func compareGroups(ctx context.Context, p *pair, k *key) error {
	want, err := readGroups(ctx, p.from, k.name)
	got, ourErr := readGroups(ctx, p.to, k.stored)
	err = cmp.Or(err, ourErr)
	for i := range min(len(want.groups), len(got.groups)) {
		theirs, ours := &want.groups[i], &got.groups[i]
		for err == nil && theirs.unread+ours.unread != "" && slices.EqualFunc(theirs.pending, ours.pending, samePending) {
			theirs.pending, ours.pending = nil, nil
			err = cmp.Or(theirs.readPending(ctx, p.from, k.name), ours.readPending(ctx, p.to, k.stored))
		}
	}
	if err != nil {
		return err
	}
	if text := want.differences(&got); text != "" {
		return difference(text)
	}
	return nil
}

// literal makes a pattern of SCAN that matches only the text itself.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`)

// findExtra reports the keys that begin with the prefix, and that the source lacks.
func (v *verifier) findExtra(ctx context.Context, p *pair, has finder) error {
	return p.to.scan(ctx, literal.Replace(p.target.Prefix)+"*", func(stored []string) error {
		names, found := make([]string, len(stored)), make([]bool, len(stored))
		for i, name := range stored {
			names[i] = strings.TrimPrefix(name, p.target.Prefix)
		}
		if err := has(names, found); err != nil {
			return err
		}
		var extra []string
		for i, name := range stored {
			if !found[i] && !p.target.Exclude.Match(names[i]) {
				extra = append(extra, name)
			}
		}
		extra, err := p.lingering(ctx, extra)
		for _, name := range extra {
			v.extra.Add(1)
			_ = p.conclude(&key{name: name}, problem("extra")) // a problem ends nothing
		}
		return err
	})
}

func (j serverReader) eachDatabase(ctx context.Context, visit func(int, finder) error) (err error) {
	first, last := 0, input.Databases-1
	if j.source.named {
		first, last = j.source.options.DB, j.source.options.DB
	}
	for number := first; number <= last && err == nil; number++ {
		sources := map[*node]*redis.Client{}
		for _, n := range j.source.nodes {
			if n.database(number) != nil { // otherwise the server may not even have the database
				sources[n] = n.open(number)
			}
		}
		err = visit(number, func(names []string, found []bool) error {
			for n, c := range sources {
				if err := n.has(ctx, c, names, found); err != nil {
					return err
				}
			}
			return nil
		})
		for _, c := range sources {
			_ = c.Close() // everything was answered
		}
	}
	return err
}
