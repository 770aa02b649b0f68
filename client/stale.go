package client

import (
	"fmt"
	"strconv"
	"time"
)

// AnyAge is for Stale: the data may be of any age.
const AnyAge time.Duration = 0

// Stale is an option for Client.With. It lets any node answer the new Client's reads from the
// node's own data, which may lack the latest writes, even those of this program. The data is at
// most maxAge old: a node with older data catches up first, or asks the leader. With AnyAge, reads
// work even while there is no leader.
//
// Stale applies to Get, GetRange, MGet, StrLen, Exists, TTL, Len and the other reads of values, but
// not in a Batch that also writes. Other methods, such as GetRevision and Scan, ignore it.
//
//	local := c.With(client.Stale(2 * time.Second))
//	value, err := local.Get(ctx, "greeting")
func Stale(maxAge time.Duration) StaleOption { return StaleOption{maxAge: maxAge} }

// StaleOption is what Stale returns.
type StaleOption struct {
	maxAge time.Duration
	tell   func(age time.Duration, known bool)
}

// Tell sets a function that gets the age of the data of each read, before the read returns. An age
// of 2 s means that the data contained every write that was acknowledged more than 2 s ago. If
// known is false, the node has just started and does not know the age. fn must be safe for
// concurrent use.
func (o StaleOption) Tell(fn func(age time.Duration, known bool)) StaleOption {
	o.tell = fn
	return o
}

func (o StaleOption) applyCall(s *settings) { s.stale = &o }

// readsKeys has the commands that may be answered with stale data.
var readsKeys = set(staleReads)

// bound returns maxAge as an argument of RAFTCASK READ.
func (o *StaleOption) bound() string {
	if o.maxAge == AnyAge {
		return "ANY"
	}
	return strconv.FormatInt(max(o.maxAge.Milliseconds(), 1), 10)
}

// unwrap takes the value out of the answer [age, value].
func (o *StaleOption) unwrap(r *request, result Result) Result {
	if result.Err != nil {
		return result
	}
	pair, ok := result.Value.([]any)
	var age int64
	ok = ok && len(pair) == 2
	if ok {
		age, ok = pair[0].(int64)
	}
	if !ok {
		text := fmt.Sprintf("ERR a stale read was answered with %v", result.Value)
		return Result{Err: &ServerError{Command: r.describe(), Text: text}}
	}
	if o.tell != nil {
		o.tell(time.Duration(max(age, 0))*time.Millisecond, age >= 0)
	}
	return Result{Value: pair[1]}
}
