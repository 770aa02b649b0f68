package dispatch

import (
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Limits of CHANGES.
const (
	defaultEvents = 1_000
	maxEvents     = 10_000
	maxWatched    = 1_024 // keys and prefixes together
	maxBlock      = 24 * time.Hour
)

// watch has the arguments of CHANGES.
type watch struct {
	after          uint64
	resumes        bool // after is from the client
	blocks         bool
	deadline       time.Time // zero: none
	limits         feed.Limits
	keys, prefixes [][]byte
}

// changes answers CHANGES.
func (c *Client) changes(r Request) (reply command.Reply) {
	w, refused := parseWatch(r.call.Args)
	if refused != nil {
		return *refused
	}
	if w.blocks {
		defer c.endWait(&reply)
	}
	if len(w.keys)+len(w.prefixes) == 0 { // all keys, so the user must be allowed to read them all
		w.prefixes = [][]byte{{}}
		r.call.Args = append(slices.Clip(r.call.Args), []byte("PREFIX"), []byte{})
	}
	if refused := c.beginWatch(&r, &w); refused != nil {
		return *refused
	}
	w.limits.ValueAt = c.valueAt
	events, refused := c.awaitEvents(&r, &w)
	if refused != nil {
		return *refused
	}
	// The rights are checked after the events were read, so no event is newer than these rights.
	// Users and events come from the same log, so the leader need not be asked for the users.
	c.Look()
	if refused := c.Readmit(&r); refused != nil {
		return *refused
	}
	cursor := command.BulkString(feed.Cursor(w.after))
	if !w.limits.Attributes {
		return command.Array(cursor, eventsReply(events, nil))
	}
	return c.d.backend.Peek(command.ChangeDetails(func(d command.Details) command.Reply {
		return command.Array(cursor, eventsReply(events, &d))
	}))
}

// valueAt is feed.Limits.ValueAt. The store has applied the entries that the feed returns.
func (c *Client) valueAt(key, head []byte, revision uint64) ([]byte, error) {
	db, key, _ := keyspace.SplitDatabase(key)
	call := command.ValueAt(key, head, revision)
	call.DB = db
	reply := c.d.backend.Peek(call)
	if reply.IsErr() {
		return nil, errors.New(reply.Text())
	}
	return reply.Bytes(), nil
}

// beginWatch checks a watch, and finds its first position.
func (c *Client) beginWatch(r *Request, w *watch) *command.Reply {
	f, ok := c.d.backend.Feed()
	if !ok {
		return &errNoFeed
	}
	if refused := c.Readmit(r); refused != nil {
		return refused
	}
	if refused := c.Check(*r); refused != nil {
		return refused
	}
	if !w.resumes || w.after > f.Applied() {
		if err := c.holdCutOff(f, f.Freshen(c.ctx)); err != nil {
			return c.feedFailed(err)
		}
		applied := f.Applied()
		if w.after > applied {
			return new(command.Err("ERR the cursor is ahead of this cluster, which is at " + feed.Cursor(applied) + ": it is from another cluster, or from before a restore"))
		}
		if !w.resumes {
			w.after = applied
		}
	}
	return nil
}

// awaitEvents returns the next events, and moves the watch past them.
func (c *Client) awaitEvents(r *Request, w *watch) (events []feed.Event, refused *command.Reply) {
	f, filter := c.d.Feed(), feed.NewFilterIn(r.call.DB, w.keys, w.prefixes)
	for again := true; again; {
		var err error
		end := f.Applied()
		events, w.after, err = f.Read(filter, w.after, w.limits)
		if old := (*feed.TooOldError)(nil); errors.As(err, &old) {
			// In an outage, the nodes that have the history may only be down.
			if err := c.holdCutOff(f, f.Current(c.ctx)); err != nil {
				return nil, c.feedFailed(err)
			}
			return nil, new(command.Err("TOOOLD " + feed.Cursor(old.Oldest) + " is the oldest cursor that this node's log has: list the keys again, or ask another node"))
		}
		switch {
		case err != nil: // this node cannot read its log, which is no reason for the program to end
			c.interrupted = !c.FailFast
			return nil, c.feedFailed(err)
		case len(events) > 0:
			return events, nil
		case !w.blocks || w.after < end: // a long search reports its progress
			again = false
		default:
			if w.after, again, refused = c.Wait(r, filter, w.after, w.deadline); refused != nil {
				return nil, refused
			}
		}
	}
	if err := c.holdCutOff(f, f.Freshen(c.ctx)); err != nil { // "nothing has changed" is a read
		return nil, c.feedFailed(err)
	}
	// This node may have caught up just now. An error here comes again with the next call.
	events, w.after, _ = f.Read(filter, w.after, w.limits)
	return events, nil
}

func parseWatch(args [][]byte) (w watch, refused *command.Reply) {
	w.limits.Events = defaultEvents
	for i := 1; i < len(args); i++ {
		if command.IsWord(args[i], "NOVALUES") {
			w.limits.NoValues = true
			continue
		}
		if command.IsWord(args[i], "DETAILS") {
			w.limits.Attributes = true
			continue
		}
		if i++; i == len(args) {
			return w, new(command.Err("ERR syntax error"))
		}
		if problem := w.set(args[i-1], args[i]); problem != "" {
			return w, new(command.Err("ERR " + problem))
		}
	}
	return w, nil
}

// set takes one option, or returns what is wrong with it.
func (w *watch) set(option, arg []byte) (problem string) {
	n, isNumber := command.ParseInt(arg)
	switch isKey := command.IsWord(option, "KEY"); {
	case command.IsWord(option, "AFTER"):
		if w.after, w.resumes = feed.ParseCursor(arg); !w.resumes {
			return "invalid cursor: use one that CHANGES has returned, or the revision of a RANGE"
		}
	case command.IsWord(option, "BLOCK"):
		if !isNumber || n < 0 || n > maxBlock.Milliseconds() {
			return "BLOCK must be a number of milliseconds up to 86400000, or 0 for no limit"
		}
		if w.blocks, w.deadline = true, (time.Time{}); n > 0 {
			w.deadline = time.Now().Add(time.Duration(n) * time.Millisecond)
		}
	case command.IsWord(option, "COUNT"):
		if !isNumber || n < 1 || n > maxEvents {
			return "COUNT must be a whole number from 1 to 10000"
		}
		w.limits.Events = int(n)
	case !isKey && !command.IsWord(option, "PREFIX"):
		return "syntax error"
	case len(w.keys)+len(w.prefixes) == maxWatched:
		return "CHANGES takes at most 1024 keys and prefixes"
	case keyspace.Reserved(arg):
		return "not applied: this key is reserved"
	case isKey && len(arg) == 0:
		return "not applied: a key must have at least one byte"
	case isKey:
		w.keys = append(w.keys, arg)
	default:
		w.prefixes = append(w.prefixes, arg)
	}
	return ""
}

// eventsReply returns a row for each event. details is nil unless the client has asked for them.
func eventsReply(events []feed.Event, details *command.Details) command.Reply {
	fields := 4
	if details != nil {
		fields += 2
	}
	rows, cells := make([]command.Reply, len(events)), make([]command.Reply, fields*len(events))
	for i, e := range events {
		row := cells[fields*i : fields*(i+1)]
		_, key, _ := keyspace.SplitDatabase(e.Key)
		row[0], row[1], row[2], row[3] = opWords[e.Op], command.Bulk(key), command.Nil(), command.Nil()
		if e.Value != nil && e.Op != feed.Attributes {
			row[2] = command.Bulk(e.Value)
		}
		if e.Revision != 0 {
			row[3] = command.Int(int64(e.Revision))
		}
		switch {
		case details == nil:
		case e.Op == feed.Set:
			row[4], row[5] = details.OfKey(e.Kind, e.ExpireAt)
		case e.Op == feed.Attributes:
			row[4], row[5] = details.OfAttributes(e.Value)
		default:
			row[4], row[5] = command.Nil(), command.Nil()
		}
		rows[i] = command.Array(row...)
	}
	return command.Array(rows...)
}

var opWords = [...]command.Reply{
	feed.Set: command.BulkString("set"), feed.Delete: command.BulkString("del"),
	feed.Expire: command.BulkString("expired"), feed.Flush: command.BulkString("flush"),
	feed.Attributes: command.BulkString("attributes"),
}
