package redismove

// This file brings a large key up to date. It reads both sides a page at a time, and writes only
// what differs, so it is the key's comparison too. It remembers nothing, and works from any state
// of the target. If the source changes meanwhile, the result may be wrong; but then the source
// reports the key again.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// patch makes a key equal. With onlyEnds, it may leave out the middle of a list or a stream.
func (p *pair) patch(ctx context.Context, k *key, onlyEnds bool) error {
	kind, err := p.to.one(ctx, "TYPE", k.stored)
	if err == nil {
		err = p.checkForm(ctx, k)
	}
	if err == nil && kind != k.kind && kind != "none" {
		err = p.applyAll(ctx, command{"DEL", k.stored})
	}
	if err != nil {
		return err
	}
	timed := false
	switch k.kind {
	case "string":
		err = p.patchString(ctx, k)
	case "list":
		err = p.patchList(ctx, k, onlyEnds)
	case "stream":
		err = p.patchStream(ctx, k, kind == k.kind, onlyEnds)
	default:
		timed, err = p.patchMembers(ctx, k)
	}
	if err == nil {
		err = p.patchExpiry(ctx, k)
	}
	if err != nil || onlyEnds || timed { // the two sides never end a field at the same instant
		return err
	}
	if same, err := p.sameLength(ctx, k); same || err != nil {
		return err
	}
	return errChanged // or it has expired in the target meanwhile
}

// write applies commands in their order, in transactions of about a page.
func (p *pair) write(ctx context.Context, commands ...command) error {
	for part := range slices.Chunk(commands, maxPageMembers) {
		if _, err := server(p.together).all(ctx, part...); err != nil {
			return err
		}
	}
	return nil
}

func (p *pair) sameLength(ctx context.Context, k *key) (bool, error) {
	theirs, err := p.from.one(ctx, types[k.kind].length, k.name)
	if err != nil {
		return false, err
	}
	ours, err := p.to.one(ctx, types[k.kind].length, k.stored)
	return theirs == ours, err
}

func (p *pair) patchExpiry(ctx context.Context, k *key) error {
	if err := p.readExpiry(ctx, k); err != nil {
		return err
	}
	ours, err := p.to.one(ctx, "PTTL", k.stored)
	if err != nil || p.compareExpiry(k, ours) == nil {
		return err
	}
	return p.applyAll(ctx, k.expireCommand(k.stored))
}

func (p *pair) patchString(ctx context.Context, k *key) error {
	if err := p.lookBeforeReplacing(ctx, []*key{k}); err != nil {
		return err
	}
	if k.involvesAttributes() {
		return p.copyWithAttributes(ctx, k)
	}
	theirs, err := p.from.one(ctx, "GET", k.name)
	if err != nil {
		return err
	}
	ours, err := p.to.one(ctx, "GET", k.stored)
	switch {
	case theirs == nil:
		return errGone
	case err != nil || ours == theirs:
		return err
	}
	err = p.applyAll(ctx, command{"SET", k.stored, theirs})
	if MayFitAsBitmap(len(text(theirs)), err) {
		return p.patchBitmap(ctx, k, text(ours), text(theirs))
	}
	return err
}

// patchMembers patches a hash, a set or a sorted set. It reports whether a field may expire.
func (p *pair) patchMembers(ctx context.Context, k *key) (timed bool, err error) {
	timed = k.kind == "hash" && p.volatileKeys > 0 // Valkey counts expired fields that it does not show
	err = p.eachPage(ctx, newPager(k), func(page []member) error {
		asked := time.Now()
		times, err := p.fieldTimes(ctx, k, page)
		if err != nil {
			return err
		}
		timed = timed || slices.ContainsFunc(times, func(left any) bool { return number(left) != fieldLasts })
		ours, ourTimes, err := lookUpAny(ctx, p.to, k.kind, k.stored, page)
		if err != nil {
			return err
		}
		var wrong []member
		var wrongTimes []any
		for i, m := range page {
			if !sameMember(k.kind, m, at(ours, i)) || !p.sameTime(timeAt(times, i), timeAt(ourTimes, i), time.Since(asked)) {
				wrong, wrongTimes = append(wrong, m), append(wrongTimes, timeAt(times, i))
			}
		}
		if wrong == nil {
			return nil
		}
		commands, err := p.pageCommands(ctx, k, k.stored, wrong, wrongTimes)
		if err != nil {
			return err
		}
		return p.write(ctx, commands...)
	})
	if err != nil {
		return timed, err
	}
	// The target now has all members, so it has no others if the lengths are equal.
	if same, err := p.sameLength(ctx, k); (same && !timed) || err != nil {
		return timed, err
	}
	return timed, p.dropMembers(ctx, k)
}

// lookUpAny returns what a side has for the members of a page, and the times if they are fields.
func lookUpAny(ctx context.Context, side server, kind, name string, page []member) (values any, times []any, err error) {
	if kind == "hash" {
		return hashAt{side, name}.lookUp(ctx, page)
	}
	values, err = side.one(ctx, withNames(command{types[kind].lookUp, name}, page)...)
	return values, nil, err
}

// dropMembers deletes the members that the source lacks.
func (p *pair) dropMembers(ctx context.Context, k *key) error {
	for pages := newPager(k); !pages.done; {
		answer, err := p.to.one(ctx, pages.next(k.stored)...)
		if err != nil {
			return err
		}
		for page := range slices.Chunk(pages.take(answer), maxPageMembers) {
			theirs, err := p.from.one(ctx, withNames(command{types[k.kind].lookUp, k.name}, page)...)
			remove := command{types[k.kind].remove, k.stored}
			for i, m := range page {
				if got := at(theirs, i); got == nil || (k.kind == "set" && number(got) == 0) {
					remove = append(remove, m[0])
				}
			}
			if err == nil && len(remove) > 2 {
				err = p.applyAll(ctx, remove)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// errRebuild means that no command can turn the target's stream into the source's.
var errRebuild = errors.New("the stream must be copied anew")

func (p *pair) patchStream(ctx context.Context, k *key, exists, onlyEnds bool) error {
	if exists {
		if err := p.mendStream(ctx, k, onlyEnds); !errors.Is(err, errRebuild) {
			return err
		}
	}
	if err := p.applyAll(ctx, command{"DEL", k.stored}); err != nil {
		return err
	}
	if err := p.copyStream(ctx, k, &draft{to: p.together, name: k.stored}); err != nil {
		return err
	}
	err := compareGroups(ctx, p, k)
	if _, differs := errors.AsType[difference](err); differs {
		return errChanged
	}
	return err
}

func (p *pair) mendStream(ctx context.Context, k *key, onlyEnds bool) error {
	theirs, err := readStream(ctx, p.from, k.name)
	if err != nil {
		return err
	}
	ours, err := readStream(ctx, p.to, k.stored)
	if err != nil {
		return err
	}
	if compareIDs(ours.last, theirs.last) > 0 {
		return errRebuild
	}
	pages := newPager(k)
	if onlyEnds {
		pages.cursor, pages.done = afterID(ours.last)
	}
	if err := p.mendEntries(ctx, pages, theirs.last, ours.last); err != nil {
		return err
	}
	commands := theirs.groupChanges(k.stored, &ours) // before the trim: only an entry that exists can be claimed
	if theirs.first == "" && ours.first != "" {
		commands = append(commands, command{"XTRIM", k.stored, "MAXLEN", 0})
	} else if ours.first != "" && compareIDs(ours.first, theirs.first) < 0 {
		commands = append(commands, command{"XTRIM", k.stored, "MINID", theirs.first})
	}
	if ours.last != theirs.last || ours.added != theirs.added || compareIDs(ours.maxDeleted, theirs.maxDeleted) < 0 {
		commands = append(commands, command{"XSETID", k.stored, theirs.last, "ENTRIESADDED", theirs.added, "MAXDELETEDID", theirs.maxDeleted})
	}
	if err := p.write(ctx, commands...); err != nil || commands == nil {
		return err
	}
	ours, err = readStream(ctx, p.to, k.stored)
	if err != nil || theirs.differences(&ours) == "" {
		return err
	}
	now, err := readStream(ctx, p.from, k.name)
	switch {
	case err != nil:
		return err
	case theirs.differences(&now) != "":
		return errChanged
	}
	return errRebuild // an entry is pending that the source has removed
}

// mendEntries makes the entries equal, from the first one of some pages to the id last. The target
// can only add entries after the id ourLast.
func (p *pair) mendEntries(ctx context.Context, pages *pager, last, ourLast string) error {
	k, from, done := pages.key, "", false
	err := p.eachPage(ctx, pages, func(page []member) error {
		page = slices.DeleteFunc(page, func(m member) bool { return compareIDs(m[0], last) > 0 })
		if len(page) == 0 {
			return nil
		}
		upTo := page[len(page)-1][0]
		lacking, err := p.dropEntries(ctx, k, cmp.Or(from, page[0][0]), upTo, page)
		from, done = afterID(upTo)
		if err != nil || len(lacking) == 0 {
			return err
		}
		if compareIDs(lacking[0][0], ourLast) <= 0 {
			return errRebuild
		}
		var commands []command
		for _, entry := range lacking {
			commands = append(commands, entryCommand(k.stored, entry))
		}
		return p.write(ctx, commands...)
	})
	if err == nil && from != "" && !done {
		_, err = p.dropEntries(ctx, k, from, "+", nil)
	}
	return err
}

// dropEntries deletes the target's entries between two ids that a page of the source lacks. It
// returns those of the page that the target lacks.
func (p *pair) dropEntries(ctx context.Context, k *key, from, upTo string, page []member) ([]member, error) {
	lacking := map[string]member{}
	for _, m := range page {
		lacking[m[0]] = m
	}
	pages := newPager(k)
	for pages.cursor, pages.count = from, max(len(page)+1, pages.count); !pages.done; {
		answer, err := p.to.one(ctx, "XRANGE", k.stored, pages.cursor, upTo, "COUNT", pages.count)
		remove := command{"XDEL", k.stored}
		for _, m := range pages.take(answer) {
			theirs, found := lacking[m[0]]
			if !found {
				remove = append(remove, m[0])
				continue
			}
			delete(lacking, m[0])
			if !slices.Equal(m, theirs) {
				return nil, errRebuild
			}
		}
		if err == nil && len(remove) > 2 {
			err = p.applyAll(ctx, remove)
		}
		if err != nil {
			return nil, err
		}
	}
	return slices.SortedFunc(maps.Values(lacking), func(a, b member) int { return compareIDs(a[0], b[0]) }), nil
}

// groupChanges returns the commands that turn our groups into those of s.
func (s *streamState) groupChanges(stream string, ours *streamState) (commands []command) {
	old := map[string]group{}
	for _, g := range ours.groups {
		old[g.name] = g
	}
	for _, g := range s.groups {
		before, found := old[g.name]
		if !found {
			commands = append(commands, g.creation(stream)...)
			before = group{last: g.last, consumers: g.consumers}
		}
		commands = append(commands, g.changesFrom(stream, before)...)
		delete(old, g.name)
	}
	for name := range old {
		commands = append(commands, command{"XGROUP", "DESTROY", stream, name})
	}
	return commands
}

func (g *group) changesFrom(stream string, old group) (commands []command) {
	if g.last != old.last {
		commands = append(commands, g.position("SETID", stream))
	}
	consumers, stale := map[string]bool{}, map[string]pending{}
	for _, name := range old.consumers {
		consumers[name] = true
	}
	for _, name := range g.consumers {
		if !consumers[name] {
			commands = append(commands, command{"XGROUP", "CREATECONSUMER", stream, g.name, name})
		}
		delete(consumers, name)
	}
	for _, p := range old.pending {
		stale[p.id] = p
	}
	for _, p := range g.pending {
		// A consumer may claim its own entry to say that it still works on it.
		if was := stale[p.id]; was.owner != p.owner || was.deliveries != p.deliveries || p.delivered.Sub(was.delivered) > time.Second {
			commands = append(commands, p.claim(stream, g.name))
		}
		delete(stale, p.id)
	}
	for id := range stale {
		commands = append(commands, command{"XACK", stream, g.name, id})
	}
	for name := range consumers {
		commands = append(commands, command{"XGROUP", "DELCONSUMER", stream, g.name, name})
	}
	return commands
}
