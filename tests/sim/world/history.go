package world

// The simulation keeps every entry that a node has applied, and replays the entries on a map. So it
// knows the cluster's data at each entry without the engine's files, merges and checkpoints.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// storeHooks are the methods that the engine has with the build tag "simulation".
type storeHooks interface {
	Records(fn func(c engine.Change, version uint64)) (index uint64, err error)
	Sealed() (sizes map[string]int64, err error)
}

// contents is the data of a cluster at one entry, with its hidden keys.
type contents struct {
	index uint64
	time  int64 // the highest time of a leader so far, ms since 1970
	keys  map[string]stored
}

// stored is the record of a key.
type stored struct {
	Hash     uint64 // of the value
	Version  uint64
	ExpireAt int64
	Kind     uint8
}

func storedOf(c engine.Change, version uint64) stored {
	return stored{Hash: xxhash.Sum64(c.Value), Version: version, ExpireAt: c.ExpireAt, Kind: c.Kind}
}

// logEntry is an entry of the log, without its values.
type logEntry struct {
	time    int64
	changes []keyChange
}

type keyChange struct {
	key string
	stored
	deleted, cleared bool
}

func readEntry(store *engine.Store, index uint64) (e logEntry, err error) {
	raw, err := store.Entry(index)
	if err == nil {
		e.time, _, err = raw.Changes(func(c engine.Change) {
			e.changes = append(e.changes, keyChange{string(c.Key), storedOf(c, index), c.Deleted, c.Cleared})
		})
	}
	return e, err
}

func (c *contents) apply(e logEntry) {
	c.index, c.time = c.index+1, max(c.time, e.time)
	for _, change := range e.changes {
		if flushed, isMarker := keyspace.ScopeOfMarker([]byte(change.key)); isMarker && !change.deleted {
			maps.DeleteFunc(c.keys, func(key string, s stored) bool {
				scope, has := keyspace.ScopeOf([]byte(key))
				return has && scope == flushed && s.Version < c.index
			})
		}
		switch {
		case change.cleared:
			clear(c.keys)
		case change.deleted:
			delete(c.keys, change.key)
		default:
			c.keys[change.key] = change.stored
		}
	}
}

// live returns the record of a key, unless it is missing or has expired.
func (c *contents) live(key string) (s stored, found bool) {
	if s, found = c.keys[key]; !found || s.ExpireAt != 0 && s.ExpireAt <= c.time {
		return stored{}, false
	}
	return s, true
}

// compare returns how other contents differ from these. It leaves out the value of etcd's state,
// whose revision a new cluster raises.
func (c *contents) compare(got contents) error {
	all := maps.Clone(c.keys)
	maps.Copy(all, got.keys)
	expected := contents{time: c.timeIn(got), keys: c.keys}
	var wrong []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		want, wanted := expected.live(key)
		switch have, found := got.keys[key]; {
		case wanted && !found:
			wrong = append(wrong, fmt.Sprintf("%q of entry %d is missing", key, want.Version))
		case found && !wanted:
			wrong = append(wrong, fmt.Sprintf("%q of entry %d should be gone", key, have.Version))
		case have != want && key != string(keyspace.EtcdState):
			wrong = append(wrong, fmt.Sprintf("%q is %+v, not %+v", key, have, want))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d keys differ from the data at entry %d: %s", len(wrong), c.index, wrong[:min(len(wrong), 3)])
	}
	return nil
}

// timeIn returns the time at which keys have expired in a copy. A restore or a recovery skips
// indexes and logs its own time, which is ahead of the clock only by the cluster's correction.
func (c *contents) timeIn(other contents) int64 {
	if other.index <= c.index {
		return c.time
	}
	if _, corrected := c.keys[string(keyspace.Clock)]; corrected {
		return max(c.time, other.time)
	}
	return max(c.time, min(other.time, time.Now().UnixMilli()))
}

func contentsOf(store *engine.Store) (c contents, err error) {
	c.keys, c.time = map[string]stored{}, store.LoggedTime()
	c.index, err = hooksOf[storeHooks](store).Records(func(change engine.Change, version uint64) {
		c.keys[string(change.Key)] = storedOf(change, version)
	})
	return c, err
}

// contentsIn reads a store that is not open.
func contentsIn(fs vfs.FS, dir string) (contents, error) {
	store, err := engine.OpenReadOnly(dir, &engine.Options{FS: fs, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return contents{}, err
	}
	c, err := contentsOf(store)
	return c, errors.Join(err, store.Close())
}

// storeIn returns the directory of the store in a data directory.
func storeIn(dir string) string { return filepath.Join(datadir.Group(dir), "cask") }

// history has the applied entries of the present cluster.
type history struct {
	mu         sync.Mutex
	base       contents   // with which the cluster began
	entries    []logEntry // that follow base
	lastChange uint64     // the last entry that has changed a key
}

// errNoHistory means that an entry has left all logs before the simulation could read it.
var errNoHistory = fmt.Errorf("%w: the simulation has missed an entry", errExcused)

// errExcused means that a case cannot be checked.
var errExcused = errors.New("not checked")

// recordHistory reads each entry as soon as the node has applied it, until the process ends.
func (p *process) recordHistory() {
	for ; !p.dead.Load(); time.Sleep(tickTime) {
		for node := p.node(); node != nil && !p.dead.Load(); {
			g := node.Group()
			applied := g.AppliedIndex()
			p.w.history.read(g.Store(), applied)
			if g.Feed().Await(context.Background(), max(applied, p.w.history.end())+1) != nil {
				break // the node stops, or starts anew
			}
		}
	}
}

// read adds the entries up to an applied one. Those that the store lacks come from other nodes.
func (h *history) read(store *engine.Store, applied uint64) {
	for next := h.end() + 1; next <= applied; next = h.end() + 1 {
		e, err := readEntry(store, next)
		if err != nil {
			return
		}
		h.mu.Lock()
		if next == h.endLocked()+1 {
			if h.entries = append(h.entries, e); len(e.changes) > 0 {
				h.lastChange = next
			}
		}
		h.mu.Unlock()
	}
}

func (h *history) end() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.endLocked()
}

func (h *history) endLocked() uint64 { return h.base.index + uint64(len(h.entries)) }

// seen returns the last write that a client may have seen. Every later read must see it too.
func (h *history) seen() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lastChange
}

// at returns the data at an entry.
func (h *history) at(index uint64) (contents, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index < h.base.index || index > h.endLocked() {
		return contents{}, errNoHistory
	}
	c := contents{h.base.index, h.base.time, map[string]stored{}}
	maps.Copy(c.keys, h.base.keys)
	for _, e := range h.entries[:index-h.base.index] {
		c.apply(e)
	}
	return c, nil
}

// entry returns an entry that the history has.
func (h *history) entry(index uint64) logEntry {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.entries[index-h.base.index-1]
}

// beginAnew is for a new cluster. No node of the old one may run.
func (h *history) beginAnew(base contents) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.base, h.entries, h.lastChange = base, nil, 0
}

// check compares contents with the data at an entry.
func (h *history) check(index uint64, got contents) error {
	var want contents
	err := poll(2*time.Second, func() (err error) { // slow reads may delay the history
		want, err = h.at(index)
		return err
	})
	if err != nil {
		return err
	}
	return want.compare(got)
}

// verdict lets a checker decide about the result of a comparison. It reports whether all is well.
func (w *world) verdict(j checker, what string, err error) bool {
	switch {
	case errors.Is(err, errExcused):
		w.note("", "%s: %v", what, err)
		w.excused(j)
		return false
	case err != nil:
		w.violate(j, "", "%s: %v", what, err)
	}
	w.checked(j)
	return err == nil
}
