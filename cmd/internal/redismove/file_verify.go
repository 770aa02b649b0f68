package redismove

// This file compares the keys of an RDB file with those of the cluster.

import (
	"context"
	"errors"
	"hash/maphash"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/rdb"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// VerifyFile is Verify for a file.
func VerifyFile(cmd *cobra.Command, file *File, target Target, exact bool) error {
	j, err := beginFile(cmd, file, target, Summary{did: "identical through " + target.Only + ":", Addr: target.Only})
	if err != nil {
		return err
	}
	v := &fileVerifier{fileJob: j}
	err = j.eachLibrary(v.counts.compareLibrary)
	if err == nil {
		err = j.eachBatch(v.compareBatch)
	}
	if err == nil && exact {
		err = v.findExtra(cmd.Context())
	}
	return j.end(err, func() cli.Result {
		result := Verified{Summary: j.sum, Missing: v.counts.missing.Load(), Different: v.counts.different.Load(), Extra: v.counts.extra.Load()}
		result.Failed = result.Problems - result.Missing - result.Different - result.Extra
		return verifiedFile{result}
	})
}

type verifiedFile struct{ Verified }

// WriteText is part of cli.Result.
func (v verifiedFile) WriteText(w io.Writer) error { return fileSummary(v.Summary).WriteText(w) }

type fileVerifier struct {
	*fileJob
	counts verifier
}

func (v *fileVerifier) compareBatch(ctx context.Context, p *pair, keys []fileKey) error {
	c := &comparison{fileJob: v.fileJob, pair: p, found: map[*key]error{}}
	for _, k := range keys {
		if err := c.compare(ctx, k); err != nil && !errors.Is(err, errDecided) {
			return err
		}
	}
	if err := c.flush(ctx); err != nil {
		return err
	}
	for _, k := range keys {
		if err := p.conclude(k.key, v.classify(k, c.found[k.key])); err != nil {
			return err
		}
	}
	return nil
}

// classify counts a difference, and turns it into a problem. A key that is expiring has none.
func (v *fileVerifier) classify(k fileKey, found error) error {
	d, isDifference := errors.AsType[difference](found)
	switch {
	case found != nil && v.goneWithin(k.value, expiryGrace):
		return errGone
	case !isDifference:
		return found
	case d == "":
		v.counts.missing.Add(1)
		return problem("missing")
	}
	v.counts.different.Add(1)
	return problem("different: " + d)
}

// comparison collects the reads for a batch of keys, so that small keys share a pipeline.
type comparison struct {
	*fileJob
	pair  *pair
	found map[*key]error // the first thing that is wrong with each key

	commands []command
	checks   []check
	bytes    int // about what the answers to the commands will have
}

// check judges the answers to some commands.
type check struct {
	key      *key
	commands int
	judge    func([]client.Result) error
}

// errDecided ends the comparison of a key that is known to differ.
var errDecided = errors.New("the key differs")

// ask queues commands whose answers have about so many bytes.
func (c *comparison) ask(ctx context.Context, k fileKey, bytes int, judge func([]client.Result) error, commands ...command) error {
	c.commands, c.checks = append(c.commands, commands...), append(c.checks, check{k.key, len(commands), judge})
	c.bytes += bytes
	if len(c.commands) < maxPageMembers && c.bytes < pageBytes {
		return nil
	}
	err := c.flush(ctx)
	if err == nil && c.found[k.key] != nil {
		return errDecided
	}
	return err
}

// askOne is ask for one command, which must not fail.
func (c *comparison) askOne(ctx context.Context, k fileKey, bytes int, read command, judge func(answer any) error) error {
	return c.ask(ctx, k, bytes, func(answers []client.Result) error {
		if answers[0].Err != nil {
			return answers[0].Err
		}
		return judge(answers[0].Value)
	}, read)
}

func (c *comparison) flush(ctx context.Context) error {
	answers, err := c.pair.to(ctx, c.commands...)
	if err != nil {
		return err
	}
	for _, one := range c.checks {
		if c.found[one.key] == nil {
			c.found[one.key] = one.judge(answers[:one.commands])
		}
		answers = answers[one.commands:]
	}
	c.commands, c.checks, c.bytes = nil, nil, 0
	return nil
}

func (c *comparison) compare(ctx context.Context, k fileKey) error {
	err := c.ask(ctx, k, 0, func(answers []client.Result) error {
		want := client.Result{Value: k.value.Len}
		if k.kind == "hash" { // its length changes while fields expire
			want = answers[2]
		}
		return c.pair.compareHead(k.key, want, answers[0], answers[1], answers[2])
	}, command{"TYPE", k.stored}, command{"PTTL", k.stored}, command{types[k.kind].length, k.stored})
	switch {
	case err != nil:
		return err
	case k.kind == "stream":
		return c.compareStream(ctx, k)
	case k.kind == "hash":
		return c.compareHash(ctx, k)
	}
	offset := 0
	return c.eachPage(k, func(page filePage) error {
		position := &pager{key: k.key, offset: offset, count: len(page.members)}
		read := position.next(k.stored)
		if lookUp := types[k.kind].lookUp; lookUp != "" {
			read = withNames(command{lookUp, k.stored}, page.members)
		}
		offset += len(page.members)
		position.offset = offset
		return c.askOne(ctx, k, page.weight(), read, func(answer any) error { return comparePage(position, page.members, answer) })
	})
}

// weight is about the memory that a page takes until it is compared.
func (p *filePage) weight() int {
	const perMember = 128
	return p.bytes + perMember*len(p.members)
}

// compareHash looks each field up, and then makes sure that the cluster has no others.
func (c *comparison) compareHash(ctx context.Context, k fileKey) error {
	var fields int64
	err := c.eachPage(k, func(page filePage) error {
		fields += int64(len(page.members))
		judge := func(answers []client.Result) error { return c.compareFields(page, answers[0], answers[1]) }
		return c.ask(ctx, k, page.weight(), judge, withNames(command{"HMGET", k.stored}, page.members), timesCommand(k.stored, page.members))
	})
	if err == nil && fields < k.value.Len { // the cluster may still have those that have just expired
		fields = 0
		since := time.Now().Add(-expiryGrace)
		err = k.value.Each(func(m rdb.Member) error {
			if m.ExpireAt == 0 || c.local(m.ExpireAt).After(since) {
				fields++
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return c.askOne(ctx, k, 0, command{"HLEN", k.stored}, func(answer any) error {
		if number(answer) > fields {
			return differs("the length is %d in Redis, and %d here", fields, answer)
		}
		return nil
	})
}

func (c *comparison) compareFields(page filePage, values, times client.Result) error {
	if values.Err != nil {
		return values.Err
	}
	if times.Err != nil && !lacksCommand(times.Err) {
		return times.Err
	}
	for i, m := range page.members {
		value, left := at(values.Value, i), timeAt(list(times.Value), i)
		lacks := value == nil || number(left) == fieldGone
		switch want := c.local(page.times[i]); {
		case lacks && c.passesWithin(page.times[i], expiryGrace):
		case lacks || value != m[1]:
			return differs("the field %.100q", m[0])
		case !c.sameExpiry(want, expiry(left), 0):
			return differs("the field %.100q expires %s in Redis, and %s here", m[0], when(want), when(expiry(left)))
		}
	}
	return nil
}

// compareStream compares what streamState.differences does, and the entries.
func (c *comparison) compareStream(ctx context.Context, k fileKey) error {
	groups := k.value.Stream.Groups
	pendingCounts, released := make([]int64, len(groups)), make([]bool, len(groups))
	err := c.eachStreamPage(k, func(page []fileEntry) error {
		var entries filePage
		wanted := map[int][]pending{}
		for _, e := range page {
			if !e.removed() {
				entries.members, entries.bytes = append(entries.members, e.member), entries.bytes+e.bytes()
			}
			for _, d := range e.deliveries {
				wanted[d.Group] = append(wanted[d.Group], pending{id: e.member[0], owner: ownerOf(&groups[d.Group], d), deliveries: d.Count})
				pendingCounts[d.Group]++
				released[d.Group] = released[d.Group] || d.Consumer == rdb.Released
			}
		}
		for i, want := range wanted {
			if err := c.comparePending(ctx, k, groups[i].Name, want); err != nil {
				return err
			}
		}
		if len(entries.members) == 0 {
			return nil
		}
		read := command{"XRANGE", k.stored, entries.members[0][0], "+", "COUNT", len(entries.members)}
		return c.askOne(ctx, k, entries.weight(), read, func(answer any) error { return comparePage(&pager{key: k.key}, entries.members, answer) })
	})
	if err != nil {
		return err
	}
	return c.compareGroups(ctx, k, pendingCounts, released)
}

func (c *comparison) comparePending(ctx context.Context, k fileKey, group []byte, want []pending) error {
	const perEntry = 256
	read := command{"XPENDING", k.stored, group, want[0].id, "+", len(want)}
	return c.ask(ctx, k, perEntry*len(want), func(answers []client.Result) error {
		if err := answers[0].Err; err != nil && !refusedWith(err, "NOGROUP") {
			return err
		}
		same := slices.EqualFunc(want, list(answers[0].Value), func(p pending, got any) bool {
			return at(got, 0) == p.id && at(got, 1) == p.owner && at(got, 3) == p.deliveries
		})
		if !same {
			return differs("group %q has other pending entries", group)
		}
		return nil
	}, read)
}

// compareGroups gets, for each group, how many entries are pending, and whether any is released.
func (c *comparison) compareGroups(ctx context.Context, k fileKey, pendingCounts []int64, released []bool) error {
	want := streamState{last: idText(k.value.Stream.Last)}
	reads := []command{{"XINFO", "STREAM", k.stored}, {"XINFO", "GROUPS", k.stored}}
	for i, g := range k.value.Stream.Groups {
		converted := groupOf(g)
		if released[i] {
			converted.consumers = append(converted.consumers, ownerOfReleased)
			slices.Sort(converted.consumers)
			converted.consumers = slices.Compact(converted.consumers)
		}
		want.groups, reads = append(want.groups, *converted), append(reads, command{"XINFO", "CONSUMERS", k.stored, g.Name})
	}
	return c.ask(ctx, k, 0, func(answers []client.Result) error {
		if err := errors.Join(answers[0].Err, answers[1].Err); err != nil {
			return err
		}
		got, groups := streamState{last: text(fields(answers[0].Value)["last-generated-id"])}, list(answers[1].Value)
		for i, item := range groups {
			g := group{name: text(fields(item)["name"]), last: text(fields(item)["last-delivered-id"])}
			if i < len(want.groups) {
				for _, consumer := range list(answers[2+i].Value) {
					g.consumers = append(g.consumers, text(fields(consumer)["name"]))
				}
			}
			got.groups = append(got.groups, g)
		}
		if text := want.differences(&got); text != "" {
			return difference(text)
		}
		for i, item := range groups {
			if number(fields(item)["pending"]) != pendingCounts[i] {
				return differs("group %q has other pending entries", want.groups[i].name)
			}
		}
		return nil
	}, reads...)
}

// maxKnownNames bounds the memory of findExtra, which takes 8 bytes for each name.
const maxKnownNames = 4 << 20

// findExtra reports the keys that begin with the prefix, and that the file lacks. It knows the
// file's keys by their hashes. If there are too many, it takes one share of them at a time.
func (v *fileVerifier) findExtra(ctx context.Context) error {
	first, last := 0, input.Databases-1
	if v.intoOneDatabase() {
		first, last = v.target.Database, v.target.Database
	}
	total := v.file.total()
	shares := uint64(total/maxKnownNames + 1)
	for share, seed := uint64(0), maphash.MakeSeed(); share < shares; share++ {
		known := &nameShare{seed: seed, share: share, shares: shares, hashes: make([]uint64, 0, min(total, maxKnownNames))}
		_, err := v.file.Scan(func(k *rdb.Key) error {
			if !v.goneWithin(k, 0) {
				known.add(place{v.target.databaseFor(k.Database), v.target.Prefix + k.Name})
			}
			return ctx.Err()
		})
		slices.Sort(known.hashes)
		for number := first; number <= last && err == nil; number++ {
			err = v.findExtraIn(ctx, number, known)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *fileVerifier) findExtraIn(ctx context.Context, number int, known *nameShare) error {
	p := &pair{job: v.job, database: database{number: number}}
	closeTarget, err := p.openTarget(number)
	if err != nil {
		return err
	}
	defer func() { _ = closeTarget() }() // everything was answered
	return p.to.scan(ctx, literal.Replace(v.target.Prefix)+"*", func(stored []string) error {
		unknown := slices.DeleteFunc(stored, func(name string) bool {
			return !known.lacks(place{number, name}) || v.target.Exclude.Match(strings.TrimPrefix(name, v.target.Prefix))
		})
		extra, err := p.lingering(ctx, unknown)
		for _, name := range extra {
			v.counts.extra.Add(1)
			_ = p.conclude(&key{name: name}, problem("extra")) // a problem ends nothing
		}
		return err
	})
}

// nameShare has the keys whose hashes leave one remainder.
type nameShare struct {
	seed          maphash.Seed
	share, shares uint64
	hashes        []uint64
}

func (s *nameShare) add(at place) {
	if hash := maphash.Comparable(s.seed, at); hash%s.shares == s.share {
		s.hashes = append(s.hashes, hash)
	}
}

// lacks reports whether a key belongs to the share, and was not added. The hashes must be sorted.
func (s *nameShare) lacks(at place) bool {
	hash := maphash.Comparable(s.seed, at)
	_, found := slices.BinarySearch(s.hashes, hash)
	return hash%s.shares == s.share && !found
}
