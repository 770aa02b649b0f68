package command

// This file has the commands that need the keys in order: RANGE and DELPREFIX.
//
// In a transaction or script, RANGE gives the revision -1 to a key whose last write is not
// committed yet, and to its page.

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/data/tree"
)

var rangeRows = []*Spec{
	row("range", -2, ReadAll, read, oneKey(reads|prefixed), "generic", "7.4.0", "prefix [AFTER key] [COUNT count] [NOVALUES|SIZES] [SEPARATOR text]",
		"List keys that begin with a prefix, in order, with their revisions, and their values or their bytes on disk.", runRange, Walks, differs("Redis lacks this command.")),
	delPrefix,
}

var delPrefix = row("delprefix", -2, Write, write, oneKey(deletes|prefixed), "generic", "7.4.0", "prefix [LIMIT count]",
	"Delete the keys that begin with a prefix.", runDelPrefix, Walks, in("dangerous"), differs("Redis lacks this command."))

// Step is what Walk does after it has passed a key. The zero value goes on to the next key.
type Step struct {
	Take bool   // return the key's value
	Stop bool   // end the walk
	Seek []byte // go on with the first key that is not below this one, which must be above the present key
}

// ErrUnordered is returned by Walk while the keys are not in order.
var ErrUnordered = errors.New(refusal.Unordered.Text())

// walkVisible is Walk without the hidden keys.
func walkVisible(tx Tx, prefix, from []byte, visit func(key []byte, m Meta) Step) (revision uint64, values [][]byte, err error) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	rule := ruleOf(tx)
	return tx.Walk(prefix, from, func(key []byte, m Meta) Step {
		switch {
		case !rule.Hides(key):
			return visit(key, m)
		case rule.Whole:
			return Step{Seek: keyspace.PrefixEnd([]byte(keyspace.Prefix))}
		}
		return Step{}
	})
}

// walkFailed returns the reply to a command whose walk has failed. It also refuses the transaction
// or script of that command.
func walkFailed(tx Tx, err error) Reply {
	if b := tx.Bounds(); b != nil {
		b.noteError(err)
	}
	return *refuse("%v", err)
}

// after returns the first key that is above a key.
func after(key []byte) []byte { return append(key[:len(key):len(key)], 0) }

const (
	defaultPageKeys = 1000
	// A page ends at maxPageKeys keys, or before its keys and values exceed maxPageBytes. It always
	// has room for one key.
	maxPageKeys  = 10_000
	maxPageBytes = 4 << 20
)

// page is one answer of RANGE.
type page struct {
	prefix, from, separator []byte
	count                   int
	values, sizes           bool

	entries []pageEntry
	bytes   int
	more    bool
}

type pageEntry struct {
	key       []byte
	revision  uint64 // 0 for a folder
	hasValue  bool
	kind      keyspace.Kind
	value     []byte // nil until readValues
	diskBytes int64  // 0 for a folder; that of a tree lacks its nodes until measureTrees
}

// runRange returns the page's revision, whether more keys follow, and key, value and revision of
// each key. With SEPARATOR, keys that have the separator after the prefix are cut off behind it.
// They appear as one folder, which has no value, and revision 0. Revisions are -1 as in GETREV. A
// collection has no value either. With SIZES, each key has its bytes on disk in place of its value.
func runRange(tx Tx, args [][]byte) Reply {
	p, exhausted := parseRange(args)
	var revision uint64
	var records [][]byte
	err := walkUntilWhole(func() (err error) {
		p.entries, p.bytes, p.more = nil, 0, false
		revision, records, err = walkVisible(tx, p.prefix, p.from, func(key []byte, m Meta) Step {
			if exhausted {
				return Step{Stop: true}
			}
			return p.add(key, m)
		})
		return err
	})
	if err == nil {
		err = p.readValues(tx, records)
	}
	if err != nil {
		return walkFailed(tx, err)
	}
	if p.sizes {
		p.measureTrees(tx)
	}
	entries, fields := make([]Reply, len(p.entries)), make([]Reply, 3*len(p.entries))
	for i, e := range p.entries {
		entry := fields[3*i:][:3:3]
		entry[0], entry[1], entry[2] = Bulk(e.key), bulkOrNil(e.value, e.hasValue), Int(int64(e.revision))
		if p.sizes && e.diskBytes > 0 {
			entry[1] = Int(e.diskBytes)
		}
		entries[i] = Array(entry...)
	}
	more := Int(0)
	if p.more {
		more = Int(1)
	}
	return Array(Int(int64(revision)), more, Array(entries...))
}

// parseRange reads the arguments. If exhausted is true, no key can follow the one after AFTER.
func parseRange(args [][]byte) (p *page, exhausted bool) {
	p = &page{prefix: args[1], count: defaultPageKeys, values: true}
	var last []byte
	for i := 2; i < len(args); i++ {
		switch hasArg := i+1 < len(args); {
		case IsWord(args[i], "NOVALUES"):
			p.values = false
			continue
		case IsWord(args[i], "SIZES"):
			p.values, p.sizes = false, true
			continue
		case hasArg && IsWord(args[i], "AFTER"):
			last, p.from = args[i+1], after(args[i+1])
		case hasArg && IsWord(args[i], "COUNT"):
			p.count = countUpTo("COUNT", args[i+1], maxPageKeys)
		case hasArg && IsWord(args[i], "SEPARATOR"):
			if p.separator = args[i+1]; len(p.separator) == 0 || len(p.separator) > maxSeparatorBytes {
				panic(Err(fmt.Sprintf("ERR the separator must have 1 to %d bytes", maxSeparatorBytes)))
			}
		default:
			panic(errSyntax)
		}
		i++
	}
	if folder := p.folderOf(last); folder != nil {
		p.from = keyspace.PrefixEnd(folder)
		return p, p.from == nil
	}
	return p, false
}

const maxSeparatorBytes = 16

func countUpTo(option string, arg []byte, most int64) int {
	n, ok := ParseInt(arg)
	if !ok || n < 1 || n > most {
		panic(Err(fmt.Sprintf("ERR %s must be a whole number from 1 to %d", option, most)))
	}
	return int(n)
}

// folderOf returns the folder in which a key appears, or nil.
func (p *page) folderOf(key []byte) []byte {
	if rest, ok := bytes.CutPrefix(key, p.prefix); ok && p.separator != nil {
		if i := bytes.Index(rest, p.separator); i >= 0 {
			return key[:len(p.prefix)+i+len(p.separator)]
		}
	}
	return nil
}

func (p *page) add(key []byte, m Meta) (step Step) {
	e, size := pageEntry{key: key, revision: m.Version, kind: m.Kind, diskBytes: diskBytes(len(key), m.ValueLen)}, len(key)
	if folder := p.folderOf(key); folder != nil {
		e, size = pageEntry{key: folder}, len(folder)
		step.Seek = keyspace.PrefixEnd(folder)
		step.Stop = step.Seek == nil
	} else if p.values && m.Kind.IsString() {
		step.Take, e.hasValue, size = true, true, size+m.ValueLen
	}
	if p.more = len(p.entries) == p.count || len(p.entries) > 0 && p.bytes+size > maxPageBytes; p.more {
		return Step{Stop: true}
	}
	e.key = bytes.Clone(e.key)
	p.entries, p.bytes = append(p.entries, e), p.bytes+size
	return step
}

// readValues gives the entries the strings of the records that the walk has taken. The walk has seen
// only the head of a string in pieces, so the page may have to end earlier.
func (p *page) readValues(tx Tx, records [][]byte) error {
	for i, size := 0, 0; i < len(p.entries); i++ {
		e := &p.entries[i]
		var record []byte
		length := 0
		if e.hasValue {
			record, records = records[0], records[1:]
			length, _ = tree.StringLen(record, e.kind) // stringValue returns this error too
		}
		size += len(e.key) + length
		if i > 0 && size > maxPageBytes {
			p.entries, p.more = p.entries[:i], true
			break
		}
		if !e.hasValue {
			continue
		}
		var err error
		e.value, err = stringValue(tx, record, e.kind)
		if err != nil {
			return fmt.Errorf("key '%s': %w", Quote(e.key), err)
		}
	}
	return nil
}

// diskBytes returns the space of a record in its segment and in the hint file, which has the key
// again.
func diskBytes(keyLen, valueLen int) int64 {
	const headerBytes = 40 // of both, without an expiry time
	return int64(2*keyLen + valueLen + headerBytes)
}

// measureTrees adds the nodes of each tree to its entry. That comes after the walk, because commits
// wait for a walk. The page ends early after maxPageKeys nodes, but a tree is measured whole.
func (p *page) measureTrees(tx Tx) {
	nodes := 0
	for i := range p.entries {
		e := &p.entries[i]
		if nodes >= maxPageKeys {
			p.entries, p.more = p.entries[:i], true
			return
		}
		if !isTree(e.kind) {
			continue
		}
		holdSnapshot(tx)
		head, meta, found := fetchAny(tx, e.key)
		if !found { // it existed during the walk
			continue
		}
		e.diskBytes = diskBytes(len(e.key), meta.ValueLen)
		if isTree(meta.Kind) {
			newCollection(tx, e.key, meta.Kind.Type(), head).Measure(func(keyLen, valueLen int) {
				nodes++
				e.diskBytes += diskBytes(keyLen, valueLen)
			})
		}
	}
}

func isTree(kind keyspace.Kind) bool { return kind == keyspace.Pieces || kind&keyspace.HasNodes != 0 }

// One step of DELPREFIX writes a tombstone for each key into one entry. A node that applies the
// entry answers nobody meanwhile.
const (
	maxDeletedKeys  = 100_000
	maxDeletedBytes = 16 << 20
)

// MayTakeSteps reports whether the call is a DELPREFIX that the client's node runs in steps if the
// leader refuses it as too large. A receipt stands for one entry, so ONCE rules that out.
func (c *Call) MayTakeSteps() bool { return c.Spec == delPrefix && len(c.Args) == 2 && c.ticket == nil }

// NeedsSteps reports whether a reply says that a prefix has too many keys to delete in one step.
func NeedsSteps(r *Reply) bool { return r.Cause() == refusal.TooManyKeys }

// StoppedBetweenSteps is the reply to a DELPREFIX that has deleted some keys before a step failed.
// It must not say that nothing was applied.
func StoppedBetweenSteps(deleted int64, failure *Reply) Reply {
	return Err(fmt.Sprintf("UNKNOWN DELPREFIX has deleted at least %d keys, and others may be left: send it again; its last step got: %s", deleted, failure.text))
}

// runDelPrefix returns the number of deleted keys. Without LIMIT, it deletes all keys or none. With
// LIMIT, it deletes the first keys, at least one, and the caller repeats it until it returns 0.
func runDelPrefix(tx Tx, args [][]byte) Reply {
	limit, whole := maxDeletedKeys, len(args) == 2
	switch {
	case len(args) == 4 && IsWord(args[2], "LIMIT"):
		limit = countUpTo("LIMIT", args[3], maxDeletedKeys)
	case !whole:
		return errSyntax
	}
	if len(args[1]) == 0 {
		return *refuse("the prefix is empty: FLUSHDB deletes all keys of a database")
	}
	keys, more, err := keysWithPrefix(tx, args[1], limit)
	if err != nil {
		return walkFailed(tx, err)
	}
	if more && whole {
		amount := fmt.Sprintf("more than %d keys, or %d bytes", maxDeletedKeys, maxDeletedBytes)
		const advice = "which is too many for one atomic step: delete the prefix with a request of its own"
		return *refuse("%s", refusal.TooManyKeys.Text(amount, advice))
	}
	for _, key := range keys {
		must(tx.Delete(key))
		notify(tx, eventGeneric, "del", key)
	}
	return Int(int64(len(keys)))
}
