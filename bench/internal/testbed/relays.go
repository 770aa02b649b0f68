package testbed

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// relayPieces is how many reads of a connection may be on their way. That limits no benchmark.
	relayPieces = 4096
	// turnBytes is how much a connection sends before another one has its turn on a limited link.
	turnBytes = 16 << 10
	// readAhead is how long before its line is free a connection reads more, because timers are
	// late.
	readAhead = 5 * time.Millisecond
)

// Link is what lies between any two nodes. The zero value is loopback.
type Link struct {
	Trip time.Duration // the round trip
	// BytesPerSecond limits each direction between two nodes; 0: no limit. The connections share
	// it, whichever node has opened them: raftcask's leader calls its followers, and etcd's is
	// called.
	BytesPerSecond int
}

// relays pass TCP connections on, as a Link would.
type relays struct {
	link     Link
	callerOf func(accepted net.Conn) (node int, err error)
	lines    [nodes][nodes]line // by sender and receiver
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// line is one direction of a link.
type line struct {
	mu   sync.Mutex
	free time.Time // when it has sent all that it has taken
}

// take returns when bytes that arrive now will have been sent.
func (l *line) take(bytes, perSecond int) time.Time {
	now := time.Now()
	if perSecond == 0 {
		return now
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(time.Duration(bytes) * time.Second / time.Duration(perSecond))
	return l.free
}

func newRelays(link Link, callerOf func(net.Conn) (int, error)) *relays {
	r := &relays{link: link, callerOf: callerOf}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// close ends all listeners and connections.
func (r *relays) close() {
	r.cancel()
	r.running.Wait()
}

// add listens at the first address, and connects each caller with the node at the second one.
func (r *relays) add(node int, from, to string) error {
	l, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	context.AfterFunc(r.ctx, func() { _ = l.Close() })
	r.running.Go(func() {
		for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
			r.running.Go(func() {
				if r.connect(caller, node, to) != nil {
					_ = caller.Close() // the caller tries again, as after a refusal by the node
				}
			})
		}
	})
	return nil
}

func (r *relays) connect(caller net.Conn, to int, addr string) (err error) {
	from := 0
	if r.link.BytesPerSecond > 0 {
		from, err = r.callerOf(caller)
		if err != nil {
			return err
		}
	}
	node, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	r.running.Go(func() { r.carry(caller, node, &r.lines[from][to]) })
	r.running.Go(func() { r.carry(node, caller, &r.lines[to][from]) })
	return nil
}

// carry writes to dst what src sends, and closes dst when src has ended.
func (r *relays) carry(src, dst net.Conn, l *line) {
	type piece struct {
		due  time.Time
		data []byte
	}
	stop := context.AfterFunc(r.ctx, func() { _ = src.Close() })
	defer stop()
	queue := make(chan piece, relayPieces)
	defer close(queue)
	r.running.Go(func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			_, _ = dst.Write(p.data) // after an error, the other direction ends too
		}
		_ = dst.Close()
	})
	buf := make([]byte, 256<<10)
	if r.link.BytesPerSecond > 0 {
		buf = buf[:turnBytes]
	}
	for {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		sent := l.take(n, r.link.BytesPerSecond)
		queue <- piece{sent.Add(r.link.Trip / 2), slices.Clone(buf[:n])}
		time.Sleep(time.Until(sent) - readAhead) // what does not fit waits in the sender's socket
	}
}
