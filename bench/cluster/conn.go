package main

import (
	"bufio"
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// conn is a Redis client that reads only the kinds of replies that are needed here.
type conn struct {
	net.Conn
	r *bufio.Reader
	w *bufio.Writer

	waitsForDisks bool // do and ask send WAITAOF with each command
}

// recordBytes is the most that a TLS record holds. A smaller buffer would split a pipeline into
// more records, and Redis syncs once for each.
const recordBytes = 16 << 10

// connLifetime ends the wait for a server that hangs. It must cover all rounds of a row.
const connLifetime = 30 * time.Minute

func dial(ctx context.Context, server testbed.Endpoint) (*conn, error) {
	nc, err := server.Dial(ctx)
	if err != nil {
		return nil, err
	}
	if err := nc.SetDeadline(time.Now().Add(connLifetime)); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return &conn{Conn: nc, r: bufio.NewReader(nc), w: bufio.NewWriterSize(nc, recordBytes)}, nil
}

// withConns opens n connections, passes them to work in a channel, and closes them. So work spends
// no time on handshakes and logins.
func withConns(ctx context.Context, server testbed.Endpoint, n int, work func(conns <-chan *conn) error) error {
	conns := make(chan *conn, n)
	for range n {
		c, err := dial(ctx, server)
		if err != nil {
			return err
		}
		defer c.close() //nolint:revive // all are needed until the end
		if err := expect("PONG")(c.do("PING")); err != nil {
			return err
		}
		conns <- c
	}
	return work(conns)
}

func (c *conn) close() { _ = c.Close() } // all requests were answered

func (c *conn) do(args ...string) (string, error) {
	if err := c.send(args...); err != nil {
		return "", err
	}
	if c.waitsForDisks {
		return withWaitAOF(c, c.receive)
	}
	return c.receive()
}

// send buffers one command. The next receive sends all buffered commands.
func (c *conn) send(args ...string) error {
	b := append(strconv.AppendInt(append(c.w.AvailableBuffer(), '*'), int64(len(args)), 10), "\r\n"...)
	for _, arg := range args {
		b = append(strconv.AppendInt(append(b, '$'), int64(len(arg)), 10), "\r\n"...)
		b = append(append(b, arg...), "\r\n"...)
	}
	_, err := c.w.Write(b)
	return err
}

// receive reads one simple string, error, integer or bulk string, or the length of an array.
func (c *conn) receive() (string, error) {
	if c.w.Buffered() > 0 {
		if err := c.w.Flush(); err != nil {
			return "", err
		}
	}
	reply, _, err := rig.ReadHead(c.r)
	switch {
	case err != nil:
		return "", err
	case reply.Kind() == '-':
		return "", errors.New(reply.Text)
	case reply.Line == "$-1":
		return "", nil
	}
	return reply.Text, nil
}
