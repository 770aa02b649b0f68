package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// maxBatch bounds the commands of a Batch: all of them are in memory here and on the node.
const maxBatch = 10_000

// Batch collects commands that are sent together and executed in their order, but not as one
// operation: commands of other clients may come in between. The zero value is an empty Batch. A
// Batch is not safe for concurrent use.
type Batch struct {
	requests []request
	err      error // the error of the first invalid command
}

// Len returns how many commands the Batch holds.
func (b *Batch) Len() int { return len(b.requests) }

// Get adds a Get; its result is read with Bytes.
func (b *Batch) Get(key string) { b.add(newRequest("GET", key), nil) }

// Set adds a Set; its result is read with OK.
func (b *Batch) Set(key string, value []byte, opts ...SetOption) {
	b.add(newSet(key, value, opts))
}

// Delete adds a Delete; its result is read with Int.
func (b *Batch) Delete(keys ...string) {
	b.add(newRequest("DEL", slices.Clone(keys)...), nil) // the caller may use the slice again before Run
}

// IncrBy adds an IncrBy; its result is read with Int.
func (b *Batch) IncrBy(key string, delta int64) {
	b.add(newRequest("INCRBY", key, number(delta)), nil)
}

// Append adds an Append; its result is read with Int.
func (b *Batch) Append(key string, value []byte) {
	b.add(newRequest("APPEND", key, string(value)), nil)
}

// Expire adds an Expire; its result is read with Int: 0 when there is no such key.
func (b *Batch) Expire(key string, ttl time.Duration) {
	ms, err := milliseconds(ttl)
	b.add(newRequest("PEXPIRE", key, ms), err)
}

// Do adds any command; see Client.Do.
func (b *Batch) Do(args ...any) { b.add(parse(args)) }

func (b *Batch) add(r request, err error) {
	switch {
	case b.err != nil:
	case err != nil:
		b.err = err
	case len(b.requests) == maxBatch:
		b.err = fmt.Errorf("client: a batch has at most %d commands", maxBatch)
	default:
		b.requests = append(b.requests, r)
	}
}

// Run sends a Batch. It returns one result for each command, in order, and the first error among
// the results. A missing key is no error here, nor is a condition that does not hold: the methods
// of Result report them. If a command is invalid, Run sends nothing and returns no results.
//
// Commands are tried again as the package comment says. They stay in order, because Run only sends
// the commands again that follow the last answered one. If the outcome of a write stays
// unknown, no command is tried again, unless RetryUnknown allows that write to be repeated.
func (c *Client) Run(ctx context.Context, b *Batch) ([]Result, error) {
	if b.err != nil || len(b.requests) == 0 {
		return nil, b.err
	}
	results, first := c.all(ctx, slices.Clone(b.requests))
	for i := range results {
		results[i].Value = export(results[i].Value)
	}
	return results, first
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
