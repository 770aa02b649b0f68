package fsm

import "github.com/raftcask/raftcask/bitcask/engine"

// AppliedEntry reads an applied entry for somebody other than raft. Its Ext is the proposer's
// extension, without the digest. The caller must not modify the entry. Unlike GetLog, AppliedEntry
// never stops the node.
func (l *LogStore) AppliedEntry(index uint64) (e engine.Entry, err error) {
	if log := l.cache.get(index, l.store.LogGeneration()); log != nil {
		e = engine.Entry{Index: log.Index, Term: log.Term, Kind: engine.Kind(log.Type), Data: log.Data, Ext: log.Extensions}
	} else {
		e, err = l.store.Entry(index)
	}
	_, e.Ext, _ = splitExtension(e.Ext)
	return e, err
}
