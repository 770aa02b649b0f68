package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

const (
	readBytes = 1 << 20 // the most that a node sends for one request
	// readAhead is how many requests are on their way while a segment is copied. With a round trip
	// of 40 ms, they allow 100 MB/s.
	readAhead = 4
)

// conn reads a backup from one node. A backup belongs to one connection, and behind a load balancer
// each connection reaches another node.
type conn struct {
	node    *client.Conn
	ctx     context.Context // ends the connection
	timeout time.Duration   // for each reply
	asked   []part          // requests whose replies are not read yet, oldest first
	// If withIndex is true, each read also asks how far the node's log is, and tells the yielder.
	withIndex bool
	yielder   cli.Yielder
}

// part is a range of a segment.
type part struct {
	segment uint32
	offset  int64
	length  int
}

// refusal is an error reply of the node.
type refusal string

func (r refusal) Error() string { return strings.TrimPrefix(string(r), "ERR ") }

func isRefusal(err error, prefix string) bool {
	reply, ok := errors.AsType[refusal](err)
	return ok && strings.HasPrefix(string(reply), prefix)
}

var errProtocol = errors.New("the answer is not that of a node: is this its RESP port?")

// dial connects and logs in.
func dial(ctx context.Context, addr string, o *client.Options) (*conn, error) {
	one := *o
	one.Addrs, one.Database, one.DialTimeout = []string{addr}, 0, min(o.Timeout, 5*time.Second)
	node, err := client.Dial(ctx, one)
	if err != nil {
		return nil, asRefusal(err)
	}
	return &conn{node: node, ctx: ctx, timeout: o.Timeout}, nil
}

func asRefusal(err error) error {
	if reply, ok := errors.AsType[*client.ServerError](err); ok {
		return refusal(reply.Text)
	}
	return err
}

func (c *conn) close() { _ = c.node.Close() } // every reply that matters was read

// call sends a command, and returns its reply.
func (c *conn) call(args ...string) ([]byte, error) {
	if err := c.dropAsked(); err != nil {
		return nil, err
	}
	if err := c.send(args...); err != nil {
		return nil, err
	}
	return c.receive()
}

// read fills p with a part of a segment. After a part of the full length, it asks for the next
// ones.
func (c *conn) read(segment uint32, p []byte, offset int64) error {
	for len(p) > 0 {
		want := part{segment, offset, min(len(p), readBytes)}
		if err := c.ask(want); err != nil {
			return err
		}
		c.asked = c.asked[1:]
		reply, err := c.receive()
		if err != nil {
			return err
		}
		got := copy(p[:want.length], reply)
		if got < want.length {
			return fmt.Errorf("the node sent %d bytes of segment %d in the place of %d", got, segment, want.length)
		}
		p, offset = p[got:], offset+int64(got)
	}
	return nil
}

// ask makes sure that the next reply begins with want. It is longer if its request was sent ahead.
func (c *conn) ask(want part) error {
	if len(c.asked) > 0 && (c.asked[0].segment != want.segment || c.asked[0].offset != want.offset) {
		if err := c.dropAsked(); err != nil {
			return err
		}
	}
	for len(c.asked) == 0 || want.length == readBytes && len(c.asked) < readAhead {
		next := want
		next.offset += int64(len(c.asked)) * readBytes
		args := []string{"RAFTCASK", "BACKUP-READ", fmt.Sprint(next.segment), fmt.Sprint(next.offset), fmt.Sprint(next.length)}
		if c.withIndex {
			args = append(args, "WITHINDEX")
		}
		if err := c.send(args...); err != nil {
			return err
		}
		c.asked = append(c.asked, next)
	}
	return nil
}

// dropAsked reads the replies to the requests that were sent ahead in vain.
func (c *conn) dropAsked() error {
	for ; len(c.asked) > 0; c.asked = c.asked[1:] {
		if _, err := c.receive(); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) send(args ...string) error {
	ctx, cancel := c.withTimeout()
	defer cancel()
	return c.node.Send(ctx, args[0], args[1:]...)
}

// receive reads a reply that is a status, a string, or a string with an index. For a status it
// returns nil.
func (c *conn) receive() ([]byte, error) {
	ctx, cancel := c.withTimeout()
	defer cancel()
	reply, err := c.node.Receive(ctx)
	if err != nil {
		return nil, asRefusal(err)
	}
	switch reply := reply.(type) {
	case []byte:
		return reply, nil
	case string:
		return nil, nil
	case []any:
		if len(reply) != 2 {
			break
		}
		data, isData := reply[0].([]byte)
		if index, isIndex := reply[1].(int64); isData && isIndex {
			c.yielder.Note(index)
			return data, nil
		}
	}
	return nil, errProtocol
}

func (c *conn) withTimeout() (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(c.ctx, c.timeout, errSilent)
}

var errSilent = errors.New("the node has not answered within --timeout")
