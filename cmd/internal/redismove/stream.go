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
	pending    []pending
}

type pending struct {
	id, owner  string
	delivered  time.Time
	deliveries int64
}

// readStream reads the state of a stream. Redis 6 lacks the counters.
func readStream(ctx context.Context, s server, name string) (state streamState, err error) {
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
		g := group{name: text(info["name"]), last: text(info["last-delivered-id"]), read: -1}
		if info["entries-read"] != nil {
			g.read = number(info["entries-read"])
		}
		if err := g.readMembers(ctx, s, name); err != nil {
			return state, err
		}
		state.groups = append(state.groups, g)
	}
	return state, nil
}

func (g *group) readMembers(ctx context.Context, s server, stream string) error {
	consumers, err := s.one(ctx, "XINFO", "CONSUMERS", stream, g.name)
	if err != nil {
		return err
	}
	for _, c := range list(consumers) {
		g.consumers = append(g.consumers, text(fields(c)["name"]))
	}
	for from, done := "-", false; !done; {
		page, err := s.one(ctx, "XPENDING", stream, g.name, from, "+", maxPageMembers)
		for _, p := range list(page) {
			g.addPending(p)
		}
		if len(list(page)) < maxPageMembers {
			return err
		}
		from, done = afterID(g.pending[len(g.pending)-1].id)
	}
	return nil
}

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

// copyStream copies a stream with its groups. An entry may be pending although it has been removed,
// but XCLAIM takes only entries that exist. So such entries get a stand-in until the groups are
// copied.
func (p *pair) copyStream(ctx context.Context, k *key, d *draft) error {
	state, err := readStream(ctx, p.from, k.name)
	if err == nil { // only these two make an empty stream without a group
		err = d.write(ctx, command{"XADD", d.name, "MAXLEN", 0, "0-1", "", ""}, command{"XSETID", d.name, "0-0"})
	}
	if err != nil {
		return err
	}
	c := streamCopy{draft: d, pending: state.pendingIDs()}
	if err := p.eachPage(ctx, k, func(page []member) error { return d.write(ctx, c.add(page)...) }); err != nil {
		return err
	}
	commands := c.addStandIns("")
	for _, g := range state.groups {
		commands = append(commands, g.commands(d.name)...)
	}
	commands = append(commands, c.removals...)
	if compareIDs(c.last, state.last) > 0 { // the stream has grown meanwhile
		state.last = c.last
	}
	return d.write(ctx, append(commands,
		command{"XTRIM", d.name, "MAXLEN", c.entries},
		command{"XSETID", d.name, state.last, "ENTRIESADDED", max(state.added, c.entries), "MAXDELETEDID", state.maxDeleted})...)
}

// pendingIDs returns the ids that are pending in any group, in order.
func (s *streamState) pendingIDs() (ids []string) {
	for _, g := range s.groups {
		for _, p := range g.pending {
			ids = append(ids, p.id)
		}
	}
	slices.SortFunc(ids, compareIDs)
	return slices.Compact(ids)
}

// streamCopy merges the entries of a stream with the stand-ins.
type streamCopy struct {
	*draft
	pending  []string // the ids that have not come yet
	entries  int64    // without stand-ins
	last     string
	removals []command // of the stand-ins that XTRIM does not reach
}

func (c *streamCopy) add(page []member) (commands []command) {
	for _, entry := range page {
		commands = append(commands, c.addStandIns(entry[0])...)
		add := command{"XADD", c.name}
		for _, s := range entry {
			add = append(add, s)
		}
		commands = append(commands, add)
		c.entries, c.last = c.entries+1, entry[0]
	}
	return commands
}

// addStandIns deals with the pending ids up to an entry's id, or with all if the id is empty.
func (c *streamCopy) addStandIns(upTo string) (commands []command) {
	for ; len(c.pending) > 0 && (upTo == "" || compareIDs(c.pending[0], upTo) <= 0); c.pending = c.pending[1:] {
		if id := c.pending[0]; id != upTo {
			commands = append(commands, command{"XADD", c.name, id, "", ""})
			if c.entries > 0 {
				c.removals = append(c.removals, command{"XDEL", c.name, id})
			}
		}
	}
	return commands
}

// commands returns what creates the group in a stream.
func (g *group) commands(stream string) []command {
	commands := []command{{"XGROUP", "CREATE", stream, g.name, g.last, "ENTRIESREAD", g.read}}
	for _, name := range g.consumers {
		commands = append(commands, command{"XGROUP", "CREATECONSUMER", stream, g.name, name})
	}
	for _, p := range g.pending {
		commands = append(commands, p.claim(stream, g.name))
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
		case !slices.EqualFunc(g.pending, other.pending, func(a, b pending) bool { return a.id == b.id && a.owner == b.owner && a.deliveries == b.deliveries }):
			return fmt.Sprintf("group %q has other pending entries", g.name)
		}
	}
	return ""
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
