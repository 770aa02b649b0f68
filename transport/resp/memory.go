package resp

import (
	"crypto/tls"
	"sync"
	"sync/atomic"
)

// budget is the memory that the clients of a server may hold together: incomplete commands,
// commands that wait, and unread replies. When half of it is taken, a client must read its replies
// before the server reads more commands from it. When all of it is taken, the client that holds
// most is closed.
type budget struct {
	limit  atomic.Int64
	taken  atomic.Int64
	exceed func() // called without locks when more than limit is taken
}

// account is one client's part of the budget.
type account struct {
	budget *budget

	mu     sync.Mutex // guards what follows
	bytes  int64
	closed bool
}

func (a *account) Take(n int64) {
	if a.change(n) > a.budget.limit.Load() && n > 0 {
		a.budget.exceed()
	}
}

func (a *account) Scarce() bool { return a.budget.taken.Load() > a.budget.limit.Load()/2 }

func (a *account) change(n int64) (taken int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return 0
	}
	a.bytes += n
	return a.budget.taken.Add(n)
}

// close releases everything; later changes do not count. It returns false if the account was closed
// already.
func (a *account) close() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return false
	}
	a.closed = true
	a.budget.taken.Add(-a.bytes)
	return true
}

// held returns 0 for a closed account.
func (a *account) held() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return 0
	}
	return a.bytes
}

// weighStep is the unit in which a session's own memory is counted. Most sessions hold less, and
// count as 0.
const weighStep = 64 << 10

// weigh counts what the session holds now: the parser's memory, commands that run, a queued
// transaction, and replies that are not rendered.
func (c *session) weigh(replies int) {
	now := int64(c.parser.Held()+c.batch.bytes+c.tx.bytes+replies) / weighStep * weighStep
	if now != c.weighed {
		c.memory.Take(now - c.weighed)
		c.weighed = now
	}
}

// closeLargest closes the clients that hold most, until the others fit into the budget.
func (s *Server) closeLargest() {
	s.relief.Lock()
	defer s.relief.Unlock()
	for s.memory.taken.Load() > s.memory.limit.Load() {
		var largest *session
		most := int64(0)
		for _, c := range s.list() {
			held := c.memory.held()
			if c.keep.Load() {
				held = min(held, 1)
			}
			if held > most {
				largest, most = c, held
			}
		}
		if largest == nil {
			return
		}
		bytes := largest.memory.held()
		if largest.memory.close() {
			s.cfg.Logger.Warn("a Redis client is closed: all clients together hold more memory than --client-memory allows, and this one holds most",
				"client", largest.conn.RemoteAddr(), "bytes", bytes, "limit", s.memory.limit.Load())
			s.evicted.Add(1)
			largest.cutOff()
		}
	}
}

// cutOff closes the connection, without the closing message of TLS, which could block.
func (c *session) cutOff() {
	conn := c.conn
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	_ = conn.Close() // the session logs how it ended
	// Not earlier: after command.ErrGone, the backend answers UNKNOWN before the write is over. The
	// client must not get that reply.
	c.cut()
}
