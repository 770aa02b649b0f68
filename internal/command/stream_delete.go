package command

// This file removes entries with regard to the consumer groups: for XDELEX and XACKDEL, and for the
// trimming of XADD and XTRIM.

import (
	"slices"
)

const deletionSyntax = " [KEEPREF|DELREF|ACKED] IDS numids id [id ...]"

var streamDeleteRows = []*Spec{
	row("xdelex", -5, Write, writeFast, oneKey(removes), "stream", "8.2.0", "key"+deletionSyntax, "Remove entries from a stream, and perhaps from its groups.", runXDelEx),
	row("xackdel", -6, Write, writeFast, oneKey(updates|flagDelete), "stream", "8.2.0", "key group"+deletionSyntax, "Acknowledge pending entries of a group, and remove them from the stream.", runXAckDel, watchSeesGroups),
}

// references says how a deletion treats the groups that still need an entry.
type references int

const (
	keepReferences   references = iota // KEEPREF: the entry stays pending in them
	deleteReferences                   // DELREF: it stops being pending
	onlyAcknowledged                   // ACKED: it is not deleted
)

// parseReferences returns -1 if the argument is none of the three words.
func parseReferences(arg []byte) references {
	return references(slices.IndexFunc([]string{"KEEPREF", "DELREF", "ACKED"}, func(word string) bool { return IsWord(arg, word) }))
}

// The answers for one id.
const (
	entryMissing = -1
	entryDeleted = 1
	entryNeeded  = 2
)

// entryDeletion is a call of XDELEX or XACKDEL.
type entryDeletion struct {
	stream     *stream
	references references
	ids        [][]byte
	groups     []*group // those that the deletion must regard

	released bool // an entry has stopped being pending
	deleted  bool
}

// parseDeletion reads the option and the list of ids, in any order.
func parseDeletion(s *stream, args [][]byte) *entryDeletion {
	d, chosen := &entryDeletion{stream: s}, false
	for len(args) > 0 {
		option := parseReferences(args[0])
		switch {
		case option >= 0 && !chosen:
			d.references, chosen, args = option, true, args[1:]
		case IsWord(args[0], "IDS") && len(args) > 1:
			n := atLeast(1, args[1], "Number of IDs must be a positive integer")
			if n > int64(len(args)-2) {
				panic(Err("ERR The `numids` parameter must match the number of arguments"))
			}
			d.ids, args = args[2:2+n], args[2+n:]
		default:
			panic(errSyntax)
		}
	}
	if d.ids == nil {
		panic(Err("ERR IDS option is required"))
	}
	return d
}

func runXDelEx(tx Tx, args [][]byte) Reply {
	d := parseDeletion(openStream(tx, args[1]), args[2:])
	if !d.stream.exists() {
		return d.allMissing()
	}
	return d.each(d.remove)
}

// runXAckDel deletes only entries that are pending in its group. Such an entry counts as deleted
// even if it had left the stream before.
func runXAckDel(tx Tx, args [][]byte) Reply {
	d := parseDeletion(openStream(tx, args[1]), args[3:])
	g, found := d.stream.group(args[2])
	if !found {
		return d.allMissing()
	}
	return d.each(func(id streamID) int64 {
		wasPending := d.release(g, id)
		if !wasPending {
			return entryMissing
		}
		return max(d.remove(id), entryDeleted)
	})
}

func (d *entryDeletion) allMissing() Reply {
	return Array(slices.Repeat([]Reply{Int(entryMissing)}, len(d.ids))...)
}

// each answers with a number for each id, and saves the stream if it has changed.
func (d *entryDeletion) each(answer func(id streamID) int64) Reply {
	ids, s := idArgs(d.ids), d.stream
	if d.references != keepReferences {
		d.groups = slices.Collect(s.groups())
	}
	answers := make([]Reply, len(ids))
	for i, id := range ids {
		spendSteps(s.tx, len(d.groups))
		answers[i] = Int(answer(id))
	}
	if d.released || d.deleted {
		s.items.drains = true // consumers can go on with their work on a full disk
		s.save()
	}
	if d.deleted {
		s.notify("xdel")
	}
	return Array(answers...)
}

func (d *entryDeletion) remove(id streamID) (answer int64) {
	if d.references == onlyAcknowledged && d.isNeeded(id) {
		return entryNeeded
	}
	if d.references == deleteReferences {
		for _, g := range d.groups {
			d.release(g, id)
		}
	}
	existed := d.stream.removeEntry(id)
	if !existed {
		return entryMissing
	}
	d.deleted = true
	return entryDeleted
}

// isNeeded reports whether an entry is pending in a group, or whether a group has yet to deliver it.
func (d *entryDeletion) isNeeded(id streamID) bool {
	exists := d.stream.hasEntry(id)
	return slices.ContainsFunc(d.groups, func(g *group) bool {
		_, isPending := g.pending(id)
		undelivered := exists && g.last.less(id)
		return isPending || undelivered
	})
}

func (d *entryDeletion) release(g *group, id streamID) (wasPending bool) {
	p, wasPending := g.pending(id)
	if wasPending {
		g.release(p)
		d.released = true
	}
	return wasPending
}

// releaseOldest ends the pending state of the n oldest entries, in all groups.
func (s *stream) releaseOldest(n int64) {
	first, last := s.idAt(0), s.idAt(n-1)
	for _, g := range slices.Collect(s.groups()) {
		for from, more := first, true; more; {
			spendSteps(s.tx, 1)
			p, found := firstItem(g.allPending(from, last, 1))
			if !found {
				break
			}
			if s.hasEntry(p.id) {
				g.release(p)
			}
			from, more = p.id.next()
		}
	}
}

// removeAcknowledged removes up to n of the oldest entries that no group needs, and returns their
// number. It takes time for each pending entry that it passes, but not for those that it removes.
func (s *stream) removeAcknowledged(n int64, o *xaddOptions) (removed int64) {
	groups, end := slices.Collect(s.groups()), s.length // only the entries before end may go
	if o.byID {
		end = s.entriesBefore(o.minID)
	}
	for _, g := range groups {
		if undelivered, exists := g.last.next(); exists {
			end = min(end, s.entriesBefore(undelivered))
		}
	}
	for kept := int64(0); removed < n && kept+removed < end; {
		spendSteps(s.tx, 1+len(groups))
		run := min(n, end-kept) - removed
		first := s.idAt(kept)
		for i := 0; i < len(groups) && run > 0; i++ {
			if p, found := firstItem(groups[i].allPending(first, maxStreamID, 1)); found && p.id == first {
				kept, run = groups[i].passPending(kept, end-removed), 0
			} else if found {
				run = min(run, s.entriesBefore(p.id)-kept)
			}
		}
		if run == 0 {
			continue
		}
		s.removeRun(kept, run)
		removed += run
	}
	return removed
}

// passPending returns the place of the first entry, from one place on and before end, that is not
// pending in g, or else end. The oldest entry has the place 0.
func (g *group) passPending(from, end int64) int64 {
	id := g.stream.idAt(from)
	for p := range g.allPending(id, maxStreamID, 1) {
		spendSteps(g.stream.tx, 1)
		if p.id.less(id) { // its entry is deleted
			continue
		}
		if p.id != id {
			break
		}
		if from++; from == end {
			break
		}
		id = g.stream.idAt(from)
	}
	return from
}
