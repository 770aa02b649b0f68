//go:build simulation

package fsm

// DropCache empties the cache, as thousands of further entries would. Until then, tests/sim's
// followers would get entries from there that the log has dropped, and would need no snapshot.
func (l *LogStore) DropCache() {
	l.cache.mu.Lock()
	defer l.cache.mu.Unlock()
	for l.cache.low < l.cache.high {
		l.cache.dropOldest()
	}
}
