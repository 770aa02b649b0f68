package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"
)

// loginError is the answer of a node that rejects this client's login. A call fails with it only if
// no other node accepts the login.
type loginError struct{ errorReply }

// undecidedLogin is the answer of a node that cannot check the login now. Another try may succeed.
type undecidedLogin struct{ errorReply }

// dial connects to a node with the password that has worked last, and then with the other one.
func (n *node) dial() (*conn, view, error) {
	opts := &n.core.opts
	fallback := n.core.fallback.Load()
	first, second := opts.Password, opts.FallbackPassword
	if fallback {
		first, second = second, first
	}
	c, v, err := n.dialWith(first)
	_, refused := errors.AsType[loginError](err)
	_, undecided := errors.AsType[undecidedLogin](err)
	if (refused || undecided) && second != "" {
		firstErr := err
		c, v, err = n.dialWith(second)
		if err == nil {
			n.core.fallback.Store(!fallback)
		} else if undecided { // the first password may still be right
			err = firstErr
		}
	}
	return c, v, err
}

// dialWith connects to a node and waits for its first answers. They show whether the node hangs,
// has too many clients, or belongs to another cluster. They also tell who leads.
func (n *node) dialWith(password string) (*conn, view, error) {
	ctx, cancel := context.WithTimeout(n.core.ctx, n.core.opts.DialTimeout)
	defer cancel()
	raw, err := n.core.opts.Dialer(ctx, "tcp", n.addr)
	if err != nil {
		return nil, view{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() }) // makes greet fail when ctx ends
	c := newConn(n, raw)
	v, err := c.greet(ctx, password)
	inTime := stop()
	if !inTime && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = raw.Close() // err is the error that matters
		if ctx.Err() != nil && n.core.ctx.Err() == nil {
			err = fmt.Errorf("the node accepts connections and does not answer: %w", err)
		}
		return nil, view{}, explainTLS(err, n.core.opts.TLS)
	}
	return c, v, nil
}

// greet starts TLS, logs in, and asks the node what it knows about the cluster.
func (c *conn) greet(ctx context.Context, password string) (view, error) {
	opts := &c.node.core.opts
	if opts.TLS != nil {
		cfg := opts.TLS.Clone()
		if cfg.ServerName == "" {
			host, _, err := net.SplitHostPort(c.node.addr)
			if err != nil {
				return view{}, err
			}
			cfg.ServerName = host
		}
		secure := tls.Client(c.net, cfg)
		if err := secure.HandshakeContext(ctx); err != nil {
			return view{}, fmt.Errorf("TLS: %w", err)
		}
		c.net = secure
	}
	hello := []string{"3"}
	if password != "" {
		hello = append(hello, "AUTH", cmp.Or(opts.Username, "default"), password)
	}
	if opts.ClientName != "" {
		hello = append(hello, "SETNAME", opts.ClientName)
	}
	greeting := []request{
		{name: "HELLO", args: hello}, {name: "PING"}, {name: "INFO", args: []string{"raft"}},
		{name: "CLIENT", args: []string{"CAPA", "FAREWELL", "INDEPENDENT", redeliverCapability, sortedCapability}},
	}
	if c.node.core.pinned { // it needs no leader, and its commands must keep their order
		greeting = []request{greeting[0], {name: "CLIENT", args: []string{"CAPA", "FAREWELL"}}}
		if len(opts.Addrs) > 1 { // Dial has a choice
			greeting = append(greeting, request{name: "INFO", args: []string{"raft"}})
		}
	}
	if opts.Database != 0 {
		greeting = append(greeting, request{name: "SELECT", args: []string{number(int64(opts.Database))}})
	}
	var b []byte
	for i := range greeting {
		b = appendCommand(b, &greeting[i])
	}
	begin := time.Now()
	if _, err := c.net.Write(b); err != nil {
		return view{}, err
	}
	replies := make([]any, len(greeting))
	for i := range replies {
		reply, err := readReply(c.in, 0)
		if err != nil {
			return view{}, fmt.Errorf("greet the node: %w", err)
		}
		if text, failed := reply.(errorReply); failed {
			isLogin := i == 0 && password != ""
			if isLogin && definite[code(string(text))] {
				return view{}, undecidedLogin{text}
			}
			if err := checkGreeting(greeting[i].name, string(text)); err != nil {
				return view{}, err
			}
		}
		replies[i] = reply
	}
	switch pinned := c.node.core.pinned; {
	case pinned && len(opts.Addrs) > 1:
		return readView(c.node.addr, replies[2]), nil
	case pinned:
		return view{}, nil
	}
	if _, refused := replies[1].(errorReply); !refused && replies[1] != "PONG" {
		return view{}, fmt.Errorf("%w: PING was answered with %.40v", errProtocol, replies[1])
	}
	c.redelivers = replies[3] == redeliverCapability
	c.node.noteRoundTrip(time.Since(begin))
	v := readView(c.node.addr, replies[2])
	text, _ := replies[2].(errorReply)
	infoForbidden := code(string(text)) == "NOPERM"
	if infoForbidden && !c.node.core.receipts.offered.Load() {
		var err error
		v.receipts, err = c.probeReceipts()
		if err != nil {
			return view{}, fmt.Errorf("greet the node: %w", err)
		}
	}
	return v, nil
}

// checkGreeting returns an error if an answer means that the connection is useless.
func checkGreeting(command, answer string) error {
	switch word := code(answer); {
	case word == "WRONGPASS":
		return loginError{errorReply(answer)}
	case answer == word+needsTLS:
		return &tlsError{errorReply(answer), "connect with --tls, --tls-ca or rediss:// (Options.TLS)"}
	case answer == farewell:
		return errorReply(answer)
	case command == "SELECT" && definite[word]: // in any case, the connection must not be used
		return errorReply(answer)
	case command == "SELECT":
		return loginError{errorReply(answer)}
	case command == "HELLO" || command == "PING":
		// Ignore a missing password or missing rights: each later command reports them itself. Also
		// ignore that Redis 5 does not know HELLO.
		lacksHello := command == "HELLO" && word == "ERR" && answer != full
		if definite[word] || harmless[word] || lacksHello {
			return nil
		}
		return errors.New("the node refuses connections: " + answer)
	}
	return nil
}

var harmless = set("NOAUTH NOPERM NOPROTO")

// full is how a server with too many clients answers the first command, before it hangs up.
const full = "ERR max number of clients reached"

// join connects to a node, and puts the connection to work if the node belongs to this client's
// cluster.
func (t *topology) join(n *node) (*conn, view, error) {
	c, v, err := n.dial()
	if err != nil {
		return nil, v, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.admitLocked(n.addr, v); err != nil {
		_ = c.net.Close() // err is the error that matters
		return nil, v, err
	}
	adopted := t.adoptLocked(c)
	if !adopted {
		return nil, v, ErrClosed
	}
	return c, v, nil
}

// connectLocked dials a node in the background. The calls in the lane l will share the new
// connection.
func (t *topology) connectLocked(n *node, l lane) {
	n.dialing[l] = true
	t.dials++
	t.dialed = time.Now()
	n.dialed = t.dialed
	started := t.core.start(func() {
		c, v, err := t.join(n)
		t.connected(n, l, c, v, err)
	})
	if !started { // the client is closing
		n.dialing[l] = false
		t.dials--
	}
}

// connected handles the result of a dial that connectLocked has started.
func (t *topology) connected(n *node, l lane, c *conn, v view, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n.dialing[l] = false
	t.dials--
	defer t.announceLocked()
	if err != nil {
		t.dialFailedLocked(n, err)
		return
	}
	if old := n.lanes[l]; old != nil && !old.dead.Load() { // the old connection hung
		t.core.start(old.retire) // in another goroutine, because retire may need mu
	}
	n.lanes[l] = c
	t.learnLocked(n, v)
	if !t.met {
		t.met = true
		t.metAt = time.Now()
		t.discoverLocked(t.metAt) // the first node has named the others
	}
}

// adoptLocked puts a new connection to work. It returns false if the client is closed, or has
// forgotten the node.
func (t *topology) adoptLocked(c *conn) bool {
	n := c.node
	started := !n.retired && t.core.start(c.read) && t.core.start(c.write)
	if !started {
		_ = c.net.Close() // also ends a reader that did start
		return false
	}
	t.core.stats.dials.Add(1)
	t.conns[c] = struct{}{}
	n.failures = 0
	n.failure = nil
	n.downUntil = time.Time{}
	n.reached = true
	n.silent.Store(false)
	return true
}
