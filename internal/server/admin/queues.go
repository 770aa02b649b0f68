package admin

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Commits wait while a page of RAFTCASK QUEUES is collected. It ends at either limit.
const (
	maxQueues     = 1000
	maxQueueBytes = 1 << 20
)

// listQueues answers RAFTCASK QUEUES prefix count [after-key]. The count includes expired keys,
// which are left out, so a page may be short although more follow.
func listQueues(store *engine.Store, db int, args [][]byte) command.Reply {
	if len(args) > 3 {
		return command.WrongArgs("raftcask|queues")
	}
	left, ok := command.ParseInt(args[1])
	if !ok || left < 1 || left > maxQueues {
		return command.Err(fmt.Sprintf("ERR the count must be a whole number from 1 to %d", maxQueues))
	}
	prefix := keyspace.InDatabase(db, args[0])
	from := prefix
	if len(args) == 3 && bytes.Compare(args[2], args[0]) >= 0 {
		from = keyspace.InDatabase(db, append(bytes.Clone(args[2]), 0))
	}
	var queues []command.Reply
	var last []byte
	next, room, now := command.Nil(), maxQueueBytes, store.Now()
	moment, err := store.WalkQueues(from, func(stored []byte, it engine.Item) engine.Step {
		switch {
		case !bytes.HasPrefix(stored, prefix):
			return engine.Step{Stop: true}
		case db == 0 && keyspace.Reserved(stored): // the other databases
			above := []byte(keyspace.Prefix)
			above[len(above)-1]++
			return engine.Step{Seek: above}
		case left == 0 || room < 0:
			next = command.Bulk(last)
			return engine.Step{Stop: true}
		}
		last = append([]byte{}, stored[len(prefix)-len(args[0]):]...)
		left, room = left-1, room-len(last)
		if !it.Expired(now) {
			queues = append(queues, command.Array(command.Bulk(last), command.BulkString(it.Kind.String()), command.Int(int64(it.Version))))
		}
		return engine.Step{}
	})
	if errors.Is(err, engine.ErrUnordered) {
		err = command.ErrUnordered
	}
	if err != nil {
		return command.NotApplied(err.Error())
	}
	moment.Close()
	return command.Array(next, command.Array(queues...))
}
