package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// key returns the i-th key, which has 16 bytes.
func key(i int) string { return "key:" + strconv.Itoa(1e12 + i)[1:] }

// load writes every key, so that each GET finds a value and each SET replaces one. Then it calls
// verify.
func load(ctx context.Context, addr string) error {
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.close()
	value := strings.Repeat("x", valueBytes)
	const batch = 500
	for first := 0; first < keyCount; first += batch {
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
	return verify(ctx, addr)
}

// verify checks that the server has keyCount keys, and that a sample of them has values of the
// right size.
func verify(ctx context.Context, addr string) error {
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.close()
	if err := expect(strconv.Itoa(keyCount))(c.do("DBSIZE")); err != nil {
		return fmt.Errorf("DBSIZE: %w", err)
	}
	for i := 0; i < keyCount; i += 97 {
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

// conn is a Redis client that reads only the kinds of replies that are needed here.
type conn struct {
	net.Conn
	r *bufio.Reader
	w *bufio.Writer

	waitsForDisks bool // do and ask send WAITAOF with each command
}

func dial(ctx context.Context, addr string) (*conn, error) {
	nc, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if err := nc.SetDeadline(time.Now().Add(5 * time.Minute)); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return &conn{Conn: nc, r: bufio.NewReader(nc), w: bufio.NewWriter(nc)}, nil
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
