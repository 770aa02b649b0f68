package redismove

// This file reads, copies and compares what a stream has besides its entries.

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// streamState is all of a stream but its entries.
type streamState struct {
	first            string // "" if it has no entries
	last, maxDeleted string
	added            int64
	groups           []group
}

type group struct {
	name, last string
	read       int64 // -1 if unknown
	consumers  []string
	pending    []pending // those that have been read
	unread     string    // the id at which to read on; "" after the last pending entry
}

type pending struct {
	id, owner  string
	delivered  time.Time
	deliveries int64
}

// readStream is readGroups with all pending entries.
func readStream(ctx context.Context, s server, name string) (streamState, error) {
	state, err := readGroups(ctx, s, name)
	for i := range state.groups {
		for g := &state.groups[i]; g.unread != "" && err == nil; {
			err = g.readPending(ctx, s, name)
		}
	}
	return state, err
}

// readGroups reads the state of a stream, but no pending entry: there may be millions. Redis 6
// lacks the counters.
func readGroups(ctx context.Context, s server, name string) (state streamState, err error) {
	answers, err := s.all(ctx, command{"XINFO", "STREAM", name}, command{"XINFO", "GROUPS", name})
	if err != nil {
		return state, err
	}
	info := fields(answers[0])
	state.last, state.maxDeleted = text(info["last-generated-id"]), cmp.Or(text(info["max-deleted-entry-id"]), "0-0")
	state.first = text(at(info["first-entry"], 0))
	state.added = max(number(info["entries-added"]), number(info["length"]))
	for _, item := range list(answers[1]) {
		info := fields(item)
		g := group{name: text(info["name"]), last: text(info["last-delivered-id"]), read: -1, unread: "-"}
		if info["entries-read"] != nil {
			g.read = number(info["entries-read"])
		}
		consumers, err := s.one(ctx, "XINFO", "CONSUMERS", name, g.name)
		if err != nil {
			return state, err
		}
		for _, c := range list(consumers) {
			g.consumers = append(g.consumers, text(fields(c)["name"]))
		}
		state.groups = append(state.groups, g)
	}
	return state, nil
}

// readPending appends a page of pending entries, if there are more.
func (g *group) readPending(ctx context.Context, s server, stream string) error {
	if g.unread == "" {
		return nil
	}
	page, err := s.one(ctx, "XPENDING", stream, g.name, g.unread, "+", maxPageMembers)
	for _, p := range list(page) {
		g.addPending(p)
	}
	g.unread = ""
	if len(list(page)) < maxPageMembers {
		return err
	}
	if next, highest := afterID(g.pending[len(g.pending)-1].id); !highest {
		g.unread = next
	}
	return nil
}

// ownerOfReleased holds the entries that were given back with XNACK, until a worker claims them.
const ownerOfReleased = "raftcask:released"

// releasedAt is when an entry that XNACK has given back counts as delivered: so long ago that every
// claim takes it. In Redis, such an entry has no owner.
var releasedAt = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// addPending takes one entry of the answer to XPENDING.
func (g *group) addPending(entry any) {
	idle := number(at(entry, 2))
	p := pending{id: text(at(entry, 0)), owner: text(at(entry, 1)), delivered: time.UnixMilli(time.Now().UnixMilli() - idle), deliveries: number(at(entry, 3))}
	if p.owner == "" && !slices.Contains(g.consumers, "") {
		p.owner, p.delivered = ownerOfReleased, releasedAt
		if i, found := slices.BinarySearch(g.consumers, ownerOfReleased); !found {
			g.consumers = slices.Insert(g.consumers, i, ownerOfReleased)
		}
	}
	g.pending = append(g.pending, p)
}

// copyStream copies a stream. The groups come first, so that each entry can be claimed as soon as
// it is added.
func (p *pair) copyStream(ctx context.Context, k *key, d *draft) error {
	state, err := readGroups(ctx, p.from, k.name)
	if err != nil {
		return err
	}
	c := &streamCopy{draft: d, from: p.from, source: k.name, groups: state.groups}
	c.queued = []command{{"XADD", d.name, "MAXLEN", 0, "0-1", "", ""}, {"XSETID", d.name, "0-0"}} // an empty stream
	for _, g := range state.groups {
		c.queued = append(c.queued, g.creation(d.name)...)
	}
	err = p.eachPage(ctx, newPager(k), func(page []member) error {
		for _, entry := range page {
			if err := c.addRemoved(ctx, func(id string) bool { return compareIDs(id, entry[0]) < 0 }); err != nil {
				return err
			}
			c.add(entry)
			c.entries++
		}
		state.last = slices.MaxFunc([]string{state.last, page[len(page)-1][0]}, compareIDs) // the stream may grow meanwhile
		return c.flush(ctx)
	})
	if err == nil {
		err = c.addRemoved(ctx, func(id string) bool { return compareIDs(id, state.last) <= 0 })
	}
	if err != nil {
		return err
	}
	c.queued = append(c.queued, command{"XSETID", d.name, state.last, "ENTRIESADDED", max(state.added, c.entries), "MAXDELETEDID", state.maxDeleted})
	for _, g := range state.groups { // a server may have limited the count to the entries of the empty stream
		c.queued = append(c.queued, g.position("SETID", d.name))
	}
	return c.flush(ctx)
}

// streamCopy merges the entries of a stream with the pending entries of its groups.
type streamCopy struct {
	*draft
	from    server
	source  string // the stream's name there
	groups  []group
	entries int64 // without stand-ins
	queued  []command
}

func (c *streamCopy) flush(ctx context.Context) error {
	commands := c.queued
	c.queued = nil
	return c.write(ctx, commands...)
}

// add adds an entry, and claims it in the groups whose next pending entry it is.
func (c *streamCopy) add(entry member) {
	c.queued = append(c.queued, entryCommand(c.name, entry))
	for i := range c.groups {
		if g := &c.groups[i]; len(g.pending) > 0 && g.pending[0].id == entry[0] {
			c.queued, g.pending = append(c.queued, g.pending[0].claim(c.name, g.name)), g.pending[1:]
		}
	}
}

// addRemoved copies the next pending entries while isRemoved is true of them. XCLAIM takes only
// entries that exist, so each has a stand-in meanwhile.
func (c *streamCopy) addRemoved(ctx context.Context, isRemoved func(id string) bool) (err error) {
	for err == nil {
		var next []string
		for i := 0; i < len(c.groups) && err == nil; i++ {
			g := &c.groups[i]
			if len(g.pending) == 0 {
				err = g.readPending(ctx, c.from, c.source)
			}
			if len(g.pending) > 0 && isRemoved(g.pending[0].id) {
				next = append(next, g.pending[0].id)
			}
		}
		if err != nil || next == nil {
			break
		}
		id := slices.MinFunc(next, compareIDs)
		c.add(member{id, "", ""})
		removal := command{"XDEL", c.name, id}
		if c.entries == 0 { // XDEL leaves a trace that XSETID cannot set back to 0-0
			removal = command{"XTRIM", c.name, "MAXLEN", 0}
		}
		c.queued = append(c.queued, removal)
		if len(c.queued) >= maxPageMembers {
			err = c.flush(ctx)
		}
	}
	return err
}

func entryCommand(stream string, entry member) command {
	add := command{"XADD", stream}
	for _, word := range entry {
		add = append(add, word)
	}
	return add
}

func (g *group) position(verb, stream string) command {
	return command{"XGROUP", verb, stream, g.name, g.last, "ENTRIESREAD", g.read}
}

// creation returns the commands that create the group and its consumers in a stream.
func (g *group) creation(stream string) []command {
	commands := []command{g.position("CREATE", stream)}
	for _, name := range g.consumers {
		commands = append(commands, command{"XGROUP", "CREATECONSUMER", stream, g.name, name})
	}
	return commands
}

func (p pending) claim(stream, group string) command {
	return command{"XCLAIM", stream, group, p.owner, 0, p.id, "FORCE", "JUSTID", "IDLE", time.Since(p.delivered).Milliseconds(), "RETRYCOUNT", p.deliveries}
}

// differences returns how the state in the cluster differs from that in the source, or "". Times,
// and the counters that Redis 6 lacks, do not count.
func (s *streamState) differences(ours *streamState) string {
	if s.last != ours.last {
		return fmt.Sprintf("the last id is %s in Redis, and %s here", s.last, ours.last)
	}
	if !slices.EqualFunc(s.groups, ours.groups, func(a, b group) bool { return a.name == b.name }) {
		return "the stream has other groups"
	}
	for i, g := range s.groups {
		switch other := ours.groups[i]; {
		case g.last != other.last:
			return fmt.Sprintf("group %q is at %s in Redis, and at %s here", g.name, g.last, other.last)
		case !slices.Equal(g.consumers, other.consumers):
			return fmt.Sprintf("group %q has other consumers", g.name)
		case !slices.EqualFunc(g.pending, other.pending, samePending):
			return fmt.Sprintf("group %q has other pending entries", g.name)
		}
	}
	return ""
}

func samePending(a, b pending) bool {
	return a.id == b.id && a.owner == b.owner && a.deliveries == b.deliveries
}

func splitID(id string) (ms, seq uint64) {
	before, after, _ := strings.Cut(id, "-")
	ms, _ = strconv.ParseUint(before, 10, 64) // a server has written the id
	seq, _ = strconv.ParseUint(after, 10, 64)
	return ms, seq
}

func compareIDs(a, b string) int {
	aMs, aSeq := splitID(a)
	bMs, bSeq := splitID(b)
	return cmp.Or(cmp.Compare(aMs, bMs), cmp.Compare(aSeq, bSeq))
}

// afterID returns the next id, unless id is the highest one. Redis 6.0 has no exclusive ranges.
func afterID(id string) (next string, highest bool) {
	ms, seq := splitID(id)
	if seq == math.MaxUint64 {
		return fmt.Sprintf("%d-0", ms+1), ms == math.MaxUint64
	}
	return fmt.Sprintf("%d-%d", ms, seq+1), false
}
