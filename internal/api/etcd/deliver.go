package etcd

// This file sends the events of a stream's watches.

import (
	"bytes"
	"errors"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/internal/api/etcd/spans"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// delivery has the events of one batch for the watches that want the same ones in the same form.
type delivery struct {
	watches []*watch
	events  []*event // not encoded yet
	last    *event
	count   int // of the events in encoded
	encoded list
}

// round is one batch on its way to the watches of one index. If a revision is too large for a
// batch, the round lasts to its end, because clients rely on getting a revision in one response.
type round struct {
	*stream
	to         *spans.Index[*watch]
	from, upTo int64 // revisions
	deliveries []*delivery
	batchBytes int // held
}

// forward sends the next batch to the watches that are not behind.
func (s *stream) forward() error {
	next, err := s.deliver(&s.current, s.sub.next, math.MaxInt64)
	s.sub.next = max(s.sub.next, next)
	return err
}

// catchUp sends the next batch to the watches that are behind. It returns false if this node does
// not have their events yet.
func (s *stream) catchUp() (moved bool, err error) {
	watches, from := s.behind.Values(), int64(math.MaxInt64)
	for _, w := range watches {
		from = min(from, w.next)
	}
	if s.pinned == 0 { // only once, so that a slow client cannot hold the sweep back for good
		s.pin(from)
	}
	next, err := s.deliver(&s.behind, from, s.sub.next-1)
	for _, w := range watches {
		if w.in != nil {
			w.next = max(w.next, min(next, s.sub.next))
			s.place(w)
		}
	}
	return next > from, err
}

// deliver sends events from a revision on, and none after upTo. The watches that it leaves in the
// index have then had all events before next.
func (s *stream) deliver(to *spans.Index[*watch], from, upTo int64) (next int64, err error) {
	defer s.passTurn()
	for {
		r := &round{stream: s, to: to, from: from, upTo: upTo}
		next, err = r.run()
		if r.free(); !errors.Is(err, errNoTurn) {
			s.unsent = err != nil
			return next, err
		}
		if err := s.awaitTurn(); err != nil {
			return from, err
		}
	}
}

func (r *round) run() (next int64, err error) {
	for at := (mvcc.Place{Revision: r.from}); ; {
		b, err := r.server.tail.read(at)
		switch {
		case err != nil:
			return r.from, err
		case b.compacted != 0:
			return b.compacted, r.cancelBefore(b.compacted, r.to.Values(), "")
		}
		for _, e := range b.events {
			if e.revision <= r.upTo {
				r.to.Holding(e.key, func(w *watch) { r.offer(e, w) })
			}
		}
		if b.next.Number == 0 || b.next.Revision > r.upTo {
			r.batchBytes = b.bytes
			if err := r.hold(b.bytes); err != nil {
				return r.from, err
			}
			return b.next.Revision, r.send(min(b.next.Revision-1, r.upTo))
		}
		if b.next == at { // an import has begun
			return r.from, nil
		}
		if ended, err := r.encodeAll(b.next.Revision); ended || err != nil {
			return r.from, err
		}
		at = b.next
	}
}

// offer gives an event to a watch, if that wants it.
func (r *round) offer(e *event, w *watch) {
	if e.revision < w.next || !w.wants(e.deleted) {
		return
	}
	if w.delivery == nil {
		w.delivery = r.deliveryFor(w)
		w.delivery.watches = append(w.delivery.watches, w)
	}
	if d := w.delivery; d.last != e {
		d.events, d.last = append(d.events, e), e
	}
}

// deliveryFor looks only at the latest deliveries. Watches of one span follow each other in the
// index.
func (r *round) deliveryFor(w *watch) *delivery {
	const latest = 8
	for _, d := range r.deliveries[max(len(r.deliveries)-latest, 0):] {
		o := d.watches[0]
		if bytes.Equal(o.Key, w.Key) && bytes.Equal(o.End, w.End) && o.noPut == w.noPut && o.noDelete == w.noDelete && o.previous == w.previous &&
			max(o.next, r.from) == max(w.next, r.from) && max(o.compacted, r.from-1) == max(w.compacted, r.from-1) {
			return d
		}
	}
	r.deliveries = append(r.deliveries, &delivery{encoded: r.newList(eventsField)})
	return r.deliveries[len(r.deliveries)-1]
}

// shown returns an event as the watches of the delivery want it.
func (d *delivery) shown(e *event) []byte {
	if w := d.watches[0]; w.previous && e.revision > w.compacted {
		return e.encoded
	}
	return e.encoded[:e.plain]
}

func (d *delivery) pendingBytes() (n int) {
	for _, e := range d.events {
		n += elementBytes(len(d.shown(e)))
	}
	return n
}

func (d *delivery) encode() {
	coming := d.pendingBytes()
	for _, e := range d.events {
		shown := d.shown(e)
		copy(d.encoded.add(len(shown), coming)[:len(shown)], shown)
		coming -= elementBytes(len(shown))
	}
	d.count, d.events = d.count+len(d.events), nil
}

// encodeAll lets the round keep a part of a large revision without its batch. If the revision can
// never fit, the watches with most of it end as if it were compacted, so their clients list again.
// The round is then ended, and the other watches need another one.
func (r *round) encodeAll(revision int64) (ended bool, err error) {
	var largest *delivery
	have, more := 0, 0
	for _, d := range r.deliveries {
		if have, more = have+d.encoded.bytes, more+d.pendingBytes(); largest == nil || d.encoded.bytes > largest.encoded.bytes {
			largest = d
		}
	}
	if err := r.grow(have, more); errors.Is(err, errMemory) {
		r.passTurn()
		return true, r.cancelBefore(revision+1, largest.watches, "raftcask: the events of one revision do not fit into --client-memory")
	} else if err != nil {
		return true, err
	}
	for _, d := range r.deliveries {
		d.encode()
	}
	return false, nil
}

// cancelBefore ends those of some watches that need events from before a revision.
func (r *round) cancelBefore(compacted int64, watches []*watch, reason string) error {
	for _, w := range watches {
		if w.next >= compacted || w.in == nil {
			continue
		}
		if err := r.passCompaction(w, max(w.next, r.from), compacted, reason); err != nil {
			return err
		}
	}
	return nil
}

// send sends each delivery to its watches, which then have all events up to a revision.
func (r *round) send(through int64) error {
	if r.passTurn(); len(r.deliveries) == 0 {
		return nil
	}
	if err := r.reauthorize(); err != nil {
		return err
	}
	header := r.header(through)
	for _, d := range r.deliveries {
		d.encode()
		for _, w := range d.watches {
			if w.in == nil {
				continue
			}
			w.quiet, w.resume, w.repeats = false, d.last.revision+1, false
			if err := r.sendTo(w, header, &d.encoded); err != nil {
				return err
			}
		}
		r.sent += len(d.watches)
		r.server.metrics.events.Add(uint64(d.count * len(d.watches)))
		d.encoded.free()
	}
	return nil
}

// sendTo sends events in one response, or in fragments if the client wants that.
func (r *round) sendTo(w *watch, header *pb.ResponseHeader, events *list) error {
	const headerBytes = 64
	for chunks := events.chunks(); len(chunks) > 0; {
		n, size := 1, headerBytes+chunks[0].Len()
		for ; n < len(chunks) && (!w.fragment || size+chunks[n].Len() <= r.server.maxRequestBytes()); n++ {
			size += chunks[n].Len()
		}
		if err := r.wire.send(&spliced{&pb.WatchResponse{Header: header, WatchId: w.id, Fragment: n < len(chunks)}, eventsField, chunks[:n]}); err != nil {
			return err
		}
		chunks = chunks[n:]
	}
	return nil
}

func (r *round) free() {
	for _, d := range r.deliveries {
		d.encoded.free()
		for _, w := range d.watches {
			w.delivery = nil
		}
	}
	if r.batchBytes > 0 {
		_ = r.hold(-r.batchBytes)
	}
}
