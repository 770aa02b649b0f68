package command

// The commands on data between MULTI and EXEC become one call. The leader evaluates them one after
// another, and no other write comes in between. Their effects are in one entry of the log. A
// transaction that only reads needs no entry.
//
// WATCH is optimistic locking: EXEC does nothing if a watched key was written meanwhile. WATCH
// reads the index of the last applied log entry, and then whether each key exists. The connection
// sends this result with the transaction, so that any leader can check the keys:
//
//   - A key that existed is unchanged if it still exists and its last write (Meta.Version, the same
//     on every replica) is not later than the index.
//   - A key that was missing is unchanged if it is still missing and was not written after the
//     index. Deleted keys leave no version. The leader's memory rules most writes out
//     (Tx.WrittenSince), and its log decides the rest (txenv.Leader.FindWrite).
//
// A write between the two steps of WATCH counts as a change.
//
// call_multi_mode.go has the arguments of MULTI, and call_multi_preview.go has previews.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

var transactionRows = []*Spec{
	row("multi", -1, Connection, transacting, noKeys, "transactions", "1.2.0", "[ATOMIC|PREVIEW]", "Begin a transaction.", nil, NotQueued, differs("Redis lacks ATOMIC, with which a command that fails undoes the others, and PREVIEW, with which EXEC answers the commands, undoes them, and watches the keys that they have read.")),
	carried(row("exec", 1, Connection, "noscript loading stale skip_slowlog", noKeys, "transactions", "1.2.0", "", "Run the commands since MULTI as one, unless a watched key has changed.", nil, NotQueued, differs("A transaction is not applied if it writes more than 64 MiB, exceeds the limit for a reply, or takes more than 30 s.")), transaction),
	row("discard", 1, Connection, transacting, noKeys, "transactions", "2.0.0", "", "Give up a transaction.", nil, NotQueued),
	carried(row("watch", -2, Connection, transacting, allKeys(looks), "transactions", "2.2.0", "key [key ...]", "Let the next EXEC do nothing if one of the keys has changed by then.", nil, NotQueued, differs("If a missing key stays watched across a flush or for very many writes, EXEC may abort although the key has not changed.")), watch),
	row("unwatch", 1, Connection, transacting, noKeys, "transactions", "2.2.0", "", "Stop watching keys.", nil),
}

// transaction is what EXEC sends to the leader. Its arguments are a header, the watched keys, and
// the arguments of all commands. The header holds uvarints:
//
//	number of keys { index<<1 | existed }*   number of commands { argc }*   [ TxMode ]
var transaction = &Spec{Name: "exec", Arity: -2, Class: Write}

// watch is what WATCH sends to the leader. The reply is an index, followed by 1 for each key that
// exists and 0 for each that does not.
var watch = row("watch", -2, Read, "", allKeys(looks), "", "", "", "", runWatch)

// Watched is the result of WATCH for one key.
type Watched struct {
	Key     []byte // as it is stored, if its database is not 0
	Index   uint64
	Existed bool
}

// differs reports whether the result of a lookup shows that the key has changed.
func (w *Watched) differs(meta Meta, found bool) bool {
	return found != w.Existed || found && meta.Version > w.Index
}

// WatchCall returns a call that asks for the state of keys.
func WatchCall(keys [][]byte) Call {
	return Call{Spec: watch, Args: append([][]byte{[]byte(watch.Name)}, keys...)}
}

// ParseWatched reads the reply to a WatchCall. It returns false if the reply is an error.
func ParseWatched(keys [][]byte, r *Reply) ([]Watched, bool) {
	if r.kind != KindArray || len(r.elems) != len(keys)+1 {
		return nil, false
	}
	watched := make([]Watched, len(keys))
	for i, key := range keys {
		watched[i] = Watched{Key: key, Index: uint64(r.elems[0].num), Existed: r.elems[i+1].num != 0}
	}
	return watched, true
}

func runWatch(tx Tx, args [][]byte) Reply {
	out := make([]Reply, 1, len(args))
	out[0] = Int(int64(tx.Index())) // before the keys are read
	for _, key := range args[1:] {
		_, found := tx.Lookup(key)
		exists := Int(0)
		if found {
			exists = Int(1)
		}
		out = append(out, exists)
	}
	return Array(out...)
}

// anyChanged reports whether a watched key was written after its WATCH.
func anyChanged(tx Tx, watched []Watched) bool {
	var doubtful map[string]uint64
	for _, w := range watched {
		meta, found := tx.Lookup(w.Key)
		switch {
		case w.differs(meta, found):
			return true
		case !found && tx.WrittenSince(w.Key, w.Index):
			if doubtful == nil {
				doubtful = map[string]uint64{}
			}
			doubtful[string(w.Key)] = w.Index
		}
	}
	if doubtful == nil {
		return false
	}
	leader := tx.Env().Leader
	return leader == nil || leader.FindWrite(doubtful)
}

// TransactionCall combines several calls of the classes Read, ReadAll and Write into one. The reply
// is an array with the reply to each call, NilArray if a watched key has changed, or an error if
// nothing was applied.
func TransactionCall(watched []Watched, calls []Call) Call {
	header := binary.AppendUvarint(nil, uint64(len(watched)))
	total := 2 + len(watched)
	for i := range calls {
		total += len(calls[i].Args)
	}
	args := make([][]byte, 2, total)
	for i := range watched {
		mark := watched[i].Index << 1
		if watched[i].Existed {
			mark |= 1
		}
		header = binary.AppendUvarint(header, mark)
		args = append(args, watched[i].Key)
	}
	header = binary.AppendUvarint(header, uint64(len(calls)))
	for i := range calls {
		header = binary.AppendUvarint(header, uint64(len(calls[i].Args)))
		args = append(append(args, calls[i].sentName()), calls[i].Args[1:]...)
	}
	args[0], args[1] = []byte(transaction.Name), header
	return Call{Spec: transaction, Args: args}
}

// IsTransaction reports whether the call carries the commands of an EXEC.
func (c *Call) IsTransaction() bool { return c.Spec == transaction || c.Spec == readPreview }

// Queued returns the calls of a transaction, and nil for any other call.
func (c *Call) Queued() []Call {
	if !c.IsTransaction() {
		return nil
	}
	t, _ := parseTransaction(c.Args) // Run reports the error
	return t.calls
}

// WithQueued returns a transaction with other calls in place of those that Queued returns. They
// must be the same commands.
func (c Call) WithQueued(calls []Call) Call {
	if t, err := parseTransaction(c.Args); err == nil { // otherwise Run reports the error
		c.Args = t.mode.Call(t.watched, calls).Args
	}
	return c
}

// parsedTransaction has the arguments of TxMode.Call.
type parsedTransaction struct {
	mode    TxMode
	watched []Watched
	calls   []Call
}

// parseTransaction is the inverse of TxMode.Call.
func parseTransaction(args [][]byte) (t parsedTransaction, err error) {
	d, rest := decoder{rest: args[1]}, args[2:]
	take := func(n uint64) [][]byte {
		if n > uint64(len(rest)) {
			d.fail(errTruncated)
			return nil
		}
		taken := rest[:n:n]
		rest = rest[n:]
		return taken
	}
	for _, key := range take(d.uvarint()) {
		mark := d.uvarint()
		t.watched = append(t.watched, Watched{Key: key, Index: mark >> 1, Existed: mark&1 != 0})
	}
	n := d.count(1)
	calls := make([]Call, 0, min(n, len(rest)))
	for range n {
		args := take(d.uvarint())
		if d.err != nil {
			break
		}
		if last := len(calls) - 1; last >= 0 && calls[last].isNamedAs(args) {
			calls = append(calls, Call{Spec: calls[last].Spec, Args: args})
			continue
		}
		call, err := newCall(args)
		if err == nil && (!call.Spec.Class.Data() || call.IsTransaction() || call.Spec == watch) {
			err = errors.New(call.Spec.Name + " is no command on data")
		}
		if err != nil {
			return t, err
		}
		calls = append(calls, call)
	}
	if len(rest) > 0 {
		d.fail(fmt.Errorf("%d arguments too many", len(rest)))
	}
	t.calls = calls
	if len(d.rest) == 1 && d.rest[0] > byte(TxPlain) && d.rest[0] <= byte(txReadPreview) {
		t.mode = TxMode(d.byte())
	}
	return t, d.end()
}

// isNamedAs reports whether args are another call of the same command, so that nobody needs to look
// it up. It says no to a subcommand, and to a name that carries more.
func (c *Call) isNamedAs(args [][]byte) bool {
	return len(args) == len(c.Args) && bytes.Equal(args[0], c.Args[0]) && len(args[0]) == len(c.Spec.Name) && c.Spec.Subs == nil
}

// errTransaction begins the reply to a transaction that cannot be parsed.
const errTransaction = "ERR not applied: transaction: "

func runTransaction(tx Tx, scripts Interpreter, args [][]byte) Reply {
	t, err := parseTransaction(args)
	if err != nil {
		return Err(errTransaction + err.Error())
	}
	if t.mode >= TxPreview {
		return runPreview(tx, scripts, &t)
	}
	if onlyRead(t.calls) {
		noteRead(tx)
	}
	if anyChanged(tx, t.watched) {
		return NilArray()
	}
	b := boundTransaction(tx)
	reply := t.runCalls(b, scripts)
	if b.refusal != nil {
		return *b.refusal
	}
	return reply
}

// runCalls runs the commands, and takes them back if the mode or a limit of b says so. The reply
// counts only if b has no refusal.
func (t *parsedTransaction) runCalls(b *Bounded, scripts Interpreter) Reply {
	tx, calls := b.Tx, t.calls
	if !slices.ContainsFunc(calls, mayFill) {
		claimOf(tx).Raise(headroom.Tolerated)
	}
	replies := make([]Reply, len(calls))
	ahead := lookAhead{planner: tx.Env().Leader}
	b.writes = min(len(calls), expectedWrites)
	var i int
	failed := false
	tx.Try(func() (keep bool) {
		run := func() bool { replies[i] = calls[i].Run(b, scripts); return true }
		for i = range calls {
			if i%txenv.PrefetchKeys == 0 {
				ahead.prefetch(calls[i:])
			}
			tx.Try(run)
			b.addReply(&replies[i])
			failed = t.mode != TxPlain && replies[i].IsErr()
			if failed || b.refusal != nil {
				return false
			}
		}
		return t.mode < TxPreview
	})
	if !failed || b.refusal != nil {
		return Array(replies...)
	}
	// The error may say that a key is missing. If that has expired, it must stay deleted.
	for at := range calls[i].Spec.KeysOf(calls[i].Args) {
		tx.Lookup(keyspace.InDatabase(calls[i].DB, calls[i].Args[at]))
	}
	return Rollback(i, replies[i])
}

// lookAhead lets the waits for memory overlap, which are a fifth of what a wide transaction costs.
type lookAhead struct {
	planner txenv.Leader // may be nil
	keys    [][]byte
}

// prefetch announces the first key of each of the next calls, unless only a few calls are left.
func (l *lookAhead) prefetch(calls []Call) {
	if l.planner == nil || len(calls) < txenv.PrefetchKeys {
		return
	}
	l.keys = l.keys[:0]
	for i := range calls[:txenv.PrefetchKeys] {
		c := &calls[i]
		if at := c.Spec.FirstKey; at > 0 && at < len(c.Args) {
			l.keys = append(l.keys, keyspace.InDatabase(c.DB, c.Args[at]))
		}
	}
	l.planner.Prefetch(l.keys)
}

// writes is false for EVAL_RO and FCALL_RO too, although the leader runs them among the writes.
func (c *Call) writes() bool {
	return c.Spec.Class == Write && (!c.Spec.Script || !c.Spec.has("readonly"))
}

func onlyRead(calls []Call) bool {
	return !slices.ContainsFunc(calls, func(c Call) bool { return c.writes() })
}

// isReadingTransaction reports whether the call is a transaction that can keep no write.
func (c *Call) isReadingTransaction() bool {
	return c.IsPreview() || c.Spec == transaction && onlyRead(c.Queued())
}

// noteRead tells the proposer, if that runs the command, that it needs no log entry.
func noteRead(tx Tx) { tx.Env().OnlyReads = true }

// mayFill reports whether Redis would refuse a call, or might, at its limit on memory.
func mayFill(c Call) bool { return c.Spec.Class == Write && !c.Spec.Is(takenWhenFull) }
