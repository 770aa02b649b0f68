package command

// This file keeps what a pop takes from a list or a sorted set until the client has it. Package
// delivery has the formats.

import (
	"bytes"
	"errors"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// delivering is the Tx of a call that has a Pop.
type delivering struct {
	Tx
	pop *delivery.Pop
}

func (d *delivering) Pop() *delivery.Pop { return d.pop }

// beginDelivery returns the Tx of a pop, after it has deleted the records that the pop confirms.
func beginDelivery(tx Tx, pop *delivery.Pop) Tx {
	for _, id := range pop.Confirmed {
		dropDelivery(tx, id)
	}
	return &delivering{tx, pop}
}

// popToKeep returns nil unless what the command takes from c needs a record.
func popToKeep(tx Tx, c *collection) *delivery.Pop {
	pop := tx.Pop()
	if pop == nil || slices.ContainsFunc(pop.Except, func(key []byte) bool { return bytes.Equal(key, c.key) }) {
		return nil
	}
	if c.kind != keyspace.SortedSet {
		return pop
	}
	inPoll := tx.Bounds() != nil // its record must have the job's queue
	if inPoll || levelOf(tx) < keyspace.LevelSortedDeliveries {
		return nil
	}
	return pop
}

// keep is keepPopped for a list, if the pop needs a record.
func (e listEnd) keep(tx Tx, c *collection, taken *Reply) {
	pop := popToKeep(tx, c)
	if pop == nil {
		return
	}
	record := delivery.Record{Right: e == right}
	if taken.kind == KindBulk {
		record.Elements = [][]byte{taken.data}
	}
	for element := range taken.All() {
		record.Elements = append(record.Elements, element.data)
	}
	keepPopped(tx, c, pop, &record, taken.Size())
}

// keepPopped writes the record of what a pop has taken. It must come before c is saved, because an
// empty collection forgets its expiry.
func keepPopped(tx Tx, c *collection, pop *delivery.Pop, record *delivery.Record, replyBytes int) {
	if !hasRoomToKeep(tx, replyBytes) { // workers must be able to drain a queue on full disks
		return
	}
	db := databaseOf(tx)
	record.List, record.ExpireAt = c.key, c.expireAt
	key := delivery.ResetsKey(db, c.key)
	if resets, _, found := fetch(tx, key); found {
		var left delivery.Resets
		record.Resets, left = delivery.Resets(resets).Take(record.Elements)
		saveResets(tx, key, resets, left)
	}
	if record.Size() > delivery.MaxRecordBytes {
		if len(record.Elements) == 1 { // a refusal would block the queue for ever
			return
		}
		panic(*refuse("a pop may take less than 64 MiB at once: ask for fewer elements"))
	}
	if c.expireAt != 0 {
		until := tx.Now() + delivery.ExpiryLife.Milliseconds()
		writeKind(tx, delivery.ExpiryKey(db, c.key), strconv.AppendInt(nil, c.expireAt, 10), until, keyspace.String)
	}
	id, value := encodeFor(tx, pop, record)
	writeKind(tx, id.Key(), value, 0, keyspace.String)
	tx.Env().Tokens.Add(id, record)
}

// encodeFor returns the record that the pop shares, with the new elements, or else one of its own.
func encodeFor(tx Tx, pop *delivery.Pop, record *delivery.Record) (id delivery.ID, value []byte) {
	if pop.Shared == nil {
		return pop.ID, record.Encode()
	}
	earlier, _, found := fetchAny(tx, pop.Shared.Key())
	if !found {
		return *pop.Shared, record.Encode()
	}
	if joined, ok := record.Join(earlier); ok {
		return *pop.Shared, joined
	}
	return pop.ID, record.Encode()
}

// hasRoomToKeep is false for a long reply on full disks, whose record would use up the reserve.
func hasRoomToKeep(tx Tx, replyBytes int) bool {
	leader := tx.Env().Leader
	return leader == nil || !leader.DisksFull() || replyBytes <= receipt.FullReplyBytes
}

// runPoll runs a script that may take a scheduled job from a sorted set. If it does, runPoll keeps
// the job as if it were popped from its queue.
func (c *Call) runPoll(tx Tx, scripts Interpreter) (reply Reply) {
	before := sortedSetLen(inDatabase(tx, c.DB), joblib.PolledSet(c.Args))
	keep := func(db Tx, _ [][]byte) Reply { return c.keepPolled(db, before, reply) }
	tx.Try(func() bool { // Abort alone would not take back what the script has written
		reply = scripts.Run(tx, c)
		if reply.kind != KindBulk {
			return true
		}
		keeping := Call{Spec: &Spec{Class: Write, Run: keep}, Args: c.Args[:1], DB: c.DB}
		reply = keeping.Run(tx, nil)
		return !reply.IsErr()
	})
	return reply
}

// keepPolled writes the record if the reply is a job, and its set is shorter than before.
func (c *Call) keepPolled(tx Tx, before int, reply Reply) Reply {
	set := joblib.PolledSet(c.Args)
	job, isJob := joblib.ParseScheduled(set, reply.data)
	if !isJob || sortedSetLen(tx, set) >= before {
		return reply
	}
	if !hasRoomToKeep(tx, reply.Size()) { // the push would be refused too
		return *refuse("%s", refusal.NoSpace.Text("the job stays scheduled"))
	}
	record := delivery.Record{List: job.Queue, Right: true, Elements: [][]byte{reply.data}}
	writeKind(tx, c.Pop.ID.Key(), record.Encode(), 0, keyspace.String)
	return reply
}

// sortedSetLen returns 0 for a key of another type.
func sortedSetLen(tx Tx, key []byte) int {
	if meta, found := tx.Lookup(key); !found || meta.Kind.Type() != keyspace.SortedSet {
		return 0
	}
	return openCollection(tx, key, keyspace.SortedSet).Len()
}

func saveResets(tx Tx, key []byte, before, now delivery.Resets) {
	switch {
	case bytes.Equal(now, before):
	case len(now) == 0:
		must(tx.Delete(key))
	default:
		writeKind(tx, key, now, tx.Now()+delivery.ResetsLife.Milliseconds(), keyspace.String)
	}
}

// forgetListExpiry is called before the expiry of a key changes. The old one must end no job.
func forgetListExpiry(tx Tx, list []byte, meta Meta) {
	if kind := meta.Kind.Type(); kind != keyspace.List && kind != keyspace.SortedSet {
		return
	}
	key := delivery.ExpiryKey(databaseOf(tx), list)
	if _, found := tx.Lookup(key); found {
		must(tx.Delete(key))
	}
}

// deliveryCommand is not in the table, so only nodes can send it.
var deliveryCommand = &Spec{
	Name: delivery.Command, Arity: 4, Class: Write,
	traits: ownRecords | takenWhenFull, Run: runDelivery,
}

func runDelivery(tx Tx, args [][]byte) Reply {
	ids, err := delivery.ParseIDs(args[2])
	must(err)
	switch form := string(args[1]); {
	case form == delivery.Report:
		renewed, err := delivery.ParseIDs(args[3])
		must(err)
		return reportDeliveries(tx, ids, renewed, nil)
	case form == delivery.Reset:
		return reportDeliveries(tx, nil, ids, []byte{1})
	case form == delivery.Probe:
		key := []byte(keyspace.Deliveries) // the entry keeps only the delete
		writeKind(tx, key, nil, 0, keyspace.String)
		must(tx.Delete(key))
		return OK()
	case form == delivery.Return && len(ids) == 1:
		return returnDelivery(inDatabase(tx, ids[0].DB()), ids[0], uint64(integer(args[3])))
	}
	return errSyntax
}

func reportDeliveries(tx Tx, confirmed, renewed []delivery.ID, renewal []byte) Reply {
	// A refusal would bring the jobs back. The growth is small: an empty record for each pop.
	claimOf(tx).Raise(headroom.Collector)
	for _, id := range confirmed {
		dropDelivery(tx, id)
	}
	for _, id := range renewed {
		if _, found := tx.Lookup(id.Key()); found {
			writeKind(tx, id.RenewalKey(), renewal, 0, keyspace.String)
		}
	}
	return OK()
}

func dropDelivery(tx Tx, id delivery.ID) {
	tx.Env().Tokens.Forget(id)
	deleteRecords(tx, id)
}

func deleteRecords(tx Tx, id delivery.ID) {
	must(tx.Delete(id.Key()))
	must(tx.Delete(id.RenewalKey()))
}

// flushDeliveries deletes the records of the databases that are flushed, so that no flushed key
// returns (I19). It reports whether other databases have records.
func flushDeliveries(tx Tx, flushed func(db int) bool) (others bool) {
	var keys [][]byte
	notes := []byte(keyspace.QueueNotes)
	add := func(key []byte, _ Meta) {
		switch id, _, ok := delivery.IDOf(key); {
		case bytes.HasPrefix(key, notes) && flushed(int(key[len(notes)])):
			keys = append(keys, bytes.Clone(key))
		case !ok:
		case flushed(id.DB()):
			keys = append(keys, bytes.Clone(key))
		default:
			others = true
		}
	}
	all := inDatabase(tx, 0)
	walk := func(prefix []byte) error {
		_, _, err := all.Walk(prefix, prefix, func(key []byte, m Meta) Step {
			add(key, m)
			return Step{}
		})
		return err
	}
	err := errors.Join(walk([]byte(keyspace.Deliveries)), walk(notes))
	if err != nil { // the keys are not in order yet
		for cursor := all.Scan(0, fewKeys, add); cursor != 0; {
			cursor = all.Scan(cursor, fewKeys, add)
		}
	}
	deleteEach(tx, keys)
	return others
}

// popTag begins the argument that carries a delivery.Pop to the leader.
const popTag = 0x11

// cutPop takes that argument from a forwarded call, if the call has it.
func cutPop(args [][]byte) (pop *delivery.Pop, rest [][]byte, err error) {
	if len(args) == 0 || len(args[0]) == 0 || args[0][0] != popTag {
		return nil, args, nil
	}
	pop, err = delivery.ParsePop(args[0][1:])
	return pop, args[1:], err
}
