package eval

// This file keeps the scripts of SCRIPT LOAD. They form a queue, whose oldest scripts make room for
// new ones. Numbers are big-endian, and have 8 bytes.
//
//	keyspace.ScriptQueue   → number of the oldest script, number of the next one, bytes of all
//	CodePrefix @ number    → SHA1, as text
//	CodePrefix : SHA1      → source
//
// Releases before 0.5 kept all scripts in one value instead (packed.go). Those stay there.

import (
	"encoding/binary"
	"errors"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// maxQueued and maxQueuedBytes limit the queue. SCRIPT FLUSH deletes it in one log entry.
	maxQueued      = 100_000
	maxQueuedBytes = 256 << 20
	shaBytes       = 40
	// maxLockScriptBytes limits the scripts that full disks accept. redis-py loads a script when it
	// first renews or releases a lock.
	maxLockScriptBytes = 4 << 10
)

var errNoScript = sandbox.PlainError("NOSCRIPT No matching script. Please use EVAL.")

func sourceKey(sha string) []byte { return []byte(keyspace.CodePrefix + ":" + sha) }

func placeKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(keyspace.CodePrefix+"@"), number)
}

// queue is the value of keyspace.ScriptQueue.
type queue struct{ Oldest, Next, Bytes uint64 }

func readQueue(tx command.Tx) (q queue, err error) {
	value, _, found, err := command.WithoutStrays(tx).Get(keyspace.ScriptQueue)
	if found {
		_, err = binary.Decode(value, binary.BigEndian, &q)
	}
	return q, err
}

// add appends a script, and drops as many old ones as it must.
func (q queue) add(tx command.Tx, sha, source string) error {
	for q.Oldest < q.Next && (q.Next-q.Oldest >= maxQueued || q.Bytes+uint64(len(source)) > maxQueuedBytes) {
		if err := q.dropOldest(tx); err != nil {
			return err
		}
	}
	place := placeKey(q.Next)
	q.Next, q.Bytes = q.Next+1, q.Bytes+uint64(len(source))
	state, err := binary.Append(nil, binary.BigEndian, q)
	return errors.Join(err, tx.Put(sourceKey(sha), []byte(source), 0), tx.Put(place, []byte(sha), 0), tx.Put(keyspace.ScriptQueue, state, 0))
}

func (q *queue) dropOldest(tx command.Tx) error {
	place := placeKey(q.Oldest)
	sha, _, _, err := tx.Get(place)
	if err != nil {
		return err
	}
	key := sourceKey(string(sha))
	meta, _ := tx.Lookup(key)
	q.Oldest, q.Bytes = q.Oldest+1, q.Bytes-min(q.Bytes, uint64(meta.ValueLen))
	return errors.Join(tx.Delete(key), tx.Delete(place))
}

// isLoaded reports whether SCRIPT LOAD has stored a script.
func (e *Engine) isLoaded(tx command.Tx, sha string) (bool, error) {
	if len(sha) != shaBytes {
		return false, nil
	}
	if _, queued := tx.Lookup(sourceKey(sha)); queued {
		return true, nil
	}
	sources, err := e.packedScripts(tx)
	_, packed := sources[sha]
	return packed, err
}

// loadedSource returns a script that SCRIPT LOAD has stored.
func (e *Engine) loadedSource(tx command.Tx, sha string) (source string, found bool, err error) {
	if len(sha) != shaBytes {
		return "", false, nil
	}
	if value, _, found, err := tx.Get(sourceKey(sha)); found || err != nil {
		return string(value), found, err
	}
	sources, err := e.packedScripts(tx)
	source, found = sources[sha]
	return source, found, err
}

// find returns the script with this SHA1.
func (e *Engine) find(tx command.Tx, sha string, compile compileFunc) (*compiled, error) {
	if s := e.lookup(sha); s != nil {
		if !s.loaded {
			return s, nil
		}
		if loaded, _ := e.isLoaded(tx, sha); loaded { // loadedSource finds the error again
			return s, nil
		}
	}
	source, found, err := e.loadedSource(tx, sha)
	switch {
	case err != nil:
		return nil, sandbox.PlainError("ERR " + err.Error())
	case !found:
		return nil, errNoScript
	}
	s, err := compile(tx, code{source: source})
	if err != nil {
		return nil, sandbox.PlainError(notCompiled(err).Text())
	}
	return s, nil
}

func (e *Engine) load(tx command.Tx, source string, compile compileFunc) command.Reply {
	s, err := compile(tx, code{source: source})
	if err != nil {
		return notCompiled(err)
	}
	e.remember(s, true)
	return applied(tx, command.BulkString(s.sha), func() error {
		if loaded, err := e.isLoaded(tx, s.sha); loaded || err != nil {
			return err
		}
		q, err := readQueue(tx)
		if err != nil {
			return err
		}
		leader := tx.Env().Leader
		if leader == nil || len(source) > maxLockScriptBytes {
			return q.add(tx, s.sha, source)
		}
		leader.AsRenewal(func() { err = q.add(tx, s.sha, source) })
		return err
	})
}

// applied returns the reply if change succeeds. Otherwise it takes the writes of change back.
func applied(tx command.Tx, reply command.Reply, change func() error) command.Reply {
	var err error
	tx.Try(func() bool { err = change(); return err == nil })
	if err != nil {
		return command.Err("ERR not applied: " + err.Error())
	}
	return reply
}

// exists answers for one moment, because another client may change the scripts meanwhile.
func (e *Engine) exists(tx command.Tx, shas [][]byte) command.Reply {
	tx.HoldSnapshot()
	packed, err := e.packedScripts(tx)
	if err != nil {
		return command.Err("ERR " + err.Error())
	}
	out := make([]command.Reply, len(shas))
	for i, sha := range shas {
		_, loaded := packed[string(sha)]
		if !loaded && len(sha) == shaBytes {
			_, loaded = tx.Lookup(sourceKey(string(sha)))
		}
		out[i] = command.Int(0)
		if s := e.lookup(string(sha)); loaded || (s != nil && !s.loaded) {
			out[i] = command.Int(1)
		}
	}
	return command.Array(out...)
}

func (e *Engine) flush(tx command.Tx, args [][]byte) command.Reply {
	if len(args) > 1 || (len(args) == 1 && !command.IsWord(args[0], "ASYNC") && !command.IsWord(args[0], "SYNC")) {
		return command.Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	e.mu.Lock()
	clear(e.known)
	e.knownBytes = 0
	e.mu.Unlock()
	return applied(tx, command.OK(), func() error {
		q, err := readQueue(tx)
		for err == nil && q.Oldest < q.Next {
			err = q.dropOldest(tx)
		}
		if err == nil && q.Next > 0 {
			err = tx.Delete(keyspace.ScriptQueue)
		}
		if packed, _ := tx.Lookup(command.ScriptsKey); err == nil && packed.ValueLen > 0 {
			err = tx.Put(command.ScriptsKey, []byte{}, 0) // a reserved key is never deleted
		}
		return err
	})
}

// Loaded counts the scripts that SCRIPT LOAD has stored. It leaves out what cannot be read.
func (e *Engine) Loaded(tx command.Tx) int {
	sources, _ := e.packedScripts(tx)
	q, _ := readQueue(tx)
	return len(sources) + int(q.Next-q.Oldest)
}
