package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/api/resp/internal/wire"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// transaction has the commands of a connection since MULTI, and the keys that the connection
// watches. The backend gets the commands only with EXEC.
type transaction struct {
	open    bool
	mode    command.TxMode
	broken  bool               // a command was refused, so EXEC discards the others
	queued  []dispatch.Request // including those about the connection or the node
	watched map[string]command.Watched
	// db is the database at MULTI. A queued SELECT applies at once to the commands that are queued
	// after it, but to the connection only when the transaction has run.
	db     int
	blind  bool // a WATCH failed
	asking int  // WATCH commands that wait in the batch
	bytes  int  // bytes of queued and watched
	copies int  // bytes of the keys of the map watched
	// checkedAt is the index of the last preview that has found all watched keys unchanged. It is 0
	// if there was none, or if WATCH has added keys since.
	checkedAt uint64
}

// end forgets the commands and, except after a preview, the watched keys.
func (t *transaction) end() {
	if t.mode != command.TxPreview {
		*t = transaction{}
		return
	}
	*t = transaction{watched: t.watched, blind: t.blind, copies: t.copies, checkedAt: t.checkedAt, bytes: t.watchedBytes()}
}

// add watches a key. If the key is watched already, the older state counts.
func (t *transaction) add(w command.Watched) {
	if _, known := t.watched[string(w.Key)]; known {
		return
	}
	if t.watched == nil {
		t.watched = map[string]command.Watched{}
	}
	w.Key = bytes.Clone(w.Key) // the original would keep its neighbors in memory
	t.watched[string(w.Key)] = w
	t.copies += len(w.Key)
}

// watchedBytes returns the memory of the watched keys as arguments.
func (t *transaction) watchedBytes() int { return t.copies + len(t.watched)*wire.ArgOverhead }

// watches reports whether the connection watches keys. If it does, no read may be stale. A stale
// read could return an older value than WATCH saw, and EXEC would still succeed.
func (t *transaction) watches() bool { return t.watched != nil || t.blind || t.asking > 0 }

// grow counts the memory of arguments that the transaction keeps. It returns false if they take
// more than limit.
func (t *transaction) grow(args [][]byte, limit int) bool {
	t.bytes += argBytes(args)
	return t.bytes <= limit
}

func tooLarge(limit int) command.Reply {
	return command.Err(fmt.Sprintf("ERR not applied: the transaction is too large, the limit is %d bytes", limit))
}

// What a queued command and a watched key take besides their arguments, in bytes.
const (
	queuedOverhead  = 48
	watchedOverhead = 128
)

// held returns the memory that the transaction takes.
func (t *transaction) held() int {
	return t.bytes + t.copies + cap(t.queued)*queuedOverhead + len(t.watched)*watchedOverhead
}

var (
	errDiscarded  = command.Err("EXECABORT Transaction discarded because of previous errors.")
	errBlind      = command.Err("EXECABORT Transaction discarded because a WATCH before it failed.")
	errNested     = command.Err("ERR MULTI calls can not be nested")
	errStaleWatch = command.Err("ERR RAFTCASK READ is not allowed while keys are watched: it could return an older value than WATCH saw")
)

// refuse answers a command that will not run. After a refusal inside MULTI, EXEC discards the
// transaction.
func (c *session) refuse(r command.Reply) {
	if c.tx.open {
		c.tx.broken, c.tx.queued = true, nil
	}
	c.reply(r)
}

// refuseMulti answers a MULTI with an argument that begins no transaction. The client may have
// sent the commands already, and they must not run one by one. So all up to EXEC are discarded.
func (c *session) refuseMulti(r command.Reply, mode command.TxMode) {
	if !c.tx.open {
		c.finishBatch()
		c.tx.open, c.tx.mode, c.tx.db = true, mode, c.client.DB()
	}
	c.refuse(r)
}

// modeOf returns the mode of a valid MULTI, and TxPlain for any other command.
func modeOf(args [][]byte) command.TxMode {
	if !command.IsWord(args[0], "MULTI") {
		return command.TxPlain
	}
	mode, _ := command.ParseTxMode(args) // TxPlain after an error
	return mode
}

// isExec reports whether a command is EXEC, alone or inside ONCE.
func isExec(args [][]byte) bool {
	if len(args) > 3 && command.IsWord(args[0], "ONCE") {
		args = args[3:]
	}
	return command.IsWord(args[0], "EXEC")
}

// refuseExec answers an EXEC that will not run, and ends the transaction. The client takes it for
// ended, so its next commands must not be queued.
func (c *session) refuseExec(r command.Reply) {
	c.finishBatch()
	if c.tx.open {
		c.useDB(c.tx.db)
	}
	c.tx.end()
	c.reply(r)
}

func (c *session) queue(r dispatch.Request) {
	spec, args := r.Spec(), r.Args()
	if spec.Is(command.NotInTransaction) || r.Once() {
		c.refuse(command.Err("ERR Command not allowed inside a transaction"))
		return
	}
	if refused := c.tx.mode.Refuses(spec); refused != nil {
		c.refuse(*refused)
		return
	}
	if spec.Class.Data() {
		if refused := c.client.Check(r); refused != nil {
			c.refuse(*refused)
			return
		}
	}
	if spec.Name == "select" { // checked now, because the next commands depend on it
		if c.nowhere { // SELECT 0 would take effect immediately, although DISCARD may follow
			c.refuse(errNowhere)
			return
		}
		if reply := c.selectDB(args[1]); reply.IsErr() {
			c.refuse(reply)
			return
		}
	}
	if !c.tx.broken {
		if !c.tx.grow(args, c.srv.cfg.MaxCommandBytes) {
			c.refuse(tooLarge(c.srv.cfg.MaxCommandBytes))
			return
		}
		if n := len(c.tx.queued); n == cap(c.tx.queued) { // append would add only a quarter to a long one
			c.tx.queued = slices.Grow(c.tx.queued, max(n, c.lastQueued-n))
		}
		c.tx.queued = append(c.tx.queued, r)
	}
	c.add(queuedReply)
}

// queuedReply is shared by all sessions, and never changes.
var queuedReply = &direct{reply: command.Simple("QUEUED")}

// expectedQueued limits the room that a transaction gets because the one before it was wide.
const expectedQueued = 2048

// transact answers MULTI, EXEC, DISCARD, WATCH and UNWATCH.
func (c *session) transact(r dispatch.Request) {
	spec := r.Spec()
	if c.tx.watches() && spec.Name != "watch" {
		c.finishBatch() // earlier reads must run while keys are still watched, or they could be stale
	}
	switch {
	case spec.Name == "multi":
		c.multi(r)
	case spec.Name == "watch" && c.tx.open:
		c.tx.bytes += argBytes(r.Args()) // these arguments share their memory with queued ones
		c.reply(command.Err("ERR WATCH inside MULTI is not allowed"))
	case spec.Name == "watch":
		c.watch(r)
	case spec.Name == "unwatch":
		c.tx = transaction{}
		c.reply(command.OK())
	case !c.tx.open:
		c.reply(command.Err("ERR " + strings.ToUpper(spec.Name) + " without MULTI"))
	case spec.Name == "discard":
		c.useDB(c.tx.db)
		c.tx = transaction{}
		c.reply(command.OK())
	default:
		tx := c.tx
		c.lastQueued = min(len(tx.queued), expectedQueued)
		c.useDB(tx.db)
		c.execute(r, &tx)
		c.tx.end()
	}
}

func (c *session) multi(r dispatch.Request) {
	mode, refused := command.ParseTxMode(r.Args())
	switch {
	case refused != nil:
		c.refuse(*refused)
	case c.tx.open && (mode != command.TxPlain || c.tx.mode != command.TxPlain):
		c.refuse(errNested)
	case c.tx.open:
		c.reply(errNested)
	default:
		c.tx.open, c.tx.mode, c.tx.db = true, mode, c.client.DB()
		c.reply(command.OK())
	}
}

// watch asks the leader for the state of keys. If a key is watched already, the older state counts.
// WATCH shares a batch only with reads: beside writes, its index would not tell which of them it
// saw.
func (c *session) watch(r dispatch.Request) {
	if c.batch.writes || c.mode.Stale && !c.tx.watches() { // earlier reads may still be stale
		c.finishBatch()
	}
	var refused *command.Reply
	if c.tx.grow(r.Args()[1:], c.srv.cfg.MaxCommandBytes) {
		refused = c.client.AddWatch(&c.batch.calls, r)
	} else {
		refused = new(tooLarge(c.srv.cfg.MaxCommandBytes))
	}
	if refused != nil {
		c.tx.blind = true
		c.reply(*refused)
		return
	}
	c.tx.asking++
	c.batch.order = append(c.batch.order, &direct{watch: &r})
	c.weigh(0)
}

// noteWatched keeps what the backend has answered to a WATCH, and returns the reply for the client.
func (c *session) noteWatched(r *dispatch.Request, reply command.Reply) command.Reply {
	c.tx.asking--
	found, ok := command.ParseWatched(r.Args()[1:], &reply)
	if !ok {
		c.tx.blind = true
		return reply
	}
	c.tx.checkedAt = 0
	for _, w := range found {
		w.Key = keyspace.InDatabase(r.DB(), w.Key)
		c.tx.add(w)
	}
	return command.OK()
}

// execute answers EXEC.
func (c *session) execute(exec dispatch.Request, tx *transaction) {
	// The user's rights may have changed since the commands were queued.
	for i := 0; i < len(tx.queued) && !tx.broken; i++ {
		tx.broken = c.client.Readmit(&tx.queued[i]) != nil
	}
	if tx.broken {
		c.reply(errDiscarded)
		return
	}
	if tx.blind {
		c.reply(errBlind)
		return
	}
	data := tx.queued
	if slices.ContainsFunc(data, isNotOnData) {
		data = slices.DeleteFunc(slices.Clone(data), isNotOnData)
	}
	if tx.mode == command.TxPreview {
		c.conclude(tx, len(data), c.preview(data))
		c.useDB(tx.db)
		return
	}
	onlyData := len(tx.watched) == 0 && len(data) == len(tx.queued) && len(data) > 0
	if onlyData { // in one batch with the commands around it
		if refused := c.client.AddTransaction(&c.batch.calls, tx.mode, nil, data); refused != nil {
			c.reply(*refused)
			return
		}
		c.batch.calls.Ticket(exec)
		c.batch.added(tx.bytes, true)
		return
	}
	c.finishBatch()
	c.listenAhead(exec, tx.queued)
	defer c.endHeadStart()
	reply := command.Array()
	if len(tx.watched) > 0 || len(data) > 0 {
		var call dispatch.Batch
		if refused := c.client.AddTransaction(&call, tx.mode, slices.Collect(maps.Values(tx.watched)), data); refused != nil {
			c.reply(*refused)
			return
		}
		call.Ticket(exec)
		reply = c.exec(&call)[0]
		c.listening.synced = false
	}
	c.conclude(tx, len(data), reply)
}

// conclude answers EXEC, given the reply to its n commands on data.
func (c *session) conclude(tx *transaction, n int, reply command.Reply) {
	c.dropInsteadOf(&reply)
	if c.dropped {
		return
	}
	if i, failure, ok := command.ParseRollback(&reply); ok {
		reply = command.Rollback(tx.placeOf(i), failure)
	}
	if reply.Kind() != command.KindArray || len(reply.Elems()) != n { // ONCE may repeat the reply to another command
		c.reply(final(reply, tx))
		return
	}
	c.complete(tx, reply.Elems())
}

// placeOf returns the place in queued of the command that the leader knows by number i.
func (t *transaction) placeOf(i int) int {
	for place := 0; place <= i && place < len(t.queued); place++ {
		if isNotOnData(t.queued[place]) {
			i++
		}
	}
	return i
}

func isNotOnData(r dispatch.Request) bool { return !r.Spec().Class.Data() }

// final changes the reply to a refused EXEC that had watched keys. Otherwise client libraries could
// send the transaction again without watching the keys, and overwrite what other clients have
// written. After a preview, the keys are still watched.
func final(reply command.Reply, tx *transaction) command.Reply {
	if len(tx.watched) > 0 && tx.mode != command.TxPreview && command.IsNotApplied(&reply) {
		return command.Err("EXECABORT Transaction discarded, " + reply.Text())
	}
	return reply
}

// complete runs those commands of an applied transaction that concern the connection or the node,
// and answers EXEC with all replies.
func (c *session) complete(tx *transaction, data []command.Reply) {
	queued := tx.queued
	replies, proto := make([]command.Reply, 0, len(queued)), 0
	c.collected = size(data)
	modes := map[int]replyMode{}
	for _, r := range queued {
		if r.Spec().Class.Data() {
			replies, data = append(replies, data[0]), data[1:]
			continue
		}
		if mode := replyModeOf(r.Spec(), r.Args()); mode != noReplyMode {
			c.client.Own(r, func() { modes[len(replies)] = mode })
			replies = append(replies, command.OK())
			continue
		}
		var refused *command.Reply
		if ownCommand(r.Spec()) == nil {
			refused = c.client.Readmit(&r) // an earlier one of these commands may have changed the users
		}
		if refused != nil {
			c.reply(*refused)
		} else {
			c.route(r)
		}
		answered := len(c.batch.order) > 0
		for _, d := range c.batch.order {
			replies, proto = append(replies, d.reply), cmp.Or(d.proto, proto)
		}
		c.collected += c.batch.bytes
		c.batch.clear()
		if !answered || c.weighed > 0 && c.client.Memory.Closed() {
			return // the client has lost its rights, or its replies took too much memory: it is closed
		}
	}
	c.collected = 0
	if len(modes) > 0 {
		c.proto = cmp.Or(proto, c.proto)
		c.sayWithModes(len(queued), replies, modes)
		return
	}
	// SUBSCRIBE has a reply for each channel. As in Redis, the array has one element for each command,
	// and the other replies follow it.
	c.replyIn(command.Array(replies[:len(queued)]...), proto)
	for _, reply := range replies[len(queued):] {
		c.reply(reply)
	}
}
