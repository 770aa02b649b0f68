package world

// Random requests for the keys of etcdkeys.go.

import (
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/tests/sim/ledger"
)

// These keys come after those of all other programs, so that a range without an end has no others.
const keyPrefix, keysEnd = "~/", "~0"

// keyNames has keys that begin others, and the lowest and the highest byte.
var keyNames = []string{"a", "a\x00", "a/1", "a/2", "a0", "b", "b/1", "b\xff", "c"}

func someKey() []byte { return []byte(keyPrefix + keyNames[rand.IntN(len(keyNames))]) }

// someSpan returns one key, the keys between two, those with a prefix, or those from one on.
func someSpan() (key, end []byte) {
	switch key = someKey(); rand.IntN(6) {
	case 0:
		if other := someKey(); string(other) > string(key) {
			return key, other
		}
		return key, []byte{0}
	case 1:
		key = key[:len(keyPrefix)+1]
		return key, append([]byte(keyPrefix), key[len(keyPrefix)]+1)
	case 2:
		return []byte(keyPrefix), []byte(keysEnd)
	}
	return key, nil
}

func oneIn(n int) bool { return rand.IntN(n) == 0 }

// draft makes one request. It knows recent keys, so that conditions and filters are close calls.
type draft struct {
	*keyUsers
	revision int64
	keys     ledger.Keys
	puts     [][]byte // what the request writes so far; etcd refuses to put such a key
	deletes  []*pb.DeleteRangeRequest
}

func (u *keyUsers) newDraft() *draft {
	d := &draft{keyUsers: u}
	d.revision, d.keys = u.ledger.Latest()
	return d
}

// someRevision is mostly recent, and may lie in the future or at the edge of a compaction.
func (d *draft) someRevision() int64 {
	if edge := d.compactedBelow.Load(); edge > 1 && oneIn(6) {
		return edge - rand.Int64N(2)
	}
	return max(1, d.revision+2-rand.Int64N(4<<rand.IntN(6)))
}

func (d *draft) someLease() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.leases) == 0 {
		return 0
	}
	return d.leases[rand.IntN(len(d.leases))]
}

func (d *draft) read() *pb.RangeRequest {
	r := &pb.RangeRequest{Serializable: oneIn(4), KeysOnly: oneIn(6), CountOnly: oneIn(10)}
	if r.Key, r.RangeEnd = someSpan(); r.RangeEnd == nil && oneIn(2) {
		r.Key, r.RangeEnd = []byte(keyPrefix), []byte(keysEnd)
	}
	if oneIn(3) {
		r.Revision = d.someRevision()
	}
	if oneIn(2) {
		r.Limit = 1 + rand.Int64N(5)
	}
	if oneIn(3) {
		r.SortTarget, r.SortOrder = pb.RangeRequest_SortTarget(rand.Int32N(5)), pb.RangeRequest_SortOrder(1+rand.Int32N(2))
	}
	for _, bound := range []*int64{&r.MinModRevision, &r.MaxModRevision} {
		if oneIn(10) {
			*bound = d.keys.Find(someKey()).GetModRevision()
		}
	}
	for _, bound := range []*int64{&r.MinCreateRevision, &r.MaxCreateRevision} {
		if oneIn(10) {
			*bound = d.keys.Find(someKey()).GetCreateRevision()
		}
	}
	return r
}

func (d *draft) put(key []byte) *pb.PutRequest {
	r := &pb.PutRequest{Key: key, PrevKv: oneIn(2), IgnoreValue: oneIn(16), IgnoreLease: oneIn(12)}
	if !r.IgnoreLease && oneIn(4) {
		r.Lease = d.someLease()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.values++; !r.IgnoreValue {
		r.Value = fmt.Appendf(nil, "%c%d", 'a'+rand.IntN(26), d.values)
	}
	return r
}

func (d *draft) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: someKey(), PrevKv: oneIn(2)}
	if oneIn(2) {
		r.Key, r.RangeEnd = someSpan()
	}
	return r
}

func (d *draft) txn(levels int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range rand.IntN(3) {
		r.Compare = append(r.Compare, d.condition())
	}
	for _, branch := range []*[]*pb.RequestOp{&r.Success, &r.Failure} {
		for range rand.IntN(4) {
			*branch = append(*branch, ledger.Request(d.operation(levels-1)))
		}
	}
	return r
}

func (d *draft) operation(levels int) proto.Message {
	key, deletion := someKey(), d.deletion()
	written := slices.ContainsFunc(d.puts, func(put []byte) bool { return string(put) == string(key) }) ||
		slices.ContainsFunc(d.deletes, func(r *pb.DeleteRangeRequest) bool { return ledger.InSpan(key, r.Key, r.RangeEnd) })
	switch n := rand.IntN(10); {
	case n < 5 && !written:
		d.puts = append(d.puts, key)
		return d.put(key)
	case n == 5 && !slices.ContainsFunc(d.puts, func(put []byte) bool { return ledger.InSpan(put, deletion.Key, deletion.RangeEnd) }):
		d.deletes = append(d.deletes, deletion)
		return deletion
	case n == 6 && levels > 0:
		return d.txn(levels)
	}
	return d.read()
}

func (d *draft) condition() *pb.Compare {
	c := &pb.Compare{Key: someKey(), Target: pb.Compare_CompareTarget(rand.Int32N(5))}
	kv := d.keys.Find(c.Key)
	if oneIn(2) {
		c.Result = pb.Compare_CompareResult(rand.Int32N(4))
	}
	if oneIn(3) {
		c.Key, c.RangeEnd = someSpan()
	}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: kv.GetVersion()}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: kv.GetCreateRevision()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: kv.GetModRevision()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: kv.GetValue()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: kv.GetLease()}
	}
	return c
}

func (d *draft) watchRequest() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{PrevKv: oneIn(2), ProgressNotify: oneIn(2), Fragment: oneIn(4)}
	if r.Key, r.RangeEnd = someSpan(); oneIn(3) { // watches of one span may share their responses
		r.Key, r.RangeEnd = []byte(keyPrefix), []byte(keysEnd)
	}
	if !oneIn(3) {
		r.StartRevision = d.someRevision()
	}
	if oneIn(4) { // it begins among the writes of the next burst
		r.StartRevision = d.revision + 1 + rand.Int64N(10)
	}
	if oneIn(3) {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(rand.Int32N(2)))
	}
	return r
}

// nearly returns a request that differs from another one in a single field. Work that a node shares
// between requests must tell them apart.
func (d *draft) nearly(base *pb.WatchCreateRequest) *pb.WatchCreateRequest {
	for {
		r, other := proto.CloneOf(base), d.watchRequest().ProtoReflect()
		fields := other.Descriptor().Fields()
		if field := fields.Get(rand.IntN(fields.Len())); other.Has(field) {
			r.ProtoReflect().Set(field, other.Get(field))
		} else {
			r.ProtoReflect().Clear(field)
		}
		isEmpty := len(r.RangeEnd) > 0 && r.RangeEnd[0] != 0 && string(r.Key) >= string(r.RangeEnd)
		if !isEmpty && !proto.Equal(r, base) {
			return r
		}
	}
}
