package model

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// Connection says which replies one connection must get to WATCH, UNWATCH, MULTI, EXEC, DISCARD,
// SELECT, RESET and AUTH, and to GET, SET and DEL between them. It takes any other command for
// unknown. It shares no code with the product.
type Connection struct {
	values  map[place]string
	db      string
	watched map[place]bool // true if the key was written after its first WATCH
	// missing says that a missing key is watched, and needless that the last EXEC was aborted
	// although no key was written.
	missing, needless bool

	inMulti, broken bool
	queued          [][]string
}

type place struct{ db, key string }

// NewConnection returns the model of a new connection, whose keys are all missing.
func NewConnection() *Connection {
	return &Connection{values: map[place]string{}, db: "0", watched: map[place]bool{}}
}

// ErrNeedlessAbort means that EXEC was aborted with a missing key watched, although no watched key
// was written. Only a leader that has lost the log since the WATCH may do that. The model goes on.
var ErrNeedlessAbort = errors.New("EXEC was aborted, although no watched key was written")

// Watches reports whether any key is watched.
func (c *Connection) Watches() bool { return len(c.watched) > 0 }

// Beside notes a SET or a DEL of another connection.
func (c *Connection) Beside(db string, args []string) { c.onKey(db, args) }

// Explain runs a command, and returns how a node's reply differs from the model's. Of an error, it
// compares only the code.
func (c *Connection) Explain(args []string, got any) error {
	if text, failed := got.(harness.RedisError); failed {
		code, _, _ := strings.Cut(string(text), " ")
		got = harness.RedisError(code)
	}
	c.needless = false
	if want := c.answer(args, got == nil); !reflect.DeepEqual(got, want) {
		return fmt.Errorf("the reply to %q is %s, and not %s", args, show(got), show(want))
	}
	if c.needless {
		return ErrNeedlessAbort
	}
	return nil
}

func (c *Connection) answer(args []string, gotNil bool) any {
	const refused = harness.RedisError("ERR")
	switch args[0] {
	case "GET", "SET", "DEL", "SELECT", "UNWATCH":
		if !c.inMulti {
			return c.run(args)
		}
		c.queued = append(c.queued, args)
		return harness.SimpleString("QUEUED")
	case "WATCH", "MULTI":
		if c.inMulti {
			return refused
		}
		return c.run(args)
	case "EXEC", "DISCARD":
		if !c.inMulti {
			return refused
		}
		defer c.endTransaction()
		if args[0] == "DISCARD" {
			return harness.OK
		}
		return c.exec(gotNil)
	case "AUTH": // only after RESET
		return harness.OK
	case "RESET":
		c.endTransaction()
		c.db = "0"
		return harness.SimpleString("RESET")
	}
	c.broken = c.inMulti
	return refused
}

func (c *Connection) exec(gotNil bool) any {
	if c.broken {
		return harness.RedisError("EXECABORT")
	}
	for _, written := range c.watched {
		if written {
			return nil
		}
	}
	if c.missing && gotNil {
		c.needless = true
		return nil
	}
	replies := []any{}
	for _, args := range c.queued {
		replies = append(replies, c.run(args))
	}
	return replies
}

func (c *Connection) run(args []string) any {
	switch args[0] {
	case "MULTI":
		c.inMulti = true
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
	if _, known := c.watched[at]; known {
		return
	}
	_, exists := c.values[at]
	c.watched[at], c.missing = false, c.missing || !exists
}

func (c *Connection) unwatch() {
	clear(c.watched)
	c.missing = false
}

func (c *Connection) endTransaction() {
	c.unwatch()
	c.inMulti, c.broken, c.queued = false, false, nil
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
	case !exists:
		return int64(0)
	default:
		delete(c.values, at)
		reply = int64(1)
	}
	if _, known := c.watched[at]; known {
		c.watched[at] = true
	}
	return reply
}
