package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// replyTimeout is far above the time of the slowest row.
const replyTimeout = 2 * time.Minute

// conn is a connection for the Redis protocol.
type conn struct {
	socket net.Conn
	in     *bufio.Reader
}

// dial returns a connection that ends with ctx.
func dial(ctx context.Context, e testbed.Endpoint) (*conn, error) {
	socket, err := e.Dial(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() }) // nobody wants its replies any more
	return &conn{socket: socket, in: bufio.NewReaderSize(socket, 64<<10)}, nil
}

// send sends a pipeline, and returns its last reply. It fails if any reply is or contains an error.
func (c *conn) send(commands ...[]string) (last rig.Reply, err error) {
	var out []byte
	for _, args := range commands {
		out = fmt.Appendf(out, "*%d\r\n", len(args))
		for _, arg := range args {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	if err := c.socket.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return rig.Reply{}, err
	}
	// A server may stop reading until its replies are read.
	written := make(chan error, 1)
	go func() {
		_, err := c.socket.Write(out)
		written <- err
	}()
	var refused error
	for _, args := range commands {
		last, err = rig.ReadReply(c.in)
		if err != nil {
			break
		}
		if text := errorIn(last); text != "" {
			refused = cmp.Or(refused, fmt.Errorf("%s: %s", args[0], text))
		}
	}
	return last, errors.Join(err, <-written, refused)
}

// errorIn returns the text of the first error in a reply, or "".
func errorIn(r rig.Reply) string {
	if r.Kind() == '-' {
		return r.Text
	}
	for _, element := range r.Elements {
		if text := errorIn(element); text != "" {
			return text
		}
	}
	return ""
}
