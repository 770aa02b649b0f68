package mvcc

import (
	"bytes"
	"cmp"
)

// transact runs a range, a put, a deletion or a transaction. As in etcd, all conditions and checks
// see the data as it was before the request, also those of nested transactions.
func (s *store) transact(r *Request, _ string) (result Result) {
	oldest := s.Revision
	s.decide(r, &result, &oldest)
	s.apply(r, &result)
	s.checkHorizon(oldest)
	return result
}

// decide chooses the branches, and checks their operations. It lowers oldest to the lowest revision
// that they read.
func (s *store) decide(r *Request, result *Result, oldest *int64) {
	switch r.Verb {
	case Range:
		if s.checkRevision(r); r.Revision > 0 {
			*oldest = min(*oldest, r.Revision)
		}
	case Put:
		if r.Lease != 0 {
			s.needLease(r.Lease)
		}
		if r.KeepValue || r.KeepLease {
			if head := s.head(r.Key); head.deleted() {
				must(ErrKeyNotFound)
			}
		}
	case Txn:
		result.Succeeded = true
		for i := 0; i < len(r.If) && result.Succeeded; i++ {
			result.Succeeded = s.meets(&r.If[i])
		}
		ops := r.Branch(result)
		result.Results = make([]Result, len(ops))
		for i := range ops {
			s.decide(&ops[i], &result.Results[i], oldest)
		}
	default:
	}
}

// Branch returns the operations of a transaction that have led to its result.
func (r *Request) Branch(result *Result) []Request {
	if result.Succeeded {
		return r.Then
	}
	return r.Else
}

// meets evaluates a condition. Without keys, all numbers count as 0, and no value compares.
func (s *store) meets(c *Compare) bool {
	all := true
	sc := scan{Span: c.Span, revision: s.Revision, want: allKeys, visit: func(v *version) bool {
		if c.Field == ByValue {
			all = c.Relation.holds(bytes.Compare(s.load(v).Value, c.Value))
		} else {
			all = c.Relation.holds(cmp.Compare(v.number(c.Field), c.Number))
		}
		return all
	}}
	if s.scan(&sc); sc.count == 0 {
		return c.Field != ByValue && c.Relation.holds(cmp.Compare(0, c.Number))
	}
	return all
}

func (r Relation) holds(order int) bool {
	return [...]bool{Equal: order == 0, Greater: order > 0, Less: order < 0, NotEqual: order != 0}[r]
}

func (s *store) apply(r *Request, result *Result) {
	switch r.Verb {
	case Range:
		*result = s.rangeOf(r)
	case Put:
		s.putKey(r, result)
	case Delete:
		s.deleteRange(r, result)
	default:
		ops := r.Branch(result)
		for i := range ops {
			s.apply(&ops[i], &result.Results[i])
		}
	}
	result.Revision = s.Revision
}

func (s *store) putKey(r *Request, result *Result) {
	head := s.head(r.Key)
	kv := KeyValue{Key: r.Key, Value: r.Value, Lease: r.Lease, Create: head.Create, Version: head.Version + 1}
	switch {
	case head.deleted() && (r.KeepValue || r.KeepLease): // an earlier operation has deleted the key
		must(ErrKeyNotFound)
	case !head.deleted() && r.WithPrevious:
		result.KVs = []KeyValue{s.keep(s.load(&head))}
	}
	if r.KeepValue {
		kv.Value = s.load(&head).Value
	}
	if r.KeepLease {
		kv.Lease = head.Lease
	}
	s.add(kv, &head)
}

// add stores the version that follows a head. The first one of a request begins a new revision.
func (s *store) add(kv KeyValue, head *version) {
	if s.versions == 0 {
		s.Revision++
	}
	if kv.Version == 1 {
		kv.Create = s.Revision
	}
	s.insert(&version{KeyValue: kv, at: position{s.Revision, int64(s.versions)}}, head)
	if s.versions++; s.ownsDeletion() {
		s.deletion.number++
	}
}

// insert stores a version that has its position.
func (s *store) insert(v, head *version) {
	v.follow(head)
	s.put(v.at.key(), v.encode())
	s.put(headKey(v.Key), v.encodeHead())
	if v.Lease != head.Lease {
		s.attach(head.Lease, v.Key, -1)
		s.attach(v.Lease, v.Key, 1)
	}
	switch {
	case v.deleted():
		s.Keys--
	case head.deleted():
		s.Keys++
	}
	s.Versions++
	s.changed = true
}
