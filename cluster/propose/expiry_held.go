package propose

// The sweep takes the keys that expired first. It passes over those whose deletion a long command
// holds up, so that these do not keep it from the others.

import "slices"

// noteHeld remembers such a key until the long command with an id has ended.
func (p *Proposer) noteHeld(id uint64, key []byte) {
	if l := p.long.running.Load(); l != nil && l.id == id {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.frozen.unswept[string(key)] = true
	}
}

// countHeld returns how many keys withoutHeld may leave out.
func (p *Proposer) countHeld() int {
	l := p.long.running.Load()
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.frozen.unswept)
}

// withoutHeld returns up to sweepStep of the keys, and none that noteHeld has got. It returns none
// at all after maxUnswept, because the engine would have to list them for each step.
func (p *Proposer) withoutHeld(keys [][]byte) [][]byte {
	const maxUnswept = 100_000
	l := p.long.running.Load()
	if l == nil {
		return keys
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.frozen.unswept) > maxUnswept {
		return nil
	}
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return l.frozen.unswept[string(key)] })
	return keys[:min(len(keys), sweepStep)]
}
