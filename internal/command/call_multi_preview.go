package command

// A preview answers commands as a transaction would, and takes them back. It also does the work of
// WATCH for every key that they have read, at the same moment. So a client reads with one request,
// sees its own writes, and need not know which keys a command or a script uses.
//
// A preview first checks the keys that are watched already. So all previews of a transaction show
// one state. For that, it is enough that a missing key is missing again; EXEC asks for more.
//
// FCALL also watches the function libraries. Like any read, a preview adds to the log only if it
// meets an expired key.

import (
	"bytes"
	"math"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// readPreview carries a preview that only reads, so it need not wait for the writes of others.
var readPreview = &Spec{Name: transaction.Name, Arity: transaction.Arity, Class: Read}

// IsPreview reports whether the call is a transaction that is always taken back.
func (c *Call) IsPreview() bool {
	return c.Spec == readPreview || c.Spec == transaction && modeOf(c.Args[1]) == TxPreview
}

// Preview is the result of a preview whose watched keys were unchanged.
type Preview struct {
	// Reply is an array with the reply to each command, or a Rollback.
	Reply Reply
	// Read has the keys that the commands have read, as they are stored.
	Read []Watched
	// Index is that of each key in Read.
	Index uint64
	// Version is the highest one among those of the keys that exist.
	Version uint64
}

// MissingSince returns what a transaction must watch to prove that the missing keys in p.Read were
// missing at an earlier index too. It returns nil if no key is missing. A flush is no write to the
// keys that it deletes, but it writes a marker, or the feature level.
func (p *Preview) MissingSince(index uint64) (watched []Watched) {
	for _, w := range p.Read {
		if scope, _ := keyspace.ScopeOf(w.Key); !w.Existed {
			watched = append(watched, Watched{Key: w.Key, Index: index}, Watched{Key: scope.Marker(), Index: index})
		}
	}
	if watched == nil {
		return nil
	}
	return append(watched, Watched{Key: keyspace.Level, Index: index, Existed: true})
}

// ParsePreview reads the reply to a preview: Reply, Index and Version, and then each key with 1 if
// it exists. It returns false if a watched key has changed, or if the preview has not run.
func ParsePreview(r *Reply) (p Preview, ok bool) {
	if r.kind != KindArray || len(r.elems) < 3 {
		return p, false
	}
	p = Preview{Reply: r.elems[0], Index: uint64(r.elems[1].num), Version: uint64(r.elems[2].num)}
	for keys := r.elems[3:]; len(keys) >= 2; keys = keys[2:] {
		p.Read = append(p.Read, Watched{Key: keys[0].data, Index: p.Index, Existed: keys[1].num != 0})
	}
	return p, true
}

func runPreview(tx Tx, scripts Interpreter, t *parsedTransaction) Reply {
	noteRead(tx)
	env := tx.Env()
	tokens := env.Tokens
	env.Tokens = nil // nothing takes back a change to this index
	defer func() { env.Tokens = tokens }()
	index := tx.Index() // before the keys are read
	tx.HoldSnapshot()
	for i := range t.watched {
		if t.watched[i].differs(tx.Lookup(t.watched[i].Key)) {
			return NilArray()
		}
	}
	reads := &recorder{Tx: tx, seen: map[string]bool{}}
	b := boundTransaction(reads)
	if t.mode == txReadPreview { // it holds up no write
		b.limit = endless
	}
	result := t.runCalls(b, scripts)
	keys, version := reads.states()
	b.addReply(new(Array(keys...)))
	if b.refusal != nil {
		return *b.refusal
	}
	return Array(append([]Reply{result, Int(int64(index)), Int(int64(version))}, keys...)...)
}

// recorder is the Tx of a preview. It notes which keys are read.
type recorder struct {
	Tx
	seen map[string]bool
	keys []string // in the order of their first reads
}

// ReleaseSnapshot does nothing, because all commands of the preview share one read snapshot.
func (r *recorder) ReleaseSnapshot() {}

func (r *recorder) Lookup(key []byte) (Meta, bool) {
	r.record(key)
	return r.Tx.Lookup(key)
}

func (r *recorder) Get(key []byte) ([]byte, Meta, bool, error) {
	r.record(key)
	return r.Tx.Get(key)
}

func (r *recorder) GetPart(key []byte, from, to int) ([]byte, Meta, bool, error) {
	r.record(key)
	return r.Tx.GetPart(key, from, to)
}

func (r *recorder) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	r.record(keys...)
	return r.Tx.GetAll(keys, maxBytes)
}

func (r *recorder) Count(keys [][]byte) (int, error) {
	r.record(keys...)
	return r.Tx.Count(keys)
}

func (r *recorder) record(keys ...[]byte) {
	for _, key := range keys {
		_, _, ofClient := keyspace.SplitDatabase(key)
		shapesReply := ofClient || keyspace.IsFieldTimer(key) || bytes.Equal(key, keyspace.Libraries)
		if shapesReply && !r.seen[string(key)] {
			name := string(key)
			r.seen[name] = true
			r.keys = append(r.keys, name)
		}
	}
}

// states returns the keys for ParsePreview, and Preview.Version. The commands must have been taken
// back. That has also brought back what they found expired, and these lookups remove it for good.
func (r *recorder) states() (keys []Reply, version uint64) {
	for _, name := range r.keys {
		key := []byte(name)
		meta, found := r.Tx.Lookup(key)
		switch {
		case keyspace.IsFieldTimer(key): // the hash itself is watched
		case found:
			keys = append(keys, Bulk(key), Int(1))
			version = max(version, min(meta.Version, math.MaxInt64)) // a pending write has the highest
		default:
			keys = append(keys, Bulk(key), Int(0))
		}
	}
	return keys, version
}
