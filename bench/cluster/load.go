package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// key returns the i-th key, which has 16 bytes.
func key(i int) string { return keyPrefix + strconv.Itoa(1e12 + i)[1:] }

// load writes every key, so that each GET finds a value and each SET replaces one. Then it calls
// verify.
func load(ctx context.Context, server testbed.Endpoint, keys int) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	value := strings.Repeat("x", valueBytes)
	const batch = 500
	for first := 0; first < keys; first += batch {
		for i := first; i < first+batch; i++ {
			if err := c.send("SET", key(i), value); err != nil {
				return err
			}
		}
		for i := first; i < first+batch; i++ {
			if err := expect("OK")(c.receive()); err != nil {
				return fmt.Errorf("SET %s: %w", key(i), err)
			}
		}
	}
	return verify(ctx, server, keys)
}

// verify checks that the server has so many keys, and that a sample of them has values of the
// right size.
func verify(ctx context.Context, server testbed.Endpoint, keys int) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	if err := expect(strconv.Itoa(keys))(c.do("DBSIZE")); err != nil {
		return fmt.Errorf("DBSIZE: %w", err)
	}
	for i := 0; i < keys; i += 97 {
		if err := expect(strconv.Itoa(valueBytes))(c.do("STRLEN", key(i))); err != nil {
			return fmt.Errorf("STRLEN %s: %w", key(i), err)
		}
	}
	return nil
}

// expect returns a function that fails unless the reply is the wanted one.
func expect(want string) func(reply string, err error) error {
	return func(reply string, err error) error {
		if err == nil && reply != want {
			err = fmt.Errorf("the reply is %.100q, want %.100q", reply, want)
		}
		return err
	}
}
