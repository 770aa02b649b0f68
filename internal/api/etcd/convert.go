package etcd

// This file translates between the messages of etcd's API and package mvcc.

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// small converts the value of an enumeration. One that does not fit stays invalid.
func small[To ~uint8, From ~int32](value From) To {
	if value < 0 || value > math.MaxUint8 {
		return math.MaxUint8
	}
	return To(value)
}

func rangeRequest(r *pb.RangeRequest) mvcc.Request {
	return mvcc.Request{Verb: mvcc.Range, Span: mvcc.Span{Key: r.GetKey(), End: r.GetRangeEnd()}, Revision: r.GetRevision(), Query: mvcc.Query{
		Limit: r.GetLimit(), SortBy: small[mvcc.Field](r.GetSortTarget()), Order: small[mvcc.Order](r.GetSortOrder()),
		KeysOnly: r.GetKeysOnly(), CountOnly: r.GetCountOnly(),
		MinMod: r.GetMinModRevision(), MaxMod: r.GetMaxModRevision(), MinCreate: r.GetMinCreateRevision(), MaxCreate: r.GetMaxCreateRevision(),
	}}
}

func putRequest(r *pb.PutRequest) mvcc.Request {
	return mvcc.Request{
		Verb: mvcc.Put, Span: mvcc.Span{Key: r.GetKey()}, Value: r.GetValue(), Lease: r.GetLease(),
		WithPrevious: r.GetPrevKv(), KeepValue: r.GetIgnoreValue(), KeepLease: r.GetIgnoreLease(),
	}
}

func deleteRequest(r *pb.DeleteRangeRequest) mvcc.Request {
	return mvcc.Request{Verb: mvcc.Delete, Span: mvcc.Span{Key: r.GetKey(), End: r.GetRangeEnd()}, WithPrevious: r.GetPrevKv()}
}

// txnRequest allows maxOps comparisons, and as many operations in each branch. As in etcd, nested
// transactions get what is left of that.
func txnRequest(r *pb.TxnRequest, maxOps int) (t mvcc.Request, err error) {
	if maxOps -= max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure())); maxOps < 0 {
		return t, rpctypes.ErrGRPCTooManyOps
	}
	t.Verb, t.If = mvcc.Txn, make([]mvcc.Compare, len(r.GetCompare()))
	for i, c := range r.GetCompare() {
		t.If[i] = comparison(c)
	}
	if t.Then, err = operations(r.GetSuccess(), maxOps); err == nil {
		t.Else, err = operations(r.GetFailure(), maxOps)
	}
	return t, err
}

func comparison(c *pb.Compare) mvcc.Compare {
	out := mvcc.Compare{Span: mvcc.Span{Key: c.GetKey(), End: c.GetRangeEnd()}, Relation: small[mvcc.Relation](c.GetResult())}
	switch c.GetTarget() {
	case pb.Compare_VERSION:
		out.Field, out.Number = mvcc.ByVersion, c.GetVersion()
	case pb.Compare_CREATE:
		out.Field, out.Number = mvcc.ByCreate, c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Field, out.Number = mvcc.ByMod, c.GetModRevision()
	case pb.Compare_LEASE:
		out.Field, out.Number = mvcc.ByLease, c.GetLease()
	case pb.Compare_VALUE:
		out.Field, out.Value = mvcc.ByValue, c.GetValue()
	}
	return out
}

func operations(ops []*pb.RequestOp, maxOps int) (out []mvcc.Request, err error) {
	out = make([]mvcc.Request, len(ops))
	for i := 0; i < len(ops) && err == nil; i++ {
		switch op := ops[i].GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			out[i] = rangeRequest(op.RequestRange)
		case *pb.RequestOp_RequestPut:
			out[i] = putRequest(op.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			out[i] = deleteRequest(op.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			out[i], err = txnRequest(op.RequestTxn, maxOps)
		default:
			err = rpctypes.ErrGRPCKeyNotFound // etcd's answer to an empty operation
		}
	}
	return out, err
}

func keyValue(kv *mvcc.KeyValue) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value, CreateRevision: kv.Create, ModRevision: kv.Mod, Version: kv.Version, Lease: kv.Lease}
}

func keyValues(kvs []mvcc.KeyValue) []*mvccpb.KeyValue {
	out := make([]*mvccpb.KeyValue, len(kvs))
	for i := range kvs {
		out[i] = keyValue(&kvs[i])
	}
	return out
}

// keyValueSize returns how many bytes appendKeyValue appends.
func keyValueSize(kv *mvcc.KeyValue) (size int) {
	for _, n := range [...]int{len(kv.Key), len(kv.Value)} {
		if n > 0 {
			size += elementBytes(n)
		}
	}
	for _, n := range [...]int64{kv.Create, kv.Mod, kv.Version, kv.Lease} {
		if n != 0 {
			size += 1 + protowire.SizeVarint(uint64(n))
		}
	}
	return size
}

// appendKeyValue appends the encoding of keyValue(kv).
func appendKeyValue(b []byte, kv *mvcc.KeyValue) []byte {
	b = appendNumber(appendNumber(appendNumber(appendBytes(b, 1, kv.Key), 2, kv.Create), 3, kv.Mod), 4, kv.Version)
	return appendNumber(appendBytes(b, 5, kv.Value), 6, kv.Lease)
}

func appendBytes(b []byte, field protowire.Number, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
}

func appendNumber(b []byte, field protowire.Number, n int64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(n))
}

func rangeResponse(header *pb.ResponseHeader, r *mvcc.Result) *pb.RangeResponse {
	return &pb.RangeResponse{Header: header, Kvs: keyValues(r.KVs), More: r.More, Count: r.Count}
}

func putResponse(header *pb.ResponseHeader, r *mvcc.Result) *pb.PutResponse {
	out := &pb.PutResponse{Header: header}
	if len(r.KVs) > 0 {
		out.PrevKv = keyValue(&r.KVs[0])
	}
	return out
}

func deleteResponse(header *pb.ResponseHeader, r *mvcc.Result) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: header, Deleted: r.Count, PrevKvs: keyValues(r.KVs)}
}

// txnResponse gives the responses within only a revision as their header, and those of nested
// transactions not even that, as etcd does.
func txnResponse(header *pb.ResponseHeader, request *mvcc.Request, result *mvcc.Result) *pb.TxnResponse {
	ops := request.Branch(result)
	out := &pb.TxnResponse{Header: header, Succeeded: result.Succeeded, Responses: make([]*pb.ResponseOp, len(ops))}
	for i := range ops {
		r, one := &result.Results[i], &pb.ResponseOp{}
		switch inner := (&pb.ResponseHeader{Revision: r.Revision}); ops[i].Verb {
		case mvcc.Range:
			one.Response = &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(inner, r)}
		case mvcc.Put:
			one.Response = &pb.ResponseOp_ResponsePut{ResponsePut: putResponse(inner, r)}
		case mvcc.Delete:
			one.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleteResponse(inner, r)}
		default:
			one.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(&pb.ResponseHeader{}, &ops[i], r)}
		}
		out.Responses[i] = one
	}
	return out
}
