package ledger

// This file is the model: what etcd answers to a request, given the keys. It shares no code with
// the product.

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// Keys are the keys of one revision, in order. Nobody modifies the list or its elements.
type Keys []*mvccpb.KeyValue

// InSpan reports whether a key lies in the span of a request.
func InSpan(key, from, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(key, from)
	}
	return bytes.Compare(key, from) >= 0 && (string(end) == "\x00" || bytes.Compare(key, end) < 0)
}

func (k Keys) where(test func(*mvccpb.KeyValue) bool) Keys {
	return slices.DeleteFunc(slices.Clone(k), func(kv *mvccpb.KeyValue) bool { return !test(kv) })
}

func (k Keys) in(from, end []byte) Keys {
	return k.where(func(kv *mvccpb.KeyValue) bool { return InSpan(kv.Key, from, end) })
}

func (k Keys) of(lease int64) Keys {
	return k.where(func(kv *mvccpb.KeyValue) bool { return kv.Lease == lease })
}

// Find returns a key, or nil.
func (k Keys) Find(key []byte) *mvccpb.KeyValue {
	if i, found := k.search(key); found {
		return k[i]
	}
	return nil
}

func (k Keys) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(k, key, func(kv *mvccpb.KeyValue, key []byte) int { return bytes.Compare(kv.Key, key) })
}

// after returns the keys after an event.
func (k Keys) after(e *mvccpb.Event) Keys {
	i, found := k.search(e.Kv.Key)
	if k = slices.Clone(k); found {
		k = slices.Delete(k, i, i+1)
	}
	if e.Type == mvccpb.Event_PUT {
		k = slices.Insert(k, i, e.Kv)
	}
	return k
}

// evaluation is one request, run on the keys of one revision.
type evaluation struct {
	ledger       *Ledger
	base         int64
	before, keys Keys // conditions and checks see the keys before the request

	response *pb.ResponseOp
	events   []*mvccpb.Event
	refusals []error // any of these is right, and no response is
	past     []int64 // the revisions that the request reads
	leases   []int64 // that it attaches keys to
	blind    bool    // the ledger lacks a revision that it needs
}

func (l *Ledger) evaluate(request *pb.RequestOp, base int64) *evaluation {
	keys, known := l.keysAt(base)
	e := &evaluation{ledger: l, base: base, before: keys, keys: keys, blind: !known}
	e.response = e.run(request)
	return e
}

// header has the revision that the request has reached so far.
func (e *evaluation) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: e.base + int64(min(len(e.events), 1))}
}

func (e *evaluation) run(request *pb.RequestOp) *pb.ResponseOp {
	switch r := request.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return Response(e.read(r.RequestRange))
	case *pb.RequestOp_RequestPut:
		return Response(e.put(r.RequestPut))
	case *pb.RequestOp_RequestDeleteRange:
		return Response(e.delete(r.RequestDeleteRange))
	}
	txn := request.GetRequestTxn()
	out, branch := &pb.TxnResponse{Header: &pb.ResponseHeader{}}, txn.Failure
	if out.Succeeded = !slices.ContainsFunc(txn.Compare, e.fails); out.Succeeded {
		branch = txn.Success
	}
	for _, op := range branch {
		out.Responses = append(out.Responses, e.run(op))
	}
	return Response(out)
}

func (e *evaluation) fails(c *pb.Compare) bool {
	keys := e.before.in(c.Key, c.RangeEnd)
	if len(keys) == 0 {
		if c.Target == pb.Compare_VALUE {
			return true
		}
		keys = Keys{{}}
	}
	return slices.ContainsFunc(keys, func(kv *mvccpb.KeyValue) bool {
		order := [...]int{
			pb.Compare_VERSION: cmp.Compare(kv.Version, c.GetVersion()),
			pb.Compare_CREATE:  cmp.Compare(kv.CreateRevision, c.GetCreateRevision()),
			pb.Compare_MOD:     cmp.Compare(kv.ModRevision, c.GetModRevision()),
			pb.Compare_VALUE:   bytes.Compare(kv.Value, c.GetValue()),
			pb.Compare_LEASE:   cmp.Compare(kv.Lease, c.GetLease()),
		}[c.Target]
		return ![...]bool{pb.Compare_EQUAL: order == 0, pb.Compare_GREATER: order > 0, pb.Compare_LESS: order < 0, pb.Compare_NOT_EQUAL: order != 0}[c.Result]
	})
}

func (e *evaluation) read(r *pb.RangeRequest) *pb.RangeResponse {
	keys := e.keys
	if r.Revision > e.base {
		e.refusals = append(e.refusals, rpctypes.ErrGRPCFutureRev)
	} else if r.Revision > 0 {
		var known bool
		keys, known = e.ledger.keysAt(r.Revision)
		e.past, e.blind = append(e.past, r.Revision), e.blind || !known
	}
	keys = keys.in(r.Key, r.RangeEnd)
	out := &pb.RangeResponse{Header: e.header(), Count: int64(len(keys))} // as in etcd, filters do not lower the count
	if r.CountOnly {
		return out
	}
	within := func(n, least, most int64) bool { return n >= least && (most == 0 || n <= most) }
	keys = keys.where(func(kv *mvccpb.KeyValue) bool {
		return within(kv.ModRevision, r.MinModRevision, r.MaxModRevision) && within(kv.CreateRevision, r.MinCreateRevision, r.MaxCreateRevision)
	})
	slices.SortStableFunc(keys, func(a, b *mvccpb.KeyValue) int { return compare(r, a, b) })
	if out.More = r.Limit > 0 && int64(len(keys)) > r.Limit; out.More {
		keys = keys[:r.Limit]
	}
	for _, kv := range keys {
		if r.KeysOnly {
			kv = proto.CloneOf(kv)
			kv.Value = nil
		}
		out.Kvs = append(out.Kvs, kv)
	}
	return out
}

func compare(r *pb.RangeRequest, a, b *mvccpb.KeyValue) int {
	if r.SortOrder == pb.RangeRequest_DESCEND {
		a, b = b, a
	}
	return [...]int{
		pb.RangeRequest_KEY:     bytes.Compare(a.Key, b.Key),
		pb.RangeRequest_VERSION: cmp.Compare(a.Version, b.Version),
		pb.RangeRequest_CREATE:  cmp.Compare(a.CreateRevision, b.CreateRevision),
		pb.RangeRequest_MOD:     cmp.Compare(a.ModRevision, b.ModRevision),
		pb.RangeRequest_VALUE:   bytes.Compare(a.Value, b.Value),
	}[r.SortTarget]
}

func (e *evaluation) put(r *pb.PutRequest) *pb.PutResponse {
	old := e.keys.Find(r.Key)
	kv := &mvccpb.KeyValue{
		Key: r.Key, Value: r.Value, Lease: r.Lease,
		CreateRevision: cmp.Or(old.GetCreateRevision(), e.base+1), ModRevision: e.base + 1, Version: old.GetVersion() + 1,
	}
	if old == nil && (r.IgnoreValue || r.IgnoreLease) {
		e.refusals = append(e.refusals, rpctypes.ErrGRPCKeyNotFound)
	}
	if r.IgnoreValue {
		kv.Value = old.GetValue()
	}
	if r.IgnoreLease {
		kv.Lease = old.GetLease()
	}
	if r.Lease != 0 {
		e.leases = append(e.leases, r.Lease)
	}
	e.apply(&mvccpb.Event{Kv: kv})
	if !r.PrevKv {
		old = nil
	}
	return &pb.PutResponse{Header: e.header(), PrevKv: old}
}

func (e *evaluation) delete(r *pb.DeleteRangeRequest) *pb.DeleteRangeResponse {
	keys := e.keys.in(r.Key, r.RangeEnd)
	for _, event := range deletions(keys, e.base+1) {
		e.apply(event)
	}
	out := &pb.DeleteRangeResponse{Header: e.header(), Deleted: int64(len(keys))}
	if r.PrevKv {
		out.PrevKvs = keys
	}
	return out
}

func deletions(keys Keys, revision int64) (events []*mvccpb.Event) {
	for _, kv := range keys {
		events = append(events, &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: kv.Key, ModRevision: revision}})
	}
	return events
}

func (e *evaluation) apply(event *mvccpb.Event) {
	e.events, e.keys = append(e.events, event), e.keys.after(event)
}

// Response wraps the response to a range, a put, a deletion or a transaction.
func Response(m proto.Message) *pb.ResponseOp {
	switch m := m.(type) {
	case *pb.RangeResponse:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: m}}
	case *pb.PutResponse:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: m}}
	case *pb.DeleteRangeResponse:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: m}}
	case *pb.TxnResponse:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: m}}
	}
	return nil
}

// Request wraps a range, a put, a deletion or a transaction. It returns nil for other requests.
func Request(m proto.Message) *pb.RequestOp {
	switch m := m.(type) {
	case *pb.RangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: m}}
	case *pb.PutRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: m}}
	case *pb.DeleteRangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: m}}
	case *pb.TxnRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: m}}
	}
	return nil
}
