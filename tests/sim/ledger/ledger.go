// Package ledger checks that the answers of etcd's API are linearizable, and that its watches are
// exact.
//
//	l := ledger.New()
//	end := l.Begin(node, request)      // for each call
//	end(response, err)
//	w := l.Watch(node, request)        // for each watch
//	w.Got(response)
//	answers, events := l.Check()
//
// Revisions put all writes into one order, so no search is needed. The ledger learns the events of
// each revision from watches, and does not trust them. A history is right if all this holds:
//
//   - Each answer, and the events of its revision, are what the model gives for the keys before it.
//   - Each other revision is the work of one call without an answer, or the end of a lease.
//   - No answer has a lower revision than one that had arrived before its call began.
//   - Each watch has got the events that it has asked for: all, once, and in order.
//
// The ledger must see all calls that touch its keys and leases. There may be twelve keys at most,
// because etcd's sort is stable only up to that number. No transaction may put a key that it also
// writes in another operation, and a sort target needs an order.
//
// Files: model.go answers requests, answers.go and leases.go check calls, and watches.go watches.
package ledger

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// Ledger is a history. Its methods are safe for concurrent use.
type Ledger struct {
	// OthersCompact reports whether anybody may have compacted without the ledger's knowledge.
	OthersCompact func() bool
	// LeaseSlack is how much too early a lease may end.
	LeaseSlack time.Duration
	// LargeDeletions says that a deletion of a few keys may count as a large one, whose events come
	// in any order. All watches must still get the same order.
	LargeDeletions bool

	mu      sync.Mutex
	steps   []step
	through int64 // the last revision that the steps cover
	calls   []*call
	watches []*Watch

	told      int64         // the highest revision of a linearizable answer
	toldBy    map[int]int64 // the highest revision in anything from a node
	compacted int64         // the history before it is certainly gone
	compacts  int64         // the highest revision that a call has tried to compact
}

// step is a revision that has changed the keys, or one at which they were listed.
type step struct {
	revision int64
	keys     Keys
	events   []*mvccpb.Event // without previous versions; nil if the keys were listed
	gapAfter int64           // if they were: the last revision before it whose events are known
	seen     time.Time
}

// call is a request, with what was known at its beginning and at its end.
type call struct {
	node              int
	request, response proto.Message
	err               error
	began, ended      time.Time // ended is zero while the call lasts

	least, compacted int64 // what the answer must not go back behind
	compactable      int64 // see Ledger.compactable
	later            int   // the index of the first call that began after its end
}

// New returns the history of keys and leases that do not exist yet.
func New() *Ledger {
	return &Ledger{OthersCompact: func() bool { return false }, steps: []step{{}}, toldBy: map[int]int64{}}
}

// Begin records a request that is about to go to a node. The caller must pass the outcome to end.
func (l *Ledger) Begin(node int, request proto.Message) (end func(response proto.Message, err error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &call{node: node, request: request, began: time.Now(), least: l.told, compacted: l.compacted}
	if c.serializable() {
		c.least, c.compacted = l.toldBy[node], 0
	}
	if r, ok := request.(*pb.CompactionRequest); ok {
		l.compacts = max(l.compacts, r.Revision)
	}
	l.calls = append(l.calls, c)
	return func(response proto.Message, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if c.err, c.ended, c.later, c.compactable = err, time.Now(), len(l.calls), l.compactable(); err == nil {
			c.response = response
		}
		l.toldBy[node] = max(l.toldBy[node], c.revision())
		if !c.serializable() {
			l.told, l.compacted = max(l.told, c.revision()), max(l.compacted, c.provesCompacted())
		}
	}
}

// unlimited stands for a revision that has no known bound.
const unlimited = 1 << 62

// compactable returns the highest revision to which the history may be compacted by now.
func (l *Ledger) compactable() int64 {
	if l.OthersCompact() {
		return unlimited
	}
	return l.compacts
}

// Latest returns the last revision that the ledger knows, and its keys.
func (l *Ledger) Latest() (int64, Keys) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.through, l.steps[len(l.steps)-1].keys
}

// Listed lets the ledger go on from a list of all keys, after a compaction has taken events that it
// lacks. What needs the revisions in between cannot be checked.
func (l *Ledger) Listed(list *pb.RangeResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if revision := list.Header.Revision; revision > l.through {
		l.steps, l.through = append(l.steps, step{revision: revision, keys: list.Kvs, gapAfter: l.through}), revision
	}
}

// learn adds the events that are new. They must have no gap before them, and end with a revision.
func (l *Ledger) learn(events []*mvccpb.Event) {
	known := l.through
	for _, e := range events {
		revision := e.Kv.ModRevision
		if revision <= known {
			continue
		}
		if revision > l.through {
			l.steps, l.through = append(l.steps, step{revision: revision, keys: l.steps[len(l.steps)-1].keys, seen: time.Now()}), revision
		}
		s := &l.steps[len(l.steps)-1]
		s.events, s.keys = append(s.events, &mvccpb.Event{Type: e.Type, Kv: e.Kv}), s.keys.after(e)
	}
}

// stepsAfter returns the index of the first step after a revision.
func (l *Ledger) stepsAfter(revision int64) int {
	return sort.Search(len(l.steps), func(i int) bool { return l.steps[i].revision > revision })
}

// keysAt returns the keys of a revision, if they are known.
func (l *Ledger) keysAt(revision int64) (keys Keys, known bool) {
	s := l.steps[l.stepsAfter(max(revision, 0))-1]
	_, known = l.eventsAt(revision)
	return s.keys, known || s.revision == revision
}

// eventsAt returns the events of a revision, if they are known.
func (l *Ledger) eventsAt(revision int64) (events []*mvccpb.Event, known bool) {
	i := l.stepsAfter(revision - 1)
	switch {
	case i == len(l.steps):
		return nil, revision <= l.through
	case l.steps[i].events == nil:
		return nil, revision <= l.steps[i].gapAfter
	case l.steps[i].revision == revision:
		return l.steps[i].events, true
	}
	return nil, true
}

// Verdict is the result of one kind of check.
type Verdict struct {
	Checked int
	Excused int // a compaction has hidden what the check needs, or may have
	Faults  []string
}

func (v *Verdict) object(format string, args ...any) {
	v.Faults = append(v.Faults, fmt.Sprintf(format, args...))
}

// Check checks the history up to the revision that Latest returns.
func (l *Ledger) Check() (answers, events Verdict) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkAnswers(&answers)
	for _, w := range l.watches {
		w.check(&events)
	}
	return answers, events
}

// sameChanges compares the events of one revision with those of the model.
func (l *Ledger) sameChanges(a, b []*mvccpb.Event) bool {
	deletes := slices.ContainsFunc(a, func(e *mvccpb.Event) bool { return e.Type == mvccpb.Event_DELETE })
	if l.LargeDeletions && deletes {
		byKey := func(a, b *mvccpb.Event) int { return bytes.Compare(a.Kv.Key, b.Kv.Key) }
		a, b = slices.SortedStableFunc(slices.Values(a), byKey), slices.SortedStableFunc(slices.Values(b), byKey)
	}
	return sameEvents(a, b)
}

func sameEvents(a, b []*mvccpb.Event) bool {
	return slices.EqualFunc(a, b, func(a, b *mvccpb.Event) bool { return proto.Equal(a, b) })
}
