package eval

// The scripts that releases before 0.5 have loaded are the value of command.ScriptsKey: for each
// one its length, as a uvarint, and its source.

import (
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/command"
)

// packedScripts returns the scripts by their SHA1.
func (e *Engine) packedScripts(tx command.Tx) (sources map[string]string, err error) {
	return e.packed.read(tx, command.ScriptsKey, parsePacked)
}

func parsePacked(rest string) (sources map[string]string, err error) {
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

// parsed keeps what the value of one key means, so that it is not parsed for each command. Nobody
// may modify a T. The zero value is ready for use.
type parsed[T any] struct {
	last atomic.Pointer[parsedValue[T]]
}

type parsedValue[T any] struct {
	version uint64
	value   string
	meaning T
}

// pending is the version of all writes that are not applied yet.
const pending = math.MaxUint64

// expect saves the next read from parsing a value that is being written. The write may still fail.
func (p *parsed[T]) expect(value string, meaning T) {
	p.last.Store(&parsedValue[T]{pending, value, meaning})
}

// read returns the zero T if the key is missing.
func (p *parsed[T]) read(tx command.Tx, key []byte, parse func(value string) (T, error)) (meaning T, err error) {
	meta, found := tx.Lookup(key)
	last := p.last.Load()
	if found && last != nil && last.version == meta.Version && meta.Version != pending {
		return last.meaning, nil
	}
	value, meta, found, err := tx.Get(key)
	if !found {
		return meaning, err
	}
	next := parsedValue[T]{version: meta.Version}
	if last != nil && last.value == string(value) {
		next.value, next.meaning = last.value, last.meaning
	} else {
		next.value = string(value)
		if next.meaning, err = parse(next.value); err != nil {
			return meaning, err
		}
	}
	p.last.Store(&next)
	return next.meaning, nil
}
