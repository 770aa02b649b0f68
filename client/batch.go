package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// maxBatch bounds the commands of a Batch: all of them are in memory here and on the node.
const maxBatch = 10_000

// Batch collects commands that are sent together and executed in their order, but not as one
// operation: commands of other clients may come in between. Only [Client.Transact] applies its
// Batch as one. The zero value is an empty Batch. A Batch is not safe for concurrent use.
type Batch struct {
	requests []request
	unsent   []unsent
	err      error // the error of the first invalid command
}

// unsent is a command whose result needs no node, such as an SAdd without members.
type unsent struct {
	place  int // among all commands of the Batch
	result int64
}

// Len returns how many commands the Batch holds.
func (b *Batch) Len() int { return len(b.requests) + len(b.unsent) }

// Get adds [Client.Get]; its result is read with Bytes.
func (b *Batch) Get(key string) { b.add(newRequest("GET", key), nil) }

// Do adds any command; see Client.Do.
func (b *Batch) Do(args ...any) { b.add(parse(args)) }

func (b *Batch) add(r request, err error) {
	b.check(err)
	if b.err == nil {
		r.identity = new(byte)
		b.requests = append(b.requests, r)
	}
}

// addResult adds a command that would change nothing, and is not sent.
func (b *Batch) addResult(result int64) {
	b.check(nil)
	if b.err == nil {
		b.unsent = append(b.unsent, unsent{b.Len(), result})
	}
}

// check sets b.err if the next command, whose error is err, cannot be added.
func (b *Batch) check(err error) {
	switch {
	case b.err != nil:
	case err != nil:
		b.err = err
	case b.Len() == maxBatch:
		b.err = fmt.Errorf("client: a batch has at most %d commands", maxBatch)
	}
}

// complete returns the results for the caller, given those of the requests.
func (b *Batch) complete(results []Result) []Result {
	for i := range results {
		results[i].Value = export(results[i].Value)
	}
	for _, u := range b.unsent {
		results = slices.Insert(results, u.place, Result{Value: u.result})
	}
	return results
}

// write runs the one command that add adds to a Batch.
func (c *Client) write(ctx context.Context, add func(*Batch)) Result {
	var b Batch
	add(&b)
	switch {
	case b.err != nil:
		return Result{Err: b.err}
	case len(b.unsent) > 0:
		return Result{Value: b.unsent[0].result}
	}
	results, _ := c.all(ctx, b.requests) // the result has the error
	return results[0]
}

// Run sends a Batch. It returns one result for each command, in order, and the first error among
// the results. A missing key is no error here, nor is a condition that does not hold: the methods
// of Result report them. If a command is invalid, Run sends nothing and returns no results.
//
// Commands are tried again as the package comment says. They stay in order, because Run only sends
// the commands again that follow the last answered one. If the outcome of a write stays
// unknown, no command is tried again, unless RetryUnknown allows that write to be repeated.
func (c *Client) Run(ctx context.Context, b *Batch) ([]Result, error) {
	if b.err != nil {
		return nil, b.err
	}
	if len(b.requests) == 0 {
		return b.complete(nil), nil
	}
	results, first := c.all(ctx, slices.Clone(b.requests))
	return b.complete(results), first
}

// Result is the outcome of one command.
type Result struct {
	Value any   // as in Client.Do
	Err   error // why the command failed; nil if only the key is missing
}

// Bytes returns the answer to a command that returns a value. ErrNotFound means that there is no
// value.
func (r Result) Bytes() ([]byte, error) {
	if r.Err != nil {
		return nil, r.Err
	}
	switch v := r.Value.(type) {
	case nil:
		return nil, ErrNotFound
	case []byte:
		return v, nil
	case string:
		return []byte(v), nil
	default:
		return nil, fmt.Errorf("client: the answer is a %T, not a value", r.Value)
	}
}

// values returns the answer to a command that returns n values.
func (r Result) values(n int) ([][]byte, error) {
	if r.Err != nil {
		return nil, r.Err
	}
	list, ok := r.Value.([]any)
	if !ok || len(list) != n {
		return nil, fmt.Errorf("client: the answer (%T) does not have %d values", r.Value, n)
	}
	values := make([][]byte, n)
	for i, item := range list {
		value, err := Result{Value: item}.Bytes()
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		values[i] = value
	}
	return values, nil
}

// Int returns the answer to a command that returns a number.
func (r Result) Int() (int64, error) {
	if r.Err != nil {
		return 0, r.Err
	}
	n, ok := r.Value.(int64)
	if !ok {
		return 0, fmt.Errorf("client: the answer is a %T, not a number", r.Value)
	}
	return n, nil
}

// effect returns none if the answer is 0, which says that the command has changed nothing.
func (r Result) effect(none error) error {
	n, err := r.Int()
	if err == nil && n == 0 {
		return none
	}
	return err
}

// OK returns nil if the command was carried out, and ErrConditionFailed for a Set whose condition
// did not hold.
func (r Result) OK() error {
	switch {
	case r.Err != nil:
		return r.Err
	case r.Value == nil:
		return ErrConditionFailed
	default:
		return nil
	}
}
