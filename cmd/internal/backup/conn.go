package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
)

const (
	readBytes = 1 << 20 // the most that a node sends for one request
	// readAhead is how many requests are on their way while a segment is copied. With a round trip
	// of 40 ms, they allow 100 MB/s.
	readAhead     = 4
	maxReplyBytes = 64 << 20 // the description of a checkpoint has about 150 bytes for each segment
)

// conn is one connection to one node. The SDK cannot do this job: it spreads commands over
// connections, but a backup belongs to one, and behind a load balancer each reaches another node.
type conn struct {
	net.Conn
	in      *bufio.Reader
	timeout time.Duration // for each reply
	asked   []part        // requests whose replies are not read yet, oldest first
	stop    func() bool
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

var (
	errProtocol = errors.New("the answer is not that of a node: is this its RESP port, and does it need --tls?")
	errClosed   = errors.New("the node closed the connection")
)

// dial connects and logs in. The connection closes when ctx ends.
func dial(ctx context.Context, addr string, o *client.Options) (*conn, error) {
	plain := &net.Dialer{Timeout: min(o.Timeout, 5*time.Second)}
	connect := plain.DialContext
	if o.TLS != nil {
		connect = (&tls.Dialer{NetDialer: plain, Config: o.TLS}).DialContext
	}
	socket, err := connect(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: socket, in: bufio.NewReader(socket), timeout: o.Timeout}
	c.stop = context.AfterFunc(ctx, func() { _ = socket.Close() })
	if err := c.login(o); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *conn) login(o *client.Options) error {
	if o.Password == "" && o.Username == "" {
		return nil
	}
	user := cmp.Or(o.Username, "default")
	_, err := c.call("AUTH", user, o.Password)
	if isRefusal(err, "WRONGPASS") && o.FallbackPassword != "" {
		_, err = c.call("AUTH", user, o.FallbackPassword)
	}
	return err
}

func (c *conn) close() {
	c.stop()
	_ = c.Close() // every reply that matters was read
}

// call sends a command, and returns its reply.
func (c *conn) call(args ...string) ([]byte, error) {
	if err := c.dropAsked(); err != nil {
		return nil, err
	}
	if err := c.send(args...); err != nil {
		return nil, err
	}
	reply := new(strings.Builder)
	err := c.receive(maxReplyBytes, func(n int) error {
		_, err := io.CopyN(reply, c.in, int64(n))
		return err
	})
	return []byte(reply.String()), err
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
		got := 0
		err := c.receive(readBytes, func(n int) (err error) {
			if got, err = io.ReadFull(c.in, p[:min(n, want.length)]); err == nil {
				_, err = c.in.Discard(n - got)
			}
			return err
		})
		if err != nil {
			return err
		}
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
		if err := c.send("RAFTCASK", "BACKUP-READ", fmt.Sprint(next.segment), fmt.Sprint(next.offset), fmt.Sprint(next.length)); err != nil {
			return err
		}
		c.asked = append(c.asked, next)
	}
	return nil
}

// dropAsked reads the replies to the requests that were sent ahead in vain.
func (c *conn) dropAsked() error {
	for ; len(c.asked) > 0; c.asked = c.asked[1:] {
		err := c.receive(readBytes, func(n int) error {
			_, err := c.in.Discard(n)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) send(args ...string) error {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	if err := c.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	_, err := c.Write(b)
	return err
}

// receive reads one reply. If that is a string of n bytes, the function body must read them.
func (c *conn) receive(most int, body func(n int) error) (err error) {
	defer func() {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = errClosed
		}
	}()
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return err
	}
	line, err := c.line()
	switch {
	case err != nil, strings.HasPrefix(line, "+"):
		return err
	case strings.HasPrefix(line, "-"):
		return refusal(line[1:])
	}
	digits, isString := strings.CutPrefix(line, "$")
	n, err := strconv.Atoi(digits)
	if !isString || err != nil || n < 0 || n > most {
		return errProtocol
	}
	if err := body(n); err != nil {
		return err
	}
	if line, err = c.line(); err == nil && line != "" {
		return errProtocol
	}
	return err
}

func (c *conn) line() (string, error) {
	line, err := c.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return "", errProtocol
	}
	return strings.TrimRight(string(line), "\r\n"), err
}
