package main

// This file has the drivers of clients that do not keep a connection each.

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

// connections says how the clients of a workload connect. By default, each keeps a connection.
type connections string

const (
	shared     connections = " on one connection"
	perRequest connections = ", a new connection for each request"
)

const aboutConnections = "- Clients connect and log in before the rounds, outside the measured time and the leader's processor time.\n" +
	"- Callers on one connection share one client: the Go SDK for raftcask, and etcd's library for etcd. " +
	"For Redis, the commands of all waiting callers go out as one pipeline, as soon as the previous one is answered.\n" +
	"- With a new connection for each request, the time includes a full TLS handshake with a P-256 certificate, and `AUTH`. " +
	"etcd gets its token instead of a password, and a bare cluster needs only TCP.\n"

// sharedConnector returns a connector whose drivers are safe for concurrent use.
func (s system) sharedConnector() connector {
	switch s.setup.System {
	case testbed.Raftcask:
		return connectSDK
	case testbed.Redis:
		return pipelining(s.connect)
	}
	return s.connect
}

// sdkDriver sends single GETs and SETs with the Go SDK, at its default settings.
type sdkDriver struct {
	*client.Client
	value string
}

func connectSDK(_ context.Context, server testbed.Endpoint, value string) (driver, error) {
	c, err := client.New(client.Options{Addrs: []string{server.Addr}, TLS: server.TLS, Username: server.User, Password: server.Password})
	return sdkDriver{c, value}, err
}

func (c sdkDriver) request(command string, keys []int) error {
	ctx := context.Background() // the SDK has a timeout of its own
	if command == "set" {
		return c.Set(ctx, key(keys[0]), []byte(c.value))
	}
	value, err := c.Get(ctx, key(keys[0]))
	if err == nil && string(value) != c.value {
		err = fmt.Errorf("%s has another value", key(keys[0]))
	}
	return err
}

// pipeliner sends the requests of all waiting callers as one pipeline. If each caller wrote for
// itself, Redis would sync for each TLS record, and each WAIT would hold up the other callers.
// Concurrent callers must send the same command.
type pipeliner struct {
	driver
	sending sync.Mutex // held until a pipeline is answered, so that the next one fills meanwhile
	mu      struct {
		sync.Mutex
		next *pipeline // nil if no caller waits to send
	}
}

type pipeline struct {
	keys []int
	err  error
	done chan struct{}
}

func pipelining(connect connector) connector {
	return func(ctx context.Context, server testbed.Endpoint, value string) (driver, error) {
		d, err := connect(ctx, server, value)
		return &pipeliner{driver: d}, err
	}
}

// request adds keys to the next pipeline, whose first caller sends it.
func (p *pipeliner) request(command string, keys []int) error {
	p.mu.Lock()
	first := p.mu.next == nil
	if first {
		p.mu.next = &pipeline{done: make(chan struct{})}
	}
	own := p.mu.next
	own.keys = append(own.keys, keys...)
	p.mu.Unlock()
	if first {
		p.sendNext(command)
	}
	<-own.done
	return own.err
}

func (p *pipeliner) sendNext(command string) {
	p.sending.Lock()
	defer p.sending.Unlock()
	runtime.Gosched() // lets the callers join that have just got their answers
	p.mu.Lock()
	next := p.mu.next
	p.mu.next = nil
	p.mu.Unlock()
	next.err = p.driver.request(command, next.keys)
	close(next.done)
}

// reconnector opens a connection for each request, as a short-lived program does.
type reconnector func() (driver, error)

func reconnecting(connect connector) connector {
	return func(ctx context.Context, server testbed.Endpoint, value string) (driver, error) {
		return reconnector(func() (driver, error) { return connect(ctx, server, value) }), nil
	}
}

func (r reconnector) request(command string, keys []int) error {
	d, err := r()
	if err != nil {
		return err
	}
	err = d.request(command, keys)
	return errors.Join(err, d.Close())
}

func (reconnector) Close() error { return nil }
