package transition

import (
	"context"
	"net"
	"sync"
	"time"
)

// Decided returns a listener for net/http, which recognizes TLS only by the type of a connection.
// Its Accept returns the result of Conn.Decide for each connection of ln. It closes one that stays
// silent for timeout, and passes that to dropped. ln must limit the number of its connections.
func Decided(ln net.Listener, timeout time.Duration, dropped func(net.Conn)) net.Listener {
	d := &decided{Listener: ln, timeout: timeout, dropped: dropped, next: make(chan accepted)}
	d.open, d.shut = context.WithCancel(context.Background())
	return d
}

// decided has one goroutine that accepts, from the first Accept on, and one for each connection
// that Accept has not returned yet. Close ends them.
type decided struct {
	net.Listener
	timeout time.Duration
	dropped func(net.Conn)

	next    chan accepted
	open    context.Context // ends with Close
	shut    context.CancelFunc
	start   sync.Once
	running sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

// Accept implements net.Listener.
func (d *decided) Accept() (net.Conn, error) {
	d.start.Do(func() { d.running.Go(d.acceptAll) })
	select {
	case next := <-d.next:
		return next.conn, next.err
	case <-d.open.Done():
		d.running.Wait() // not in Close, which net/http calls under its lock
		return nil, net.ErrClosed
	}
}

// Close also closes the connections that Accept has not returned.
func (d *decided) Close() error {
	d.shut()
	return d.Listener.Close()
}

func (d *decided) acceptAll() {
	for d.open.Err() == nil {
		conn, err := d.Listener.Accept()
		if c, undecided := conn.(*Conn); undecided {
			d.running.Go(func() { d.decide(c) })
		} else {
			d.deliver(accepted{conn, err}) // after an error, the caller of Accept pauses
		}
	}
}

func (d *decided) decide(c *Conn) {
	_ = c.SetReadDeadline(time.Now().Add(d.timeout))            // if this fails, so does the read
	stop := context.AfterFunc(d.open, func() { _ = c.Close() }) // ends the wait
	conn, err := c.Decide()
	stop()
	_ = c.SetReadDeadline(time.Time{})
	taken := err == nil && d.deliver(accepted{conn: conn})
	if !taken {
		_ = c.Close() // nothing was sent
		d.dropped(c)
	}
}

func (d *decided) deliver(next accepted) (taken bool) {
	select {
	case d.next <- next:
		return true
	case <-d.open.Done():
		return false
	}
}
