package eval

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/raftcask/raftcask/command"
)

// maxStoredBytes limits the total source of loaded scripts, because each SCRIPT LOAD of a new
// script writes all of them again.
const maxStoredBytes = 4 << 20

// maxStored limits their number, because the leader hashes all of them after each change.
const maxStored = 10_000

var errNoScript = plainError("NOSCRIPT No matching script. Please use EVAL.")

// storedScripts caches the replicated scripts.
type storedScripts struct {
	version uint64
	value   string            // of command.ScriptsKey
	sources map[string]string // by SHA1
}

// loaded returns the loaded scripts by SHA1. The value of command.ScriptsKey contains for each
// script its length, as a uvarint, and its source.
func (e *Engine) loaded(tx command.Tx) (sources map[string]string, err error) {
	meta, found := tx.Lookup(command.ScriptsKey)
	if !found {
		return nil, nil
	}
	e.mu.Lock()
	known := e.stored
	e.mu.Unlock()
	if known.sources != nil && known.version == meta.Version && meta.Version != math.MaxUint64 { // all writes that are not applied yet have the version MaxUint64
		return known.sources, nil
	}
	value, _, _, err := tx.Get(command.ScriptsKey)
	if err != nil {
		return nil, err
	}
	if known.sources == nil || known.value != string(value) {
		known.value = string(value)
		if known.sources, err = parseStored(known.value); err != nil {
			return nil, err
		}
	}
	known.version = meta.Version
	e.mu.Lock()
	e.stored = known
	e.mu.Unlock()
	return known.sources, nil
}

func parseStored(rest string) (sources map[string]string, err error) {
	sources = map[string]string{}
	for rest != "" {
		n, w := binary.Uvarint([]byte(rest[:min(len(rest), binary.MaxVarintLen64)]))
		if w <= 0 || n > uint64(len(rest)-w) {
			return nil, errors.New("the loaded scripts cannot be read")
		}
		source := rest[w : w+int(n)]
		sources[sha1hex(source)] = source
		rest = rest[w+int(n):]
	}
	return sources, nil
}

// find returns the script with this SHA1.
func (e *Engine) find(tx command.Tx, sha string, compile compileFunc) (*compiled, error) {
	s := e.lookup(sha)
	if s != nil && !s.loaded {
		return s, nil
	}
	sources, err := e.loaded(tx)
	if err != nil {
		return nil, fmt.Errorf("ERR %w", err)
	}
	source, ok := sources[sha]
	switch {
	case !ok:
		return nil, errNoScript
	case s != nil:
		return s, nil
	}
	if s, err = compile(source); err != nil {
		return nil, plainError(notCompiled(err).Text())
	}
	return s, nil
}

func (e *Engine) load(tx command.Tx, source string, compile compileFunc) command.Reply {
	s, err := compile(source)
	if err != nil {
		return notCompiled(err)
	}
	e.remember(s, true)
	sources, err := e.loaded(tx)
	if err != nil {
		return command.Err("ERR " + err.Error())
	}
	if _, ok := sources[s.sha]; !ok {
		if len(sources) >= maxStored {
			return command.Err(fmt.Sprintf("ERR not applied: %d scripts are loaded, which is the limit; SCRIPT FLUSH removes them", len(sources)))
		}
		old, _, _, err := tx.Get(command.ScriptsKey)
		if err != nil {
			return command.Err("ERR " + err.Error())
		}
		if len(old)+len(source) > maxStoredBytes {
			return command.Err(fmt.Sprintf("ERR not applied: the loaded scripts would take more than %d bytes together; SCRIPT FLUSH removes them", maxStoredBytes))
		}
		value := binary.AppendUvarint(append(make([]byte, 0, len(old)+len(source)+binary.MaxVarintLen64), old...), uint64(len(source)))
		if err := tx.Put(command.ScriptsKey, append(value, source...), 0); err != nil {
			return command.Err("ERR not applied: " + err.Error())
		}
	}
	return command.BulkString(s.sha)
}

// exists reads the loaded scripts only once, because another client may change them meanwhile.
func (e *Engine) exists(tx command.Tx, shas [][]byte) command.Reply {
	sources, err := e.loaded(tx)
	if err != nil {
		return command.Err("ERR " + err.Error())
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make([]command.Reply, len(shas))
	for i, sha := range shas {
		out[i] = command.Int(0)
		_, stored := sources[string(sha)]
		if s := e.known[string(sha)]; stored || s != nil && !s.loaded {
			out[i] = command.Int(1)
		}
	}
	return command.Array(out...)
}

func (e *Engine) flush(tx command.Tx, args [][]byte) command.Reply {
	if len(args) > 1 || len(args) == 1 && !command.IsWord(args[0], "ASYNC") && !command.IsWord(args[0], "SYNC") {
		return command.Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	if err := tx.Put(command.ScriptsKey, []byte{}, 0); err != nil { // a reserved key is never deleted
		return command.Err("ERR not applied: " + err.Error())
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.known)
	e.knownBytes, e.stored = 0, storedScripts{}
	return command.OK()
}

// Loaded counts the scripts that SCRIPT LOAD has stored. It returns 0 if they cannot be read.
func (e *Engine) Loaded(tx command.Tx) int {
	sources, _ := e.loaded(tx)
	return len(sources)
}
