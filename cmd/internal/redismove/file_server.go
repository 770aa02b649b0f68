package redismove

// This file answers Redis's commands from some keys of an RDB file, so that the code which copies
// and compares the keys of a server serves for a file too. It knows only the commands that this
// code sends, and reads the pages of a key only in order.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

// fileServer has the keys of one batch, by name. It belongs to one worker, which must close it.
type fileServer map[string]*fileKey

func (s fileServer) serve(_ context.Context, commands ...command) ([]client.Result, error) {
	answers := make([]client.Result, len(commands))
	for i, c := range commands {
		name := c[1]
		if c[0] == "XINFO" {
			name = c[2]
		}
		value, err := s[text(name)].answer(c)
		if unlessProblem(err) != nil {
			return nil, err
		}
		answers[i] = client.Result{Value: value, Err: err}
	}
	return answers, nil
}

func (s fileServer) close() {
	for _, k := range s {
		k.stop()
	}
}

// fileKey is a key of the file, and how far it has been read.
type fileKey struct {
	*rdb.Key
	clock fileClock

	next    func() (rdb.Member, error, bool) // nil after the last member
	stop    func()
	fields  map[string]rdb.Member // of a hash: those of the last page, or all
	whole   bool                  // fields has all
	pending []*rdb.PendingReader  // of a stream, by group
}

var kindOfType = map[rdb.Type]string{
	rdb.TypeString: "string", rdb.TypeList: "list", rdb.TypeSet: "set",
	rdb.TypeHash: "hash", rdb.TypeSortedSet: "zset", rdb.TypeStream: "stream",
}

func (k *fileKey) answer(c command) (answer any, err error) {
	numberAt := func(i int) int { n, _ := c[i].(int); return n }
	switch kind := kindOfType[k.Type]; c[0] {
	case "TYPE":
		if k.clock.hasEnded(k.Key) {
			return "none", nil
		}
		return kind, nil
	case "PTTL":
		return k.ttl(), nil
	case "DUMP":
		payload, err := k.Payload()
		return string(payload), err
	case "GET":
		err = k.Each(func(m rdb.Member) error { answer = string(m.Name); return nil })
		return answer, err
	case types[kind].length:
		return k.length()
	case "LRANGE":
		return k.page(c[2] == 0, numberAt(3)-numberAt(2)+1)
	case "XRANGE":
		return k.page(c[2] == "0", numberAt(5))
	case "HSCAN", "SSCAN", "ZSCAN":
		page, err := k.page(c[2] == "0", numberAt(4))
		if k.next == nil {
			return []any{"0", page}, err
		}
		return []any{"more", page}, err
	case "HMGET":
		values, _, err := k.lookUp(c[2:])
		return values, err
	case "HPTTL":
		_, times, err := k.lookUp(c[4:])
		return times, err
	case "HPEXPIRETIME":
		_, times, err := k.lookUp(c[4:])
		for i, left := range times {
			if number(left) >= 0 {
				times[i] = k.fields[text(c[4+i])].ExpireAt
			}
		}
		return times, err
	case "XINFO":
		return k.describeStream(c), nil
	case "XPENDING":
		return k.pendingPage(k.groupAt(c[2]), c[3] == "-", numberAt(5))
	}
	return nil, fmt.Errorf("BUG: a file does not answer %v", c[0])
}

// ttl answers PTTL.
func (k *fileKey) ttl() int64 {
	switch {
	case k.clock.hasEnded(k.Key):
		return keyGone
	case k.ExpireAt == 0:
		return -1
	}
	return max(k.ExpireAt-k.clock.nowMillis(), 0)
}

// members yields all but the fields that have expired.
func (k *fileKey) members(yield func(rdb.Member, error) bool) {
	err := k.Each(func(m rdb.Member) error {
		if k.clock.hasPassed(m.ExpireAt) {
			return nil
		}
		if !yield(m, nil) {
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		yield(rdb.Member{}, err)
	}
}

func (k *fileKey) length() (n int64, err error) {
	if !k.clock.hasPassed(k.FieldsBeginAt) {
		return k.Len, nil
	}
	for _, err = range k.members {
		n++
	}
	return n, err
}

// page returns the next count members, or fewer if they have pageBytes.
func (k *fileKey) page(first bool, count int) (words []any, _ error) {
	if first {
		k.stop()
		k.next, k.stop = iter.Pull2(k.members)
	}
	k.fields, k.whole = map[string]rdb.Member{}, false
	for n, bytes := 0, 0; n < count && bytes < pageBytes && k.next != nil; n++ {
		m, err, found := k.next()
		if !found || err != nil {
			k.next = nil
			return words, err
		}
		bytes += len(m.Name) + len(m.Value)
		switch k.Type {
		case rdb.TypeHash:
			k.fields[string(m.Name)] = m
			words = append(words, string(m.Name), string(m.Value))
		case rdb.TypeSortedSet:
			words = append(words, string(m.Name), strconv.FormatFloat(m.Score, 'g', -1, 64))
		case rdb.TypeStream:
			var fields []any
			for _, word := range m.Fields {
				fields = append(fields, string(word))
				bytes += len(word)
			}
			words = append(words, []any{idText(m.ID), fields})
		default:
			words = append(words, string(m.Name))
		}
	}
	return words, nil
}

// lookUp answers HMGET and HPTTL. Only a comparison that has found a difference asks for a field
// beyond the last page. If expiry could explain that difference, lookUp reads the whole hash.
func (k *fileKey) lookUp(names []any) (values, times []any, _ error) {
	lacks := func(name any) bool { _, found := k.fields[text(name)]; return !found }
	if !k.whole && slices.ContainsFunc(names, lacks) {
		if k.FieldsBeginAt == 0 {
			return nil, nil, problem("the file has other fields")
		}
		k.fields, k.whole = map[string]rdb.Member{}, true
		for m, err := range k.members {
			if err != nil {
				return nil, nil, err
			}
			k.fields[string(m.Name)] = m
		}
	}
	for _, name := range names {
		switch m, found := k.fields[text(name)]; {
		case !found || k.clock.hasPassed(m.ExpireAt):
			values, times = append(values, nil), append(times, int64(fieldGone))
		case m.ExpireAt == 0:
			values, times = append(values, string(m.Value)), append(times, int64(fieldLasts))
		default:
			values, times = append(values, string(m.Value)), append(times, max(m.ExpireAt-k.clock.nowMillis(), 0))
		}
	}
	return values, times, nil
}

func idText(id rdb.ID) string { return fmt.Sprintf("%d-%d", id.Ms, id.Seq) }

func (k *fileKey) groupAt(name any) int {
	return slices.IndexFunc(k.Stream.Groups, func(g rdb.Group) bool { return string(g.Name) == name })
}

// describeStream answers XINFO.
func (k *fileKey) describeStream(c command) (items []any) {
	switch s := k.Stream; c[1] {
	case "STREAM":
		return []any{"length", k.Len, "last-generated-id", idText(s.Last), "max-deleted-entry-id", idText(s.MaxDeleted), "entries-added", s.Added}
	case "GROUPS":
		k.pending = make([]*rdb.PendingReader, len(s.Groups))
		for _, g := range s.Groups {
			items = append(items, []any{"name", string(g.Name), "last-delivered-id", idText(g.Last), "entries-read", g.Read})
		}
	default:
		for _, consumer := range s.Groups[k.groupAt(c[3])].Consumers {
			items = append(items, []any{"name", string(consumer.Name)})
		}
	}
	return items
}

// pendingPage answers XPENDING.
func (k *fileKey) pendingPage(group int, first bool, count int) (page []any, _ error) {
	if first {
		k.pending[group] = k.ReadPending(group)
	}
	entries, err := k.pending[group].Next(count)
	for _, p := range entries {
		owner := ""
		if p.Consumer != rdb.Released {
			owner = string(k.Stream.Groups[group].Consumers[p.Consumer].Name)
		}
		page = append(page, []any{idText(p.ID), owner, k.clock.nowMillis() - p.Time, p.Count})
	}
	return page, err
}

// fileClock is how far the cluster's clock is ahead of this machine's. A file has Unix times in
// milliseconds, with 0 for never, and the cluster decides which of them have passed.
type fileClock time.Duration

func (c fileClock) nowMillis() int64 { return time.Now().Add(time.Duration(c)).UnixMilli() }

func (c fileClock) hasPassed(unixMillis int64) bool {
	return unixMillis != 0 && unixMillis <= c.nowMillis()
}

// hasEnded reports whether a key, or else its last field, has expired.
func (c fileClock) hasEnded(k *rdb.Key) bool {
	return c.hasPassed(k.ExpireAt) || c.hasPassed(k.FieldsEndAt)
}
