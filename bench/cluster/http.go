package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// measureHTTP compares the HTTP API with the Redis port.
func measureHTTP(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "The HTTP API beside the Redis port", "http")
	fmt.Fprintf(w, "- 64 clients at the leader, each with a connection of its own; %d keys, values of %d bytes.\n\n", keyCount, valueBytes)
	fmt.Fprintf(w, "| requests a second | HTTP | Redis port | ratio |\n|---|---:|---:|---:|\n")
	return withCluster(ctx, o, func(ours *raftcaskServer, leader string) error {
		if err := load(ctx, leader); err != nil {
			return err
		}
		addr, value := testbed.Loopback(o.port+1000+slices.Index(ours.addrs, leader)), strings.Repeat("x", valueBytes)
		for _, kind := range []struct{ method, command, body string }{{"PUT", "SET", value}, {"GET", "GET", ""}} {
			r, err := inTurn(o.rounds, func() (float64, error) {
				return rate(64, o.round, func() (requester, io.Closer, error) {
					c, err := dial(ctx, addr)
					return func() error { return c.request(kind.method, key(rand.IntN(keyCount)), kind.body) }, c, err
				})
			}, func() (float64, error) {
				return commandRate(ctx, leader, 64, o.round, func() []string {
					return []string{kind.command, key(rand.IntN(keyCount)), value}[:2+min(len(kind.body), 1)]
				})
			})
			if err != nil {
				return err
			}
			fmt.Fprintf(w, "| %s, %s | %.0f | %.0f | **%.2f** |\n", kind.method, kind.command, r[0], r[1], r[0]/r[1])
		}
		return nil
	})
}

// request makes one request of the KV API. It does without http.Client, whose goroutines would take
// more of the shared cores than the node does.
func (c *conn) request(method, key, body string) error {
	_, err := fmt.Fprintf(c.w, "%s /v1/kv/%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", method, key, c.RemoteAddr(), len(body), body)
	if err = errors.Join(err, c.w.Flush()); err != nil {
		return err
	}
	answer, err := http.ReadResponse(c.r, nil)
	if err != nil {
		return err
	}
	if answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s", method, key, answer.Status)
	}
	return errors.Join(err, answer.Body.Close()) // Close reads the body
}
