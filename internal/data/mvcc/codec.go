package mvcc

import (
	"encoding/binary"
	"errors"
)

// Requests, results and records are their fields in a fixed order. Numbers are varints, and a list
// or a string of bytes follows its length. One method for each type both writes and reads it, so
// the two directions cannot disagree.

const (
	codecVersion = 1
	// MaxDepth limits how deep transactions nest.
	MaxDepth = 128
	// MaxOperations limits the operations and comparisons of a request, at all depths together.
	MaxOperations = 1 << 15
)

// ErrMalformed is the error for bytes that are no request, result or record.
const ErrMalformed Error = "raftcask: the request is malformed, nested too deep, or has more than 16384 operations"

var errDamaged = errors.New("a record of etcd's keys cannot be read")

// Encode returns the binary form of the request.
func (r *Request) Encode() []byte {
	c := coder{b: append(make([]byte, 0, r.size()), codecVersion)}
	r.code(&c)
	return c.b
}

func (r *Request) size() (n int) {
	r.any(func(r *Request) bool {
		n += 24 + len(r.Key) + len(r.End) + len(r.Value)
		for i := range r.If {
			n += 16 + len(r.If[i].Key)
		}
		return false
	})
	return n
}

// VerbOf returns the verb of an encoded request without decoding the rest, or Range if it has none.
func VerbOf(b []byte) (v Verb) {
	c := reading(b)
	c.version()
	c.byte((*byte)(&v))
	return v
}

// DecodeRequest is the inverse of Request.Encode. The request refers to parts of b.
func DecodeRequest(b []byte) (*Request, error) {
	r, c := new(Request), reading(b)
	c.version()
	r.code(&c)
	return r, c.end(ErrMalformed)
}

// Encode returns the binary form of the result.
func (r *Result) Encode() []byte {
	c := coder{b: append(make([]byte, 0, r.size()), codecVersion)}
	r.code(&c)
	return c.b
}

func (r *Result) size() int {
	n := 24
	for i := range r.KVs {
		n += r.KVs[i].Size()
	}
	for i := range r.Results {
		n += r.Results[i].size()
	}
	return n
}

// Size returns about how many bytes the version takes in a result.
func (kv *KeyValue) Size() int { return 32 + len(kv.Key) + len(kv.Value) }

// DecodeResult is the inverse of Result.Encode. The result refers to parts of b.
func DecodeResult(b []byte) (*Result, error) {
	r, c := new(Result), reading(b)
	c.version()
	r.code(&c)
	return r, c.end(ErrMalformed)
}

func (r *Request) code(c *coder) {
	c.byte((*byte)(&r.Verb))
	c.bytes(&r.Key, &r.End)
	switch form := r.Verb.row().form; form {
	case rangeForm:
		c.ints(&r.Revision, &r.Limit, &r.MinMod, &r.MaxMod, &r.MinCreate, &r.MaxCreate, &r.PageBytes)
		c.byte((*byte)(&r.SortBy))
		c.byte((*byte)(&r.Order))
		c.flags(&r.KeysOnly, &r.CountOnly, &r.Uncounted, &r.Continued)
	case writeForm:
		c.bytes(&r.Value)
		c.ints(&r.Lease)
		c.flags(&r.WithPrevious, &r.KeepValue, &r.KeepLease)
	case txnForm:
		for i := range grow(c, &r.If, true) {
			r.If[i].code(c)
		}
		c.requests(&r.Then)
		c.requests(&r.Else)
	case importForm:
		c.ints(&r.Import)
		c.keyValues(&r.KVs)
		c.requests(&r.Then)
	case baseForm:
		c.ints(&r.Import, &r.Revision)
		c.keyValues(&r.KVs)
	case numbersForm, renewForm:
		c.ints(&r.Revision, &r.Lease, &r.TTL, &r.Left, &r.Import)
		if c.flags(&r.WithKeys, &r.AnyOwner); form == renewForm {
			c.requests(&r.Then)
		}
	}
}

func (x *Compare) code(c *coder) {
	c.bytes(&x.Key, &x.End, &x.Value)
	c.byte((*byte)(&x.Field))
	c.byte((*byte)(&x.Relation))
	c.ints(&x.Number)
}

func (r *Result) code(c *coder) {
	hasState := r.State != nil
	c.ints(&r.Revision, &r.Count, &r.TTL, &r.GrantedTTL)
	c.flags(&r.More, &r.Succeeded, &hasState)
	c.bytes(&r.Next)
	c.keyValues(&r.KVs)
	for i := range grow(c, &r.Leases, false) {
		c.ints(&r.Leases[i])
	}
	if hasState {
		if c.reading {
			r.State = new(State)
		}
		r.State.code(c)
	}
	c.descend()
	for i := range grow(c, &r.Results, true) {
		r.Results[i].code(c)
	}
	c.depth--
}

// coder appends fields to b, or takes them from it. After its first failure, it reads nothing.
type coder struct {
	b                 []byte
	reading, failed   bool
	depth, operations int
}

func reading(b []byte) coder { return coder{b: b, reading: true} }

func (c *coder) fail() { c.b, c.failed = nil, true }

func (c *coder) end(otherwise error) error {
	if c.failed || len(c.b) > 0 {
		return otherwise
	}
	return nil
}

func (c *coder) version() {
	var v byte
	if c.byte(&v); v != codecVersion {
		c.fail()
	}
}

func (c *coder) descend() {
	if c.depth++; c.reading && c.depth > MaxDepth+1 {
		c.fail()
	}
}

func (c *coder) byte(p *byte) {
	switch {
	case !c.reading:
		c.b = append(c.b, *p)
	case len(c.b) == 0:
		c.fail()
	default:
		*p, c.b = c.b[0], c.b[1:]
	}
}

func (c *coder) flags(flags ...*bool) {
	var b byte
	for i, p := range flags {
		if *p {
			b |= 1 << i
		}
	}
	if c.byte(&b); c.reading {
		for i, p := range flags {
			*p = b&(1<<i) != 0
		}
	}
}

func (c *coder) ints(numbers ...*int64) {
	for _, p := range numbers {
		if !c.reading {
			c.b = binary.AppendVarint(c.b, *p)
		} else if v, n := binary.Varint(c.b); n > 0 {
			*p, c.b = v, c.b[n:]
		} else {
			c.fail()
		}
	}
}

// length codes the length of a list whose elements take at least one byte each.
func (c *coder) length(have int) int {
	n := int64(have)
	if c.ints(&n); c.reading && (n < 0 || n > int64(len(c.b))) {
		c.fail()
		return 0
	}
	return int(n)
}

func (c *coder) bytes(fields ...*[]byte) {
	for _, p := range fields {
		if n := c.length(len(*p)); !c.reading {
			c.b = append(c.b, *p...)
		} else if n > 0 {
			*p, c.b = c.b[:n:n], c.b[n:]
		}
	}
}

// grow codes the length of a list, and makes room for its elements.
func grow[T any](c *coder, list *[]T, operations bool) int {
	n := c.length(len(*list))
	if !c.reading || n == 0 {
		return n
	}
	if operations {
		c.operations += n
	}
	if c.operations > MaxOperations {
		c.fail()
		return 0
	}
	*list = make([]T, n)
	return n
}

func (c *coder) requests(list *[]Request) {
	c.descend()
	for i := range grow(c, list, true) {
		(*list)[i].code(c)
	}
	c.depth--
}

func (c *coder) keyValues(list *[]KeyValue) {
	const leastBytes = 6
	if probe := *c; c.reading && probe.length(0) > len(c.b)/leastBytes {
		c.fail()
	}
	for i := range grow(c, list, false) {
		kv := &(*list)[i]
		c.bytes(&kv.Key, &kv.Value)
		c.ints(&kv.Create, &kv.Mod, &kv.Version, &kv.Lease)
	}
}
