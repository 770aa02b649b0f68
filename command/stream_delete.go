package command

// This file has XDELEX and XACKDEL, which remove entries with regard to the consumer groups.

import (
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const deletionSyntax = " [KEEPREF|DELREF|ACKED] IDS numids id [id ...]"

var streamDeleteRows = []*Spec{
	row("xdelex", -5, Write, writeFast, oneKey(removes), "stream", "8.2.0", "key"+deletionSyntax, "Remove entries from a stream, and perhaps from its groups.", runXDelEx, level(keyspace.LevelRedis8)),
	row("xackdel", -6, Write, writeFast, oneKey(updates|flagDelete), "stream", "8.2.0", "key group"+deletionSyntax, "Acknowledge pending entries of a group, and remove them from the stream.", runXAckDel, level(keyspace.LevelRedis8), watchSeesGroups),
}

// references says how a deletion treats the groups that still need an entry.
type references uint8

const (
	keepReferences   references = iota // KEEPREF: the entry stays pending in them
	deleteReferences                   // DELREF: it stops being pending
	onlyAcknowledged                   // ACKED: it is not deleted
)

var referenceWords = []string{"KEEPREF", "DELREF", "ACKED"}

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
		option := slices.IndexFunc(referenceWords, func(word string) bool { return IsWord(args[0], word) })
		switch {
		case option >= 0 && !chosen:
			d.references, chosen, args = references(option), true, args[1:]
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
	_, exists := d.stream.entry(id)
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
