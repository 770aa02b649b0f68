package model

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// Connection says which replies one connection must get to WATCH, UNWATCH, each kind of MULTI,
// EXEC, DISCARD, SELECT, RESET and AUTH, and to GET, SET, INCR and DEL between them. It takes any
// other command for unknown. It shares no code with the product.
type Connection struct {
	values  map[place]string
	db      string
	watched map[place]*watch
	// previewed has the keys that a preview has set. It watches those that it has also read, which
	// only the node knows. mayAbort says that one of them was written since.
	previewed map[place]bool
	mayAbort  bool
	// missing says that a missing key is watched, and needless that the last EXEC was aborted
	// although no key was written.
	missing, needless bool

	multi  Multi // Alone outside a transaction
	broken bool
	queued [][]string
}

type place struct{ db, key string }

// watch says whether a key existed when it was first watched, and whether it was written since.
type watch struct{ existed, written bool }

// NewConnection returns the model of a new connection, whose keys are all missing.
func NewConnection() *Connection {
	return &Connection{values: map[place]string{}, db: "0", watched: map[place]*watch{}, previewed: map[place]bool{}}
}

// ErrNeedlessAbort means that EXEC was aborted with a missing key watched, although no watched key
// was written. Only a leader that has lost the log since the WATCH may do that. The model goes on.
var ErrNeedlessAbort = errors.New("EXEC was aborted, although no watched key was written")

// Watches reports whether any key is watched.
func (c *Connection) Watches() bool { return len(c.watched)+len(c.previewed) > 0 }

// Beside notes a SET or a DEL of another connection.
func (c *Connection) Beside(db string, args []string) { c.onKey(db, args) }

// Explain runs a command, and returns how a node's reply differs from the model's. Of an error, it
// compares only the code.
func (c *Connection) Explain(args []string, got any) error {
	got = withoutMessages(got)
	c.needless = false
	if want := c.answer(args, got == nil); !reflect.DeepEqual(got, want) {
		return fmt.Errorf("the reply to %q is %s, and not %s", args, show(got), show(want))
	}
	if c.needless {
		return ErrNeedlessAbort
	}
	return nil
}

// withoutMessages leaves the code of each error, and of a rollback also the index and its code.
func withoutMessages(reply any) any {
	switch reply := reply.(type) {
	case harness.RedisError:
		words, keep := strings.Split(string(reply), " "), 1
		if words[0] == "ROLLBACK" {
			keep = min(3, len(words))
		}
		return harness.RedisError(strings.Join(words[:keep], " "))
	case []any:
		list := make([]any, len(reply))
		for i := range reply {
			list[i] = withoutMessages(reply[i])
		}
		return list
	}
	return reply
}

const refused = harness.RedisError("ERR")

func (c *Connection) answer(args []string, gotNil bool) any {
	inMulti := c.multi != Alone
	switch args[0] {
	case "GET", "SET", "INCR", "DEL", "SELECT", "UNWATCH":
		if !inMulti {
			return c.run(args)
		}
		if args[0] == "UNWATCH" && c.multi.MayTakeBack() {
			break // nothing could take it back
		}
		c.queued = append(c.queued, args)
		return harness.SimpleString("QUEUED")
	case "WATCH", "MULTI":
		if !inMulti {
			return c.run(args)
		}
		if args[0] == "MULTI" && (len(args) > 1 || c.multi.MayTakeBack()) {
			break // the next commands would run in another mode than their client expects
		}
		return refused
	case "EXEC":
		if !inMulti {
			return refused
		}
		defer c.endTransaction(c.multi == Preview)
		return c.exec(gotNil)
	case "DISCARD":
		if !inMulti {
			return refused
		}
		c.endTransaction(false)
		return harness.OK
	case "AUTH": // only after RESET
		return harness.OK
	case "RESET":
		c.endTransaction(false)
		c.db = "0"
		return harness.SimpleString("RESET")
	}
	c.broken = inMulti
	return refused
}

func (c *Connection) exec(gotNil bool) any {
	if c.broken {
		return harness.RedisError("EXECABORT")
	}
	if c.aborts(gotNil) {
		return nil
	}
	trial := &Connection{values: maps.Clone(c.values), db: c.db}
	replies := []any{}
	for i, args := range c.queued {
		if c.multi == Preview && args[0] != "SELECT" {
			c.preview(args[0], place{trial.db, args[1]})
		}
		reply := trial.run(args)
		if reply == refused && c.multi.MayTakeBack() {
			return rollback(i, refused)
		}
		replies = append(replies, reply)
	}
	if c.multi != Preview {
		c.values, c.db = trial.values, trial.db
	}
	return replies
}

// aborts reports whether EXEC must get nil, or has got nil and may.
func (c *Connection) aborts(gotNil bool) bool {
	for at, w := range c.watched {
		_, exists := c.values[at]
		looksTheSame := !exists && !w.existed // which is enough for a preview
		if w.written && (gotNil || c.multi != Preview || !looksTheSame) {
			return true
		}
	}
	c.needless = gotNil && !c.mayAbort && c.missing && c.multi != Preview
	return gotNil && (c.mayAbort || c.needless)
}

// preview watches the key of a command.
func (c *Connection) preview(name string, at place) {
	if name != "SET" {
		c.watch(at)
		return
	}
	_, exists := c.values[at]
	c.previewed[at], c.missing = true, c.missing || !exists
}

func (c *Connection) run(args []string) any {
	switch args[0] {
	case "MULTI":
		c.multi = Multi(strings.Join(args, " "))
	case "SELECT":
		c.db = args[1]
	case "UNWATCH":
		c.unwatch()
	case "WATCH":
		for _, key := range args[1:] {
			c.watch(place{c.db, key})
		}
	default:
		return c.onKey(c.db, args)
	}
	return harness.OK
}

func (c *Connection) watch(at place) {
	if c.watched[at] != nil {
		return
	}
	_, exists := c.values[at]
	c.watched[at], c.missing = &watch{existed: exists}, c.missing || !exists
}

func (c *Connection) unwatch() {
	clear(c.watched)
	clear(c.previewed)
	c.missing, c.mayAbort = false, false
}

func (c *Connection) endTransaction(keepWatches bool) {
	if !keepWatches {
		c.unwatch()
	}
	c.multi, c.broken, c.queued = Alone, false, nil
}

func (c *Connection) onKey(db string, args []string) (reply any) {
	at := place{db, args[1]}
	value, exists := c.values[at]
	switch {
	case args[0] == "GET" && exists:
		return value
	case args[0] == "GET":
		return nil
	case args[0] == "SET":
		c.values[at], reply = args[2], harness.OK
	case args[0] == "INCR":
		n, err := strconv.ParseInt(cmp.Or(value, "0"), 10, 64)
		if err != nil {
			return refused
		}
		c.values[at], reply = strconv.FormatInt(n+1, 10), n+1
	case !exists:
		return int64(0)
	default:
		delete(c.values, at)
		reply = int64(1)
	}
	if w := c.watched[at]; w != nil {
		w.written = true
	}
	c.mayAbort = c.mayAbort || c.previewed[at]
	return reply
}
