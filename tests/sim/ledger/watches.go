package ledger

import (
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Watch is the history of one watch.
type Watch struct {
	ledger  *Ledger
	node    int
	request *pb.WatchCreateRequest
	teaches bool
	least   int64 // what the node had told before the request
	got     []delivery
}

// delivery is a response, with what was known at its arrival.
type delivery struct {
	*pb.WatchResponse
	at          time.Time
	compactable int64
}

// Watch records a watch that is about to be created at a node.
func (l *Ledger) Watch(node int, request *pb.WatchCreateRequest) *Watch {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &Watch{ledger: l, node: node, request: request, least: l.toldBy[node]}
	l.watches = append(l.watches, w)
	return w
}

// Teach is Watch for a watch from which the ledger learns. The request must cover all keys, without
// filters or fragments. Teach sets its start revision.
func (l *Ledger) Teach(node int, request *pb.WatchCreateRequest) *Watch {
	through, _ := l.Latest()
	request.StartRevision = through + 1
	w := l.Watch(node, request)
	w.teaches = true
	return w
}

// Got records a response for the watch, or a progress notification for its whole stream.
func (w *Watch) Got(r *pb.WatchResponse) {
	l := w.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	w.got = append(w.got, delivery{r, time.Now(), l.compactable()})
	l.toldBy[w.node] = max(l.toldBy[w.node], r.Header.GetRevision())
	if !w.teaches || r.Created || r.Canceled {
		return
	}
	if l.learn(r.Events); len(r.Events) == 0 {
		l.through = max(l.through, r.Header.GetRevision())
	}
}

func (w *Watch) check(v *Verdict) {
	had := w.request.StartRevision - 1 // the watch has had all events up to this revision
	for _, d := range w.got {
		upTo, fault := d.Header.GetRevision(), ""
		if n := len(d.Events); n > 0 {
			upTo = d.Events[n-1].Kv.ModRevision
		}
		switch {
		case d.Canceled:
			if fault = d.wrongEnd(had, v); fault == "" {
				return
			}
		case d.Created && w.request.StartRevision != 0:
			continue
		case d.Created:
			if upTo < w.least {
				fault = fmt.Sprintf("the node had told revision %d", w.least)
			}
		case upTo > w.ledger.through:
			return
		case upTo < had || upTo > d.Header.GetRevision():
			fault = "its revisions are out of order"
		default:
			fault = w.wrongEvents(d, had, upTo, v)
		}
		if fault != "" {
			v.object("the watch {%v} at node %d, after revision %d, got {%v} at %s, but %s", w.request, w.node, had, d.WatchResponse, d.at.Format(clock), fault)
			return
		}
		had = upTo
	}
}

// wrongEnd says what is wrong with the end of a watch, if anything is.
func (d delivery) wrongEnd(had int64, v *Verdict) string {
	switch {
	case d.Created && d.CompactRevision == 0:
		return "the request is valid"
	case d.CompactRevision == 0: // its client has asked for the end
	case d.CompactRevision <= had+1 || d.CompactRevision > d.compactable:
		return "no compaction has taken what it needs"
	case d.compactable == unlimited:
		v.Excused++
	default:
		v.Checked++
	}
	return ""
}

// wrongEvents compares a response with the events after the revision had, up to another one.
func (w *Watch) wrongEvents(d delivery, had, upTo int64, v *Verdict) string {
	l := w.ledger
	got := slices.DeleteFunc(slices.Clone(d.Events), func(e *mvccpb.Event) bool {
		_, known := l.eventsAt(e.Kv.ModRevision)
		return !known
	})
	if len(got) < len(d.Events) {
		v.Excused++
	} else {
		v.Checked++
	}
	var want []*mvccpb.Event
	for i := l.stepsAfter(max(had, 0)); i < len(l.steps) && l.steps[i].revision <= upTo; i++ {
		for _, e := range l.steps[i].events {
			if !w.wants(e) {
				continue
			}
			// A compaction takes the previous versions of the events up to its revision.
			compacted := e.Kv.ModRevision <= d.compactable && len(want) < len(got) && got[len(want)].PrevKv == nil
			if w.request.PrevKv && !compacted {
				e = &mvccpb.Event{Type: e.Type, Kv: e.Kv, PrevKv: l.steps[i-1].keys.Find(e.Kv.Key)}
			}
			want = append(want, e)
		}
	}
	if !sameEvents(got, want) {
		return fmt.Sprintf("the events are %v", want)
	}
	return ""
}

func (w *Watch) wants(e *mvccpb.Event) bool {
	filter := pb.WatchCreateRequest_NOPUT
	if e.Type == mvccpb.Event_DELETE {
		filter = pb.WatchCreateRequest_NODELETE
	}
	return InSpan(e.Kv.Key, w.request.Key, w.request.RangeEnd) && !slices.Contains(w.request.Filters, filter)
}
