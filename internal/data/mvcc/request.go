package mvcc

import (
	"bytes"
	"slices"
	"sort"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Request is a request of etcd's API, or an operation in a transaction.
type Request struct {
	Verb Verb
	Span
	Revision int64
	Query

	Value                              []byte
	Lease                              int64
	WithPrevious, KeepValue, KeepLease bool

	If         []Compare
	Then, Else []Request

	TTL      int64 // in seconds
	Left     int64 // the seconds that an imported lease has left; 0: its TTL
	WithKeys bool
	// AnyOwner treats all leases as the user's own, and needs the rights to all keys.
	AnyOwner bool

	Import int64 // a random number that names one import
	KVs    []KeyValue
}

// Span is the keys from Key up to, but without, End. An empty End means Key alone, and a NUL byte
// means no end.
type Span struct{ Key, End []byte }

// All is the span of all keys.
func All() Span { return Span{[]byte{0}, []byte{0}} }

func (s Span) endless() bool { return len(s.End) == 1 && s.End[0] == 0 }

// Has reports whether a key is in the span.
func (s Span) Has(key []byte) bool {
	if len(s.End) == 0 {
		return bytes.Equal(key, s.Key)
	}
	return bytes.Compare(key, s.Key) >= 0 && (s.endless() || bytes.Compare(key, s.End) < 0)
}

// Prefix returns the longest prefix that all keys of a span with an End share.
func (s Span) Prefix() []byte {
	n := 0
	if !s.endless() {
		for n < len(s.Key) && n < len(s.End) && s.Key[n] == s.End[n] {
			n++
		}
		switch {
		case bytes.Compare(s.Key, s.End) >= 0: // the span is empty
			return s.Key
		case n == len(s.Key), len(s.End) != n+1 || s.End[n] != s.Key[n]+1:
			return s.Key[:n]
		}
		n++
	}
	for n < len(s.Key) && s.Key[n] == 0xff {
		n++
	}
	return s.Key[:n]
}

// WithPrefix returns the span of the keys that begin with a prefix.
func WithPrefix(prefix []byte) Span {
	if len(prefix) == 0 {
		return All()
	}
	if end := keyspace.PrefixEnd(prefix); end != nil {
		return Span{prefix, end}
	}
	return Span{prefix, []byte{0}}
}

// Query has the options of a Range.
type Query struct {
	Limit                                int64 // 0: none
	SortBy                               Field
	Order                                Order
	KeysOnly, CountOnly                  bool
	MinMod, MaxMod, MinCreate, MaxCreate int64 // 0: none
	// PageBytes, if not 0, lets the range end after about so many bytes; see Result.Next.
	PageBytes int64
	// Uncounted ends a range after the keys that decide its result, so its Count may be too low.
	Uncounted bool
	// Continued says that an earlier page was read at this revision. A compaction then refuses the
	// range only when the sweep has passed the revision.
	Continued bool
}

// Field is a field of KeyValue.
type Field uint8

// The fields. Those before ByLease have the numbers of etcd's sort targets.
const (
	ByKey Field = iota
	ByVersion
	ByCreate
	ByMod
	ByValue
	ByLease
)

// Order is a sort order, with etcd's numbers.
type Order uint8

// The orders.
const (
	Unordered Order = iota
	Ascending
	Descending
)

// Compare is a condition that all keys of a span must meet.
type Compare struct {
	Span
	Field    Field
	Relation Relation
	Number   int64
	Value    []byte
}

// Relation is how a field must relate to the operand of a Compare, with etcd's numbers.
type Relation uint8

// The relations.
const (
	Equal Relation = iota
	Greater
	Less
	NotEqual
)

// KeyValue is one version of a key. A deletion has only Key and Mod.
type KeyValue struct {
	Key, Value  []byte
	Create, Mod int64 // the revisions of the key's first and last put
	Version     int64 // counts the puts since Create
	Lease       int64
}

// Result is the answer to a Request.
type Result struct {
	Revision int64      // after the request
	KVs      []KeyValue // of a range or a lease, or the previous ones of a write
	Count    int64      // of the keys in the range, or of those deleted
	More     bool
	// Next is the key at which a range goes on, if PageBytes has ended it. Count then covers only
	// the keys before Next.
	Next []byte

	Succeeded bool
	Results   []Result // one for each operation of the branch that has run

	TTL, GrantedTTL int64 // in seconds
	Leases          []int64
	State           *State
}

// Writes reports whether the request may change anything.
func (r *Request) Writes() bool { return r.any(func(r *Request) bool { return r.Verb.Is(Changes) }) }

// Walks reports whether the request needs the records in order.
func (r *Request) Walks() bool { return r.any(func(r *Request) bool { return r.Verb.row().walks(r) }) }

// Attaches returns the leases to which the request could add a key, in any branch.
func (r *Request) Attaches() (leases []int64) {
	r.any(func(r *Request) bool {
		if r.Verb == Put && r.Lease != 0 {
			leases = append(leases, r.Lease)
		}
		return false
	})
	slices.Sort(leases)
	return slices.Compact(leases)
}

// any reports whether test holds for the request, or for one of its operations.
func (r *Request) any(test func(*Request) bool) bool {
	if test(r) {
		return true
	}
	for _, branch := range [...][]Request{r.Then, r.Else} {
		for i := range branch {
			if branch[i].any(test) {
				return true
			}
		}
	}
	return false
}

// Allowed reports whether may holds for each span that the request could read or write, in any
// branch.
func (r *Request) Allowed(may func(span Span, read, write bool) bool) bool {
	return !r.any(func(r *Request) bool { return !r.Verb.row().allowed(r, may) })
}

// Check returns what is wrong with the request, whatever the data is.
func (r *Request) Check() error {
	if r.Verb.row().run == nil {
		return refusal("unknown request %d", r.Verb)
	}
	if err := r.checkFields(); err != nil || r.Verb != Txn {
		return err
	}
	operations := 0
	if r.any(func(r *Request) bool {
		operations += len(r.If) + len(r.Then) + len(r.Else)
		return operations > MaxOperations
	}) {
		return ErrMalformed
	}
	for _, branch := range [...][]Request{r.Then, r.Else} {
		if _, err := writesOf(branch); err != nil {
			return err
		}
	}
	return nil
}

func (r *Request) checkFields() error {
	switch {
	case r.Verb.Is(needsKey) && len(r.Key) == 0:
		return ErrEmptyKey
	case r.Verb == Put && len(r.Key) > MaxKeyBytes:
		return refusal("the key of %d bytes is too long, the limit is %d", len(r.Key), MaxKeyBytes)
	case r.SortBy > ByValue || r.Order > Descending || r.PageBytes != 0 && r.sorts():
		return ErrSortOption
	case r.KeepValue && len(r.Value) > 0:
		return ErrValueProvided
	case r.KeepLease && r.Lease != 0:
		return ErrLeaseProvided
	case r.Verb != Txn:
		return nil
	}
	for i := range r.If {
		if c := &r.If[i]; len(c.Key) == 0 {
			return ErrEmptyKey
		} else if c.Field == ByKey || c.Field > ByLease || c.Relation > NotEqual {
			return refusal("a comparison has an unknown target or result")
		}
	}
	for _, branch := range [...][]Request{r.Then, r.Else} {
		for i := range branch {
			if !branch[i].Verb.Is(inTxn) {
				return refusal("a transaction holds only ranges, puts, deletions and transactions")
			}
			if err := branch[i].checkFields(); err != nil {
				return err
			}
		}
	}
	return nil
}

// writes is what some operations may write.
type writes struct{ puts, deletes []write }

// write is a put or a deletion. The writes of one nested transaction share a step.
type write struct {
	Span
	step int
}

// writesOf returns ErrDuplicateKey if two operations put one key, or one puts a key that another
// deletes. It compares as etcd does, which lets a few such pairs pass: a deletion without an end,
// and one in a later nested transaction than the put. Their operations run in order.
func writesOf(ops []Request) (all writes, err error) {
	for i := range ops { // deletions come first, then nested transactions, then puts
		switch op := &ops[i]; {
		case op.Verb == Delete && !op.endless():
			all.deletes = append(all.deletes, write{op.Span, -1})
		case op.Verb == Put:
			all.puts = append(all.puts, write{op.Span, len(ops) + i})
		case op.Verb == Txn:
			for _, branch := range [...][]Request{op.Then, op.Else} {
				inner, err := writesOf(branch)
				if err != nil {
					return all, err
				}
				all.puts, all.deletes = appendAt(all.puts, inner.puts, i), appendAt(all.deletes, inner.deletes, i)
			}
		}
	}
	if all.collide() {
		return all, ErrDuplicateKey
	}
	return all, nil
}

func appendAt(list, more []write, step int) []write {
	for _, w := range more {
		list = append(list, write{w.Span, step})
	}
	return list
}

// collide reports whether a step puts a key that an earlier one writes. It sorts the puts, because
// all other writes of the cluster would wait while each is compared with each deletion.
func (w *writes) collide() bool {
	slices.SortStableFunc(w.puts, func(a, b write) int { return bytes.Compare(a.Key, b.Key) }) // quick on sorted runs
	for i := 1; i < len(w.puts); i++ {
		if w.puts[i].step != w.puts[i-1].step && bytes.Equal(w.puts[i].Key, w.puts[i-1].Key) {
			return true
		}
	}
	for _, d := range w.deletes {
		rest := w.puts[sort.Search(len(w.puts), func(i int) bool { return bytes.Compare(w.puts[i].Key, d.Key) >= 0 }):]
		for i := range sort.Search(len(rest), func(i int) bool { return !d.Has(rest[i].Key) }) {
			if rest[i].step > d.step {
				return true
			}
		}
	}
	return false
}
