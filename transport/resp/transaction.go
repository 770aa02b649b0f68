package resp

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/transport/resp/internal/wire"
)

// transaction has the commands of a connection since MULTI, and the keys that the connection
// watches. The backend gets the commands only with EXEC.
type transaction struct {
	open    bool
	broken  bool           // a command was refused, so EXEC discards the others
	queued  []command.Call // including those about the connection or the node
	watched map[string]command.Watched
	blind   bool // a WATCH failed
	bytes   int  // bytes of queued and watched
}

// watches reports whether the connection watches keys. If it does, no read may be stale. A stale
// read could return an older value than WATCH saw, and EXEC would still succeed.
func (t *transaction) watches() bool { return t.watched != nil || t.blind }

var (
	errDiscarded  = command.Err("EXECABORT Transaction discarded because of previous errors.")
	errBlind      = command.Err("EXECABORT Transaction discarded because a WATCH before it failed.")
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

// refuseArity answers a command with a wrong number of arguments. Such an EXEC also ends the
// transaction.
func (c *session) refuseArity(spec *command.Spec) {
	wrong := command.WrongArgs(spec.Name)
	if spec.Name == "exec" {
		c.tx = transaction{}
		c.reply(command.Err("EXECABORT Transaction discarded because of: " + wrong.Text()[len("ERR "):]))
		return
	}
	c.refuse(wrong)
}

// queues reports whether a command waits for EXEC.
func (c *session) queues(spec *command.Spec) bool {
	switch spec.Name {
	case "multi", "exec", "discard", "watch", "reset", "quit":
		return false
	}
	return c.tx.open
}

func (c *session) queue(spec *command.Spec, args [][]byte) {
	call := command.Call{Spec: spec, Args: args}
	if spec.Group == "pubsub" || spec.Name == "monitor" {
		c.refuse(command.Err("ERR Command not allowed inside a transaction"))
		return
	}
	if spec.Class.Data() {
		if refused := command.Check(spec, args, c.srv.cfg.MaxValueBytes); refused != nil {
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
		if !c.grow(args) {
			c.refuse(c.tooLarge())
			return
		}
		c.tx.queued = append(c.tx.queued, call)
	}
	c.reply(command.Simple("QUEUED"))
}

// grow counts the memory of arguments that the transaction keeps. It returns false if they take too
// much.
func (c *session) grow(args [][]byte) bool {
	for _, arg := range args {
		c.tx.bytes += len(arg) + wire.ArgOverhead
	}
	return c.tx.bytes <= c.srv.cfg.MaxCommandBytes
}

func (c *session) tooLarge() command.Reply {
	return command.Err(fmt.Sprintf("ERR not applied: the transaction is too large, the limit is %d bytes", c.srv.cfg.MaxCommandBytes))
}

// transact answers MULTI, EXEC, DISCARD, WATCH and UNWATCH.
func (c *session) transact(spec *command.Spec, args [][]byte) {
	if c.tx.watches() {
		c.settle() // earlier reads must run while keys are still watched, or they could be stale
	}
	switch {
	case spec.Name == "multi" && c.tx.open:
		c.reply(command.Err("ERR MULTI calls can not be nested"))
	case spec.Name == "multi":
		c.tx.open = true
		c.reply(command.OK())
	case spec.Name == "watch" && c.tx.open:
		c.reply(command.Err("ERR WATCH inside MULTI is not allowed"))
	case spec.Name == "watch":
		c.watch(args[1:])
	case spec.Name == "unwatch":
		c.tx = transaction{}
		c.reply(command.OK())
	case !c.tx.open:
		c.reply(command.Err("ERR " + strings.ToUpper(spec.Name) + " without MULTI"))
	case spec.Name == "discard":
		c.tx = transaction{}
		c.reply(command.OK())
	default:
		tx := c.tx
		c.execute(&tx)
		c.tx = transaction{}
	}
}

// watch asks the leader for the state of keys. If a key is watched already, the older state counts.
func (c *session) watch(keys [][]byte) {
	c.settle() // the commands before this one must run first
	blind := c.tx.blind
	c.tx.blind = true
	call := command.WatchCall(keys)
	if refused := command.Check(call.Spec, call.Args, c.srv.cfg.MaxValueBytes); refused != nil {
		c.reply(*refused)
		return
	}
	if !c.grow(keys) {
		c.reply(c.tooLarge())
		return
	}
	reply := c.exec([]command.Call{call})[0]
	found, ok := command.ParseWatched(keys, &reply)
	if !ok {
		c.reply(reply)
		return
	}
	if c.tx.watched == nil {
		c.tx.watched = make(map[string]command.Watched, len(keys))
	}
	for _, w := range found {
		if _, known := c.tx.watched[string(w.Key)]; !known {
			c.tx.watched[string(w.Key)] = w
		}
	}
	c.tx.blind = blind
	c.reply(command.OK())
}

// execute answers EXEC.
func (c *session) execute(tx *transaction) {
	// The user's rights may have changed since the commands were queued.
	forbidden := func(call command.Call) bool { return c.refuses(call.Spec, call.Args) != nil }
	if tx.broken || slices.ContainsFunc(tx.queued, forbidden) {
		c.reply(errDiscarded)
		return
	}
	if tx.blind {
		c.reply(errBlind)
		return
	}
	data := make([]command.Call, 0, len(tx.queued))
	for _, call := range tx.queued {
		if call.Spec.Class.Data() {
			c.audit(call.Spec, call.Args)
			data = append(data, c.withCaller(call))
		}
	}
	if len(tx.watched) == 0 && len(data) == len(tx.queued) && len(data) > 0 {
		c.call(command.TransactionCall(nil, data)) // in one batch with the commands around it
		return
	}
	c.settle()
	reply := command.Array()
	if len(tx.watched) > 0 || len(data) > 0 {
		reply = c.exec([]command.Call{command.TransactionCall(slices.Collect(maps.Values(tx.watched)), data)})[0]
	}
	if reply.Kind() != command.KindArray {
		c.reply(final(reply, tx))
		return
	}
	c.complete(tx.queued, reply.Elems())
}

// final changes the reply to a refused EXEC that had watched keys. Otherwise client libraries could
// send the transaction again without watching the keys, and overwrite what other clients have
// written.
func final(reply command.Reply, tx *transaction) command.Reply {
	if len(tx.watched) > 0 && command.IsNotApplied(&reply) {
		return command.Err("EXECABORT Transaction discarded, " + reply.Text())
	}
	return reply
}

// complete runs those commands of an applied transaction that concern the connection or the node,
// and answers EXEC with all replies.
func (c *session) complete(queued []command.Call, data []command.Reply) {
	replies, proto := make([]command.Reply, 0, len(queued)), 0
	for _, call := range queued {
		if call.Spec.Class.Data() {
			replies, data = append(replies, data[0]), data[1:]
			continue
		}
		c.dispatch(call.Spec, call.Args)
		last := c.batch.order[len(c.batch.order)-1]
		c.clearBatch()
		replies = append(replies, last.reply)
		if last.proto != 0 {
			proto = last.proto
		}
	}
	c.replyIn(command.Array(replies...), proto)
}
