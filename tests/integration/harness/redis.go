package harness

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// Redis is a connection that speaks RESP2 by hand: it sends exactly the bytes that a test wants and
// returns each reply as it came. Replies are string (bulk), SimpleString, int64, RedisError, nil
// and []any.
type Redis struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

// SimpleString is a reply such as OK, which is no bulk string.
type SimpleString string

// OK is the reply to a command that has nothing else to say.
const OK SimpleString = "OK"

// RedisError is an error reply.
type RedisError string

func (e RedisError) Error() string { return string(e) }

// ReplyTimeout is how long a reply may take.
const ReplyTimeout = 30 * time.Second

// DialRedis connects to a server until the end of the test.
func DialRedis(t testing.TB, addr string) *Redis {
	t.Helper()
	return Access{}.DialRedis(t, addr)
}

// DialRedis connects and logs in. The connection lasts until the end of the test.
func (a Access) DialRedis(t testing.TB, addr string) *Redis {
	t.Helper()
	c, err := a.tryDialRedis(addr)
	if err != nil {
		t.Fatal(err)
	}
	c.t = t
	t.Cleanup(func() { _ = c.Close() }) // the server may have closed it
	return c
}

// TryDialRedis connects without a test; the caller closes the connection.
func TryDialRedis(addr string) (*Redis, error) { return Access{}.tryDialRedis(addr) }

func (a Access) tryDialRedis(addr string) (*Redis, error) {
	ctx, cancel := context.WithTimeout(context.Background(), ReplyTimeout)
	defer cancel()
	nc, err := a.Wrap(new(net.Dialer).DialContext)(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return NewRedis(nc), nil
}

// NewRedis speaks RESP2 over a connection.
func NewRedis(c net.Conn) *Redis { return &Redis{Conn: c, r: bufio.NewReader(c)} }

// Do sends one command and returns its reply; only a broken connection fails the test.
func (c *Redis) Do(args ...string) any {
	c.t.Helper()
	reply, err := c.Try(args...)
	if err != nil {
		c.t.Fatalf("%.60q: %v", args, err)
	}
	return reply
}

// Try sends one command and returns its reply.
func (c *Redis) Try(args ...string) (any, error) {
	if err := c.SetDeadline(time.Now().Add(ReplyTimeout)); err != nil {
		return nil, err
	}
	if _, err := c.Write(Encode(args...)); err != nil {
		return nil, err
	}
	return c.Receive()
}

// Encode returns a command in RESP.
func Encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

// Receive reads one reply.
func (c *Redis) Receive() (any, error) {
	reply, err := rig.ReadReply(c.r)
	if err != nil {
		return nil, err
	}
	return valueOf(reply)
}

// valueOf converts a reply in RESP2. The kinds that only RESP3 has are errors.
func valueOf(reply rig.Reply) (value any, err error) {
	if reply.Line == "$-1" || reply.Line == "*-1" {
		return nil, nil
	}
	switch reply.Kind() {
	case '+':
		return SimpleString(reply.Text), nil
	case '-':
		return RedisError(reply.Text), nil
	case ':':
		return strconv.ParseInt(reply.Text, 10, 64)
	case '$':
		return reply.Text, nil
	case '*':
		items := make([]any, len(reply.Elements))
		for i, element := range reply.Elements {
			if items[i], err = valueOf(element); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
	return nil, fmt.Errorf("reply %q", reply.Line)
}

// Ask sends one command on its own connection. It returns the reply, or the error if there was no
// reply.
func Ask(addr string, args ...string) any { return Access{}.Ask(addr, args...) }

// Ask is the function Ask with TLS and a login.
func (a Access) Ask(addr string, args ...string) any {
	c, err := a.tryDialRedis(addr)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // the reply has arrived
	reply, err := c.Try(args...)
	if err != nil {
		return err
	}
	return reply
}

// FirstWord returns the first word of a text, which is the code of an error reply.
func FirstWord(text string) string {
	word, _, _ := strings.Cut(text, " ")
	return word
}

// IsElectionError reports whether a reply is one of the three that an election may bring: not
// applied, no leader, or unknown.
func IsElectionError(reply any) bool {
	e, ok := reply.(RedisError)
	if !ok {
		return false
	}
	switch FirstWord(string(e)) {
	case "TRYAGAIN", "CLUSTERDOWN", "UNKNOWN":
		return true
	}
	return false
}
