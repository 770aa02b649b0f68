package redeliver

import (
	"cmp"
	"hash/maphash"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Detector finds the queues of well-known libraries that no pattern protects. It looks at what the
// node's clients pop, because a queue whose workers keep up has no key.
type Detector struct {
	patterns Patterns
	log      *slog.Logger
	seed     maphash.Seed
	// examined has the hashes of lists that need no further look until the next Refresh. So most pops
	// take no lock, and parse nothing.
	examined [256]atomic.Uint64

	mu    sync.Mutex // guards found
	found map[listName]sighting
}

type sighting struct {
	library string
	at      time.Time
}

// NewDetector returns a detector that logs each queue once. The caller must call Refresh.
func NewDetector(patterns Patterns, log *slog.Logger) *Detector {
	return &Detector{patterns: patterns, log: log, seed: maphash.MakeSeed(), found: map[listName]sighting{}}
}

// Observe looks at the pops among calls that have run. It does nothing on a nil Detector.
func (d *Detector) Observe(calls []command.Call, replies []command.Reply) {
	if d == nil {
		return
	}
	for i := range min(len(calls), len(replies)) {
		call := &calls[i]
		if !IsPop(call) {
			continue
		}
		list, element := firstPopped(call, &replies[i])
		if len(element) > 0 && joblib.MayBeJob(list, element) {
			d.examinePop(call.DB, list, element)
		}
	}
}

// firstPopped is Popped for the first element. It allocates nothing, however many there are.
func firstPopped(call *command.Call, reply *command.Reply) (list, element []byte) {
	list = call.Args[1]
	if namesList(call) {
		pair := reply.Elems()
		if len(pair) != 2 {
			return nil, nil
		}
		list, reply = pair[0].Bytes(), &pair[1]
	}
	if reply.Kind() == command.KindBulk {
		return list, reply.Bytes()
	}
	for first := range reply.All() {
		return list, first.Bytes()
	}
	return nil, nil
}

// markExamined reports whether a list has not been examined since the last Refresh.
func (d *Detector) markExamined(db int, list []byte) (first bool) {
	hash := maphash.Bytes(d.seed, list) + uint64(db)
	slot := &d.examined[hash%uint64(len(d.examined))]
	if slot.Load() == hash {
		return false
	}
	slot.Store(hash)
	return true
}

func (d *Detector) examinePop(db int, list, element []byte) {
	first := d.markExamined(db, list)
	if !first || d.patterns.Match(list) {
		return
	}
	name := nameOf(db, list)
	wanted := d.note(name, "")
	if !wanted {
		return
	}
	if library := joblib.LibraryOf(list, element); library != "" {
		d.report(name, library)
	}
}

func (d *Detector) report(name listName, library string) {
	if added := d.note(name, library); added {
		advice, setting := Advise(d.patterns.String(), d.Queues())
		d.log.Warn("a job queue is popped without protection, so a failover can lose its jobs (docs/queues.md#redelivery)",
			"library", library, "queue", name.key, "db", name.db, "remedy", advice+setting)
	}
}

// note records a pop of a known queue. It reports whether the list is new, and there is room for
// it. Such a list is added if its library is given.
func (d *Detector) note(name listName, library string) (isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if before, known := d.found[name]; known {
		d.found[name] = sighting{cmp.Or(library, before.library), time.Now()}
		return false
	}
	if len(d.found) >= maxReported {
		return false
	}
	if library != "" {
		d.found[name] = sighting{library, time.Now()}
	}
	return true
}

// Refresh makes the detector examine each list again, and forget the queues that are out of use. It
// is meant to be called once a second.
func (d *Detector) Refresh() {
	for i := range d.examined {
		d.examined[i].Store(0)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.found, func(_ listName, s sighting) bool { return time.Since(s.at) > reportTime })
}

// Queues returns the unprotected queues.
func (d *Detector) Queues() (queues []vitals.Queue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, s := range d.found {
		queues = append(queues, vitals.Queue{DB: name.db, Key: []byte(name.key), Unprotected: s.library})
	}
	return vitals.MergeQueues(queues)
}
