package propose

// A scan must not miss a live key, although the engine may apply pending effects at any time. So it
// takes the pending keys from the overlay first, and then skips them in the engine.

import (
	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
)

// Scan calls fn for some live keys, starting at cursor. count is their approximate number. Scan
// returns the cursor for the next call, or 0 at the end. A scan from cursor 0 first returns the
// keys that have a pending value.
func (tx *Tx) Scan(cursor uint64, count int, fn func(key []byte, m command.Meta)) (next uint64) {
	tx.step(stepsPerLook)
	if cursor == 0 {
		tx.scanPending(fn)
	}
	if tx.overlay.cleared != nil {
		return 0
	}
	return tx.store.ScanKeys(cursor, count, func(key []byte, it engine.Item) {
		m := meta(it)
		m.ExpireAt = tx.expiryOf(key, it)
		// A key without a pending effect goes to fn even if it is in tx.op.scanned. Then Try has
		// taken its effect back, and fn gets the key twice.
		if e, version, _ := tx.overlay.find(key); e != nil {
			if _, seen := tx.op.scanned[string(key)]; seen || e.deleted {
				return
			}
			m = command.Meta{Version: version, ExpireAt: e.expireAt, ValueLen: len(e.value), Kind: e.kind}
		}
		hidden := tx.hidesFromScan(keyString(key), m.ExpireAt)
		if !hidden {
			fn(key, m)
		}
	})
}

// scanPending calls fn for the keys with a pending value, and adds them to tx.op.scanned, so that
// the walk through the engine skips them. The walk could miss such a key even if the engine has it
// now, because an entry that deletes it may be applied meanwhile.
//
// An operation may begin a second walk before the first has ended, and may have changed keys in
// between. If scanPending added these keys to tx.op.scanned, the first walk would skip them. So it
// leaves them out, and the second walk finds them in the engine. Keys that the engine does not have
// are in tx.op.scanned already, because Put adds them.
func (tx *Tx) scanPending(fn func(key []byte, m command.Meta)) {
	first := tx.op.scanned == nil
	if first {
		tx.op.scanned = map[string]struct{}{}
	}
	for key, p := range tx.overlay.keys {
		e := &p.entry.effects[p.i]
		if e.deleted {
			continue
		}
		hidden := tx.hidesFromScan(key, e.expireAt)
		if hidden {
			continue
		}
		_, known := tx.op.scanned[key]
		leftToEngine := !known && !first && tx.overlay.cleared == nil
		if leftToEngine {
			continue
		}
		tx.op.scanned[key] = struct{}{}
		fn([]byte(key), command.Meta{Version: p.entry.version(), ExpireAt: e.expireAt, ValueLen: len(e.value), Kind: e.kind})
	}
}
