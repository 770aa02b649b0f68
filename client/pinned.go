package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// Conn is one connection to one node, for commands whose state belongs to the connection: a
// subscription, MONITOR, a backup, or whatever a person types. Unlike a Client, it looks for no
// leader, repeats nothing, and does not connect again. After any error that is not a *ServerError,
// the outcome of an unanswered write is unknown, and the Conn is closed.
//
// While a Conn with several addresses has subscriptions, it checks its node once a second, on a
// second connection. If that node is frozen, cut off or lagging, and another one is well, Receive
// returns an error within about 8 s, or some seconds more behind a saturated link. Dial and
// subscribe again then. Messages that are published in between are lost.
//
// One goroutine may call Send while another one calls Receive. Any goroutine may call Close.
type Conn struct {
	conn   *conn
	guard  *guard
	pushed bool
}

func newPinnedConn(c *conn) *Conn { return &Conn{conn: c, guard: newGuard(c)} }

// Dial connects to the first of opts.Addrs that accepts the connection and the login. It passes over
// a node that lags or is cut off, unless all do. Of the options it uses those for the login, TLS,
// the database, the name and dialing.
func Dial(ctx context.Context, opts Options) (*Conn, error) {
	opts.Addrs = slices.Clone(opts.Addrs)
	if err := opts.fill(); err != nil {
		return nil, err
	}
	pinned := &core{opts: opts, ctx: ctx, pinned: true}
	var errs []error
	var lagging *conn // to the first node that lags
	for _, addr := range opts.Addrs {
		n := &node{core: pinned, addr: addr}
		c, v, err := n.dial()
		switch {
		case err != nil:
			errs = append(errs, n.dialError(err))
		case !v.lags:
			if lagging != nil {
				_ = lagging.net.Close() // no reply is due
			}
			return newPinnedConn(c), nil
		case lagging == nil:
			lagging = c
		default:
			_ = c.net.Close() // no reply is due
		}
	}
	if lagging != nil {
		return newPinnedConn(lagging), nil
	}
	return nil, errors.Join(errs...)
}

// dialError returns an error of dial as the callers of Dial get it.
func (n *node) dialError(err error) error {
	if refused, ok := errors.AsType[loginError](err); ok {
		err = &ServerError{Command: "HELLO", Text: string(refused.errorReply)}
	} else if undecided, ok := errors.AsType[undecidedLogin](err); ok {
		err = &ServerError{Command: "HELLO", Text: string(undecided.errorReply)}
	}
	if len(n.core.opts.Addrs) > 1 {
		return n.because(err)
	}
	return err
}

// Addr returns the address that was dialed.
func (c *Conn) Addr() string { return c.conn.node.addr }

// Do sends a command, and returns the next reply.
func (c *Conn) Do(ctx context.Context, name string, args ...string) (any, error) {
	if err := c.Send(ctx, name, args...); err != nil {
		return nil, err
	}
	reply, err := c.Receive(ctx)
	if refused, ok := errors.AsType[*ServerError](err); ok {
		refused.Command = name
	}
	return reply, err
}

// Send sends a command, and does not wait for its reply.
func (c *Conn) Send(ctx context.Context, name string, args ...string) error {
	return c.until(ctx, func() error {
		_, err := c.conn.net.Write(appendCommand(nil, &request{name: name, args: args}))
		return err
	})
}

// Receive returns the next reply or message: nil, string (a status), []byte, int64, float64, bool,
// []any or map[any]any. An error reply is a *ServerError; inside an array it is an error value.
func (c *Conn) Receive(ctx context.Context) (reply any, err error) {
	err = c.until(ctx, func() (err error) {
		kind, err := c.conn.in.Peek(1)
		if err != nil {
			return err
		}
		c.pushed = kind[0] == '>'
		reply, err = readReply(c.conn.in, 0)
		return err
	})
	if text, refused := reply.(errorReply); refused {
		return nil, &ServerError{Command: "reply", Text: string(text)}
	}
	if err == nil && c.pushed {
		c.guard.notePush(reply)
	}
	return reply, err
}

// Pushed reports whether the last result of Receive or Do was a push: a message, an invalidation, or
// the confirmation of a subscription or of its end.
func (c *Conn) Pushed() bool { return c.pushed }

// until runs a read or a write, and aborts the connection if that fails or if ctx ends first.
func (c *Conn) until(ctx context.Context, transfer func() error) error {
	stop := context.AfterFunc(ctx, c.abort)
	err := transfer()
	inTime := stop()
	switch {
	case !inTime:
		err = context.Cause(ctx)
	case err != nil && c.guard.closed.Load():
		err = fmt.Errorf("%w: %w", errHungUp, errUnwell)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = fmt.Errorf("%w: %w", errHungUp, err)
	}
	if err != nil {
		c.abort()
	}
	return err
}

// abort closes the connection so that no command which was given up arrives later.
func (c *Conn) abort() {
	c.conn.reset()
	_ = c.Close() // the caller has the error that matters
}

// Close closes the connection.
func (c *Conn) Close() error {
	c.guard.end()
	return c.conn.net.Close()
}
