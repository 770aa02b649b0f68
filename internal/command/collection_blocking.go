package command

// This file says what a command that waits needs, and has those of lists and sorted sets. The
// waiting itself is in package dispatch.

import (
	"math"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

var blockingRows = slices.Concat(
	typed("list",
		row("blpop", -3, Write, "write blocking", keysAt(1, -2, 1, takes), "", "2.0.0", "key [key ...] timeout", "Pop the first element of one of several lists, or wait for one.", poppingFirst(left), awaits(keyspace.List, lastTimeout), waitDiffers),
		row("brpop", -3, Write, "write blocking", keysAt(1, -2, 1, takes), "", "2.0.0", "key [key ...] timeout", "Pop the last element of one of several lists, or wait for one.", poppingFirst(right), awaits(keyspace.List, lastTimeout), waitDiffers),
		row("blmpop", -5, Write, "write blocking", counted(2, takes), "", "7.0.0", "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Like LMPOP, but wait for an element.", runBLMPop, awaits(keyspace.List, multiPopTimeout("LEFT", "RIGHT")), waitDiffers),
		row("blmove", 6, Write, "write denyoom blocking", twoKeys(takes, appends), "", "6.2.0", "source destination LEFT|RIGHT LEFT|RIGHT timeout", "Like LMOVE, but wait for an element.", runBLMove, awaitsSource(moveTimeout), waitDiffers),
		row("brpoplpush", 4, Write, "write denyoom blocking", twoKeys(takes, appends), "", "2.2.0", "source destination timeout", "Like RPOPLPUSH, but wait for an element.", runBRPopLPush, awaitsSource(lastTimeout), waitDiffers),
	),
	typed("sorted-set",
		row("bzpopmin", -3, Write, "write blocking fast", keysAt(1, -2, 1, takes), "", "5.0.0", "key [key ...] timeout", "Pop the member with the lowest score from one of several sorted sets, or wait for one.", poppingFirstScore(false), awaits(keyspace.SortedSet, lastTimeout), waitDiffers),
		row("bzpopmax", -3, Write, "write blocking fast", keysAt(1, -2, 1, takes), "", "5.0.0", "key [key ...] timeout", "Pop the member with the highest score from one of several sorted sets, or wait for one.", poppingFirstScore(true), awaits(keyspace.SortedSet, lastTimeout), waitDiffers),
		row("bzmpop", -5, Write, "write blocking", counted(2, takes), "", "7.0.0", "timeout numkeys key [key ...] MIN|MAX [COUNT count]", "Like ZMPOP, but wait for a member.", runBZMPop, awaits(keyspace.SortedSet, multiPopTimeout("MIN", "MAX")), waitDiffers),
	),
)

var waitDiffers = differs("Blocked clients are served in order on each node, and in random order across nodes.")

// blocks is the option of a command that can wait for its keys, such as BLPOP. The row's Run never
// waits: it answers nil if there is nothing.
type blocks struct {
	// timeout returns how long the call may wait; 0 is for ever. It returns false for a call that
	// does not wait. If it ends with panic(reply), Run must end with the same reply.
	timeout func(args [][]byte) (d time.Duration, ok bool)
	// ready returns how many such calls the key args[i] could serve now. It only reads. If it ends
	// with panic(reply), Run is tried. Only commands of class Write need it.
	ready func(tx Tx, args [][]byte, i int) int
	// queue, if set, tells apart the calls that wait for one key but do not compete.
	queue func(args [][]byte) []byte
	// pin, if set, runs once, and returns the arguments for all attempts. It only reads.
	pin func(tx Tx, args [][]byte) [][]byte

	// only, if set, is the type that the call waits for. A key that gets another type during the
	// wait counts as missing.
	only     keyspace.Kind
	firstKey bool // the call waits only for its first key
	// ignore, if set, returns a function that changes args so that the key args[i] adds nothing to
	// the reply. A call that takes from the first key that has something needs none.
	ignore func(args [][]byte) func(i int)
}

func (b blocks) apply(s *Spec) { s.blocks = &b }

// awaits is the option of a command that waits for a member of a list or a sorted set.
func awaits(kind keyspace.Kind, timeout func(args [][]byte) time.Duration) blocks {
	return blocks{
		timeout: func(args [][]byte) (time.Duration, bool) { return timeout(args), true },
		ready:   func(tx Tx, args [][]byte, i int) int { return lengthOf(openCollection(tx, args[i], kind), kind) },
		only:    kind,
	}
}

func awaitsSource(timeout func(args [][]byte) time.Duration) blocks {
	b := awaits(keyspace.List, timeout)
	b.firstKey = true
	return b
}

// parseTimeout reads a number of seconds, and rounds it up to milliseconds.
func parseTimeout(arg []byte) time.Duration {
	f, ok := parseFloat(arg)
	if !ok {
		panic(Err("ERR timeout is not a float or out of range"))
	}
	seconds, _ := f.Float64()
	switch ms := math.Ceil(seconds * 1000); {
	case ms < 0:
		panic(Err("ERR timeout is negative"))
	case ms >= math.MaxInt64:
		panic(Err("ERR timeout is out of range"))
	case ms > float64(math.MaxInt64/time.Millisecond/2): // more than a century
		return 0
	default:
		return time.Duration(ms) * time.Millisecond
	}
}

func lastTimeout(args [][]byte) time.Duration { return parseTimeout(args[len(args)-1]) }

// moveTimeout and multiPopTimeout check the other arguments first: a wrong call must not wait.
func moveTimeout(args [][]byte) time.Duration {
	parseEnd(args[3])
	parseEnd(args[4])
	return lastTimeout(args)
}

func multiPopTimeout(first, last string) func(args [][]byte) time.Duration {
	return func(args [][]byte) time.Duration {
		parseMultiPop(args[2:], first, last)
		return parseTimeout(args[1])
	}
}

func poppingFirst(end listEnd) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		lastTimeout(args)
		if c := firstOf(tx, keyspace.List, args[1:len(args)-1]); c != nil {
			return Array(Bulk(c.key), end.takeOne(tx, c))
		}
		return NilArray()
	}
}

func poppingFirstScore(highest bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		lastTimeout(args)
		if c := firstOf(tx, keyspace.SortedSet, args[1:len(args)-1]); c != nil {
			return takeScore(tx, c, highest, Bulk(c.key))
		}
		return NilArray()
	}
}

func runBLMPop(tx Tx, args [][]byte) Reply {
	p := parseMultiPop(args[2:], "LEFT", "RIGHT")
	parseTimeout(args[1])
	return popLists(tx, p)
}

func runBZMPop(tx Tx, args [][]byte) Reply {
	p := parseMultiPop(args[2:], "MIN", "MAX")
	parseTimeout(args[1])
	return popSorted(tx, p)
}

func runBLMove(tx Tx, args [][]byte) Reply {
	moveTimeout(args)
	return runLMove(tx, args)
}

func runBRPopLPush(tx Tx, args [][]byte) Reply {
	lastTimeout(args)
	return runRPopLPush(tx, args)
}

// Wait describes a call that waits until it has something to answer, such as BLPOP. Running the
// call is one attempt, which answers nil if there is nothing.
type Wait struct {
	Timeout time.Duration // 0 is for ever
	Keys    [][]byte      // as the client names them; only a change of these can end the wait
	// Line is the same for all calls that take the same things from a key. It is empty for a call
	// that takes nothing, because it only reads.
	Line string

	call Call
	at   []int // the positions of Keys
}

// Wait returns how the call waits. It returns nil if the call does not wait, or has a wrong
// argument, which Run will report.
func (c *Call) Wait() *Wait {
	if c.Spec.blocks == nil {
		return nil
	}
	return newWait(*c)
}

func newWait(c Call) *Wait {
	b, w, waits := c.Spec.blocks, &Wait{call: c}, false
	if fails(func() { w.Timeout, waits = b.timeout(c.Args) }) || !waits {
		return nil
	}
	if c.Spec.Class == Write {
		if w.Line = c.Spec.Group; b.queue != nil {
			w.Line += " " + string(b.queue(c.Args))
		}
	}
	seen := map[string]bool{}
	for i := range c.Spec.KeysOf(c.Args) {
		if key := c.Args[i]; !seen[string(key)] {
			seen[string(key)] = true
			w.Keys, w.at = append(w.Keys, key), append(w.at, i)
		}
		if b.firstKey {
			break
		}
	}
	return w
}

// fails reports whether fn ends with panic(reply).
func fails(fn func()) (failed bool) {
	defer func() {
		if reason := recover(); reason != nil {
			if _, failed = reason.(Reply); !failed {
				panic(reason)
			}
		}
	}()
	fn()
	return false
}

// reading returns a call that runs fn in place of the command. It has no binary form, so it must be
// evaluated on this node.
func (w *Wait) reading(fn func(tx Tx, args [][]byte) Reply) Call {
	call := w.call
	call.ticket = nil
	call.Spec = &Spec{Name: call.Spec.Name, Class: Read, keys: call.Spec.keys, Run: fn}
	return call
}

// Pin returns a read for this node's own store that must run once, on up-to-date data, before the
// first attempt. It passes the arguments for all attempts to use. Most calls need none.
func (w *Wait) Pin(use func(args [][]byte)) (read Call, needed bool) {
	pin := w.call.Spec.blocks.pin
	return w.reading(func(tx Tx, args [][]byte) Reply {
		use(pin(tx, args))
		return OK()
	}), pin != nil
}

// Probe returns a read for this node's own store that tells whether an attempt is worth a log
// entry. It passes each key that could serve such calls to found: its place in Keys, how many calls
// it could serve, and its revision. If the read answers an error, the attempt must be made at once.
// The parameter first says that the call has not waited yet.
func (w *Wait) Probe(first bool, found func(key, calls int, revision uint64)) Call {
	b := w.call.Spec.blocks
	return w.reading(func(tx Tx, args [][]byte) Reply {
		holdSnapshot(tx)
		if first && spent(tx, w.call.ticket) {
			return Err("ERR the receipt has the reply")
		}
		for key, i := range w.at {
			meta, _ := tx.Lookup(args[i])
			if !first && b.only != keyspace.String && meta.Kind.Type() != b.only {
				continue
			}
			if calls := b.ready(tx, args, i); calls > 0 {
				found(key, calls, meta.Version)
			}
		}
		return OK()
	})
}

// Narrow returns a read for this node's own store. It is for a call that has waited, and whose
// attempt has then met a key of another type. If such keys count as missing, it passes arguments
// without them to use, or nil if no key is left. Otherwise the error stands, and use is not called.
func (w *Wait) Narrow(current [][]byte, use func(args [][]byte)) Call {
	b := w.call.Spec.blocks
	return w.reading(func(tx Tx, _ [][]byte) Reply {
		var usable []byte
		var others []int
		for i := range w.call.Spec.KeysOf(current) {
			switch meta, found := tx.Lookup(current[i]); {
			case !found:
			case meta.Kind.Type() != b.only:
				others = append(others, i)
			case usable == nil: // the first, so that the keys keep their order
				usable = current[i]
			}
			if b.firstKey {
				break
			}
		}
		switch {
		case b.only == keyspace.String || b.firstKey && usable != nil: // the error is about the group, or the destination
		case usable == nil:
			use(nil)
		default:
			use(b.replace(current, others, usable))
		}
		return OK()
	})
}

// replace returns a copy of args in which the keys at some positions are without effect, because
// another key of the call stands there.
func (b *blocks) replace(args [][]byte, positions []int, key []byte) [][]byte {
	args = slices.Clone(args)
	ignore := func(int) {}
	if b.ignore != nil {
		ignore = b.ignore(args)
	}
	for _, i := range positions {
		args[i] = key
		ignore(i)
	}
	return args
}

// IsWrongType reports whether a command has met a key of another type than it needs.
func IsWrongType(r *Reply) bool { return r.Cause() == refusal.WrongType }

// Spent returns a read for this node's own store, which the caller may evaluate again and again. It
// answers 1 if another copy of the call has used its ticket, or the slot has gone on.
func (w *Wait) Spent() Call {
	var unspent uint64 // the version of the receipt that was read last; it may have a long reply
	return w.reading(func(tx Tx, _ [][]byte) Reply {
		meta, found := tx.Lookup(w.call.ticket.Key)
		if found && meta.Version != unspent && spent(tx, w.call.ticket) {
			return Int(1)
		}
		unspent = meta.Version
		return Int(0)
	})
}

// spent reports whether a ticket has its receipt already.
func spent(tx Tx, t *receipt.Ticket) bool {
	if t == nil {
		return false
	}
	value, _, found := fetch(tx, t.Key)
	last, err := receipt.Parse(value)
	return found && (err != nil || last.Number >= t.Number)
}
