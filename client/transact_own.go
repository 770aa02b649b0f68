package client

// A read sees the transaction's own writes because these run before it in its preview. If each read
// repeated all of them, a transaction would take time by the square of its length, and would watch
// keys that it only writes. So a read repeats only those that may change its answer.

import "slices"

// ownWrites finds the commands of a Batch by their keys.
type ownWrites struct {
	known int   // It has looked at so many commands.
	last  *byte // It is the identity of the last of them.
	// barrier is the number of commands up to the last write whose keys are unknown, or depend on
	// each other as in RENAME. Any of these commands may matter to any key.
	barrier int
	byKey   map[string][]int // It has the places of the writes after the barrier.
}

// before returns the writes that must run before r, in their order.
func (w *ownWrites) before(r *request, commands []request) (writes []request) {
	w.learn(commands)
	keys, known := r.separateKeys()
	all := commands[:w.barrier]
	if !known {
		all = commands
	}
	for _, c := range all {
		if c.writes() {
			writes = append(writes, c)
		}
	}
	var places []int
	for _, key := range keys {
		places = append(places, w.byKey[key]...)
	}
	slices.Sort(places)
	for _, place := range slices.Compact(places) {
		writes = append(writes, commands[place])
	}
	return writes
}

// learn looks at the commands that were added since its last call.
func (w *ownWrites) learn(commands []request) {
	setBack := w.known > len(commands) || (w.known > 0 && commands[w.known-1].identity != w.last)
	if setBack { // the caller has emptied the Batch, or replaced it with an earlier copy
		*w = ownWrites{}
	}
	for ; w.known < len(commands); w.known++ {
		c := &commands[w.known]
		w.last = c.identity
		if !c.writes() {
			continue
		}
		keys, known := c.separateKeys()
		if !known {
			w.barrier, w.byKey = w.known+1, nil
			continue
		}
		if w.byKey == nil {
			w.byKey = map[string][]int{}
		}
		for _, key := range keys {
			earlier := w.byKey[key]
			if c.name == "SET" && len(c.args) == 2 { // it leaves nothing of them
				earlier = nil
			}
			w.byKey[key] = append(earlier, w.known)
		}
	}
}

var usesOneKey = set(oneKeyCommands)

// separateKeys returns the keys of a command, if it uses no others, and what it does to one of them
// does not depend on another.
func (r *request) separateKeys() (keys []string, known bool) {
	switch r.name {
	case "PUBLISH", "SPUBLISH":
		return nil, true
	case "DEL", "UNLINK", "MGET", "EXISTS":
		return r.args, true
	case "MSET":
		for pair := range slices.Chunk(r.args, 2) {
			keys = append(keys, pair[0])
		}
		return keys, true
	}
	if usesOneKey[r.name] && len(r.args) > 0 {
		return r.args[:1], true
	}
	return nil, false
}
