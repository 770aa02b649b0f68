package main

import (
	"context"
	"slices"
	"strconv"
)

// The sizes of the groups in Go.
var (
	manyKeys     = sizes{small: 10, large: 20_000, unit: "keys"}
	manyElements = sizes{small: 10, large: 20_000, unit: "elements"}
	manyLeases   = sizes{small: 10, large: 5000, unit: "leases"}
	longValue    = sizes{small: 100, large: 1_000_000, unit: "bytes"}
)

func (s sizes) named(name string) sizes {
	s.name = name
	return s
}

// callGroup has rows that share their data, and are calls in Go with a client of type C.
type callGroup[C any] struct {
	sizes
	fill  action[C]
	calls []call[C]
}

type call[C any] struct {
	name        string
	prepare, do action[C] // see workload
}

type action[C any] func(c C, v *values) error

// caller is a client of one system.
type caller[C any] struct {
	role   role
	meter  *meter
	client C
	clear  func() error // deletes all data
}

func (g callGroup[C]) emptyRows() (rows []row) {
	for _, c := range g.calls {
		rows = append(rows, row{name: g.name + " " + c.name, sizes: g.sizes})
	}
	return rows
}

func emptyRows[C any](groups []callGroup[C]) (rows []row) {
	for _, g := range groups {
		rows = append(rows, g.emptyRows()...)
	}
	return rows
}

func measureCalls[C any](ctx context.Context, s *sweep, groups []callGroup[C], callers []caller[C]) (all []row, err error) {
	for _, g := range groups {
		var subjects []subject
		for _, c := range callers {
			subjects = append(subjects, g.subject(c))
		}
		rows, err := s.measureGroup(ctx, g.sizes, g.emptyRows(), subjects)
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

func (g callGroup[C]) subject(c caller[C]) subject {
	load := func(n int) error {
		if err := c.clear(); err != nil {
			return err
		}
		return g.fill(c.client, g.newValues(n))
	}
	return subject{role: c.role, meter: c.meter, load: load, workload: func(index, n int) (workload, bool) {
		return g.calls[index].workload(c.client, g.newValues(n)), true
	}}
}

func (c call[C]) workload(client C, v *values) workload {
	w := workload{calls: 1}
	if c.prepare != nil {
		w.prepare = func() error { return c.prepare(client, v) }
	}
	w.run = func(steps int, _ bool) error {
		for range steps {
			if err := c.do(client, v); err != nil {
				return err
			}
			v.advance()
		}
		return nil
	}
	return w
}

// The keys of these groups begin with keyPrefix, and have shortValue.
const (
	keyPrefix  = "k/"
	shortValue = "twenty bytes of text"
)

func keyName(j int) string { return keyPrefix + strconv.Itoa(j) }

// key returns a random one of the keys.
func (v *values) key() string { return keyName(v.random) }

// inParts calls add with the names of all keys, at most limit at a time.
func (v *values) inParts(limit int, add func(keys []string) error) error {
	keys := make([]string, v.n)
	for j := range keys {
		keys[j] = keyName(j)
	}
	for part := range slices.Chunk(keys, limit) {
		if err := add(part); err != nil {
			return err
		}
	}
	return nil
}

// errorOf drops the result of a call.
func errorOf[T any](_ T, err error) error { return err }
