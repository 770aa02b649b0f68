package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	endless = math.MaxInt32 // requests
	// timeout limits each step of the benchmark.
	timeout = 20 * time.Minute
)

// drive lets clients make the requests 0 … count-1, until the time is over. It returns their rate.
func drive(ctx context.Context, clients, count int, length time.Duration, request func(client, i int) error) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	var begun atomic.Int64
	began := time.Now()
	for client := range clients {
		all.Go(func() (err error) {
			for err == nil && ctx.Err() == nil {
				i := int(begun.Add(1)) - 1
				if i >= count {
					break
				}
				err = request(client, i)
			}
			return err
		})
	}
	err := all.Wait()
	return float64(min(int(begun.Load()), count)) / time.Since(began).Seconds(), err
}

// send is drive for pipelines of commands. The clients use the addresses in turn.
func send(ctx context.Context, addrs []string, clients, count int, length time.Duration, pipeline func(i int) [][]string) (float64, error) {
	var conns []*conn
	defer func() {
		for _, c := range conns {
			c.close()
		}
	}()
	for i := range clients {
		c, err := dial(addrs[i%len(addrs)])
		if err != nil {
			return 0, err
		}
		conns = append(conns, c)
	}
	return drive(ctx, clients, count, length, func(client, i int) error { return conns[client].do(pipeline(i)...) })
}

// conn is a client that skips replies, because it shares the processors with the nodes.
type conn struct {
	socket net.Conn
	in     *bufio.Reader
	out    []byte
	number int // the last integer reply
}

func dial(addr string) (*conn, error) {
	socket, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	return &conn{socket: socket, in: bufio.NewReaderSize(socket, 64<<10)}, socket.SetDeadline(time.Now().Add(timeout))
}

// ask sends one command on a new connection, and returns its integer reply.
func ask(addr string, args ...string) (int, error) {
	c, err := dial(addr)
	if err != nil {
		return 0, err
	}
	defer c.close()
	err = c.do(args)
	return c.number, err
}

func (c *conn) close() { _ = c.socket.Close() } // no reply is awaited

// do fails if a reply is an error or nil.
func (c *conn) do(commands ...[]string) error {
	c.out = c.out[:0]
	for _, args := range commands {
		c.head('*', len(args))
		for _, arg := range args {
			c.head('$', len(arg))
			c.out = append(append(c.out, arg...), "\r\n"...)
		}
	}
	_, err := c.socket.Write(c.out)
	for left := len(commands); left > 0 && err == nil; left-- {
		var elements int
		elements, err = c.skip()
		left += elements
	}
	return err
}

func (c *conn) head(kind byte, n int) {
	c.out = append(strconv.AppendInt(append(c.out, kind), int64(n), 10), "\r\n"...)
}

func (c *conn) skip() (elements int, err error) {
	line, _, err := c.in.ReadLine()
	if err != nil || line[0] == '+' {
		return 0, err
	}
	n, err := strconv.Atoi(string(line[1:]))
	switch {
	case err != nil:
		return 0, fmt.Errorf("the reply is %s", line)
	case line[0] == ':':
		c.number = n
	case n < 0:
		return 0, errors.New("a value is missing")
	case line[0] == '*':
		return n, nil
	default:
		_, err = c.in.Discard(n + len("\r\n"))
	}
	return 0, err
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[len(values)/2]
}
