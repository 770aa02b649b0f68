package propose

// Changes reports whether the entry that is being built changes a key. If it does, Changes returns
// a function that tells the entry's index once the entry is committed, and 0 before. Otherwise it
// returns nil.
func (tx *Tx) Changes(key []byte) (index func() uint64) {
	if p, ok := tx.overlay.keys[string(key)]; ok && p.entry == tx.entry {
		return p.entry.index.Load
	}
	return nil
}
