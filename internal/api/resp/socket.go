package resp

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// socket is a connection whose reads other goroutines can interrupt: because the server closes, or
// because they have a message for the client.
type socket struct {
	net.Conn
	client *dispatch.Client
	armed  bool    // a read deadline is set; owned by the session
	ahead  backlog // owned by the session, or by the goroutine of readAhead

	mu          sync.Mutex      // guards the fields below
	closing     bool            // wake was called: readUntil returns errClosing
	listening   bool            // the session reads while a command waits
	news        bool            // nudge was called since the last takeMessages
	undisturbed bool            // nudge must not interrupt the present read
	skipped     int             // how many reads in a row were left out because of news
	unheard     []command.Reply // lines of MONITOR that the session has not rendered yet
	bytes       int             // memory of these lines
}

var errClosing = errors.New("the server is closing")

// A client that gets messages all the time must still be able to send commands. So after maxSkipped
// reads that were left out, the session reads for pollTime whatever comes.
const (
	maxSkipped = 16
	pollTime   = time.Millisecond
)

// readUntil sets the read deadline, unless wake or nudge has set one to interrupt the session. If
// refusing is true, messages wait until the deadline, so that the session reads the rest of a
// refused pipeline first.
func (s *socket) readUntil(deadline time.Time, refusing bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return errClosing
	}
	s.undisturbed = refusing && !deadline.IsZero()
	switch {
	case !s.news || s.undisturbed:
		s.skipped = 0
	case s.skipped < maxSkipped:
		deadline, s.skipped = past, s.skipped+1
	default:
		deadline, s.skipped, s.undisturbed = time.Now().Add(pollTime), 0, true
	}
	s.armed = !deadline.IsZero()
	return s.SetReadDeadline(deadline)
}

// wake makes the session end as soon as it has finished its current work.
func (s *socket) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	_ = s.SetReadDeadline(past) // fails only on a closed connection
}

// nudge makes the session call tell before it waits for input again.
func (s *socket) nudge() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nudgeLocked()
}

func (s *socket) nudgeLocked() {
	if s.news = true; !s.undisturbed && !s.closing {
		_ = s.SetReadDeadline(past) // fails only on a closed connection
	}
}

// maxUnheardBytes limits the lines of MONITOR that wait for a client. A client that is further
// behind is disconnected, because it would not notice a lost line.
const maxUnheardBytes = 8 << 20

// push queues a line of MONITOR, and wakes the session if it waits for input.
func (s *socket) push(message command.Reply) {
	bytes := dispatch.Footprint(&message)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unheard, s.bytes = append(s.unheard, message), s.bytes+bytes
	s.client.Memory.Take(int64(bytes))
	if s.bytes > maxUnheardBytes || s.client.Memory.Closed() {
		s.client.Memory.Take(-int64(s.bytes))
		s.unheard, s.bytes = nil, 0
		s.client.CutOff()
	}
	s.nudgeLocked()
}

// takeMessages removes the lines that wait, and reports whether nudge was called. The caller must
// give their bytes back to the client's account.
func (s *socket) takeMessages() (messages []command.Reply, bytes int64, nudged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	messages, bytes, nudged = s.unheard, int64(s.bytes), s.news
	s.unheard, s.bytes, s.news = nil, 0, false
	s.armed = true // nudge has set a deadline, even if RESET has dropped the message meanwhile
	return messages, bytes, nudged
}

// disconnect closes the connection, without the closing message of TLS, which could block.
func (s *socket) disconnect() {
	_ = s.transport().Close() // the session logs how it ended
}

// transport returns the connection below TLS, if there is any.
func (s *socket) transport() net.Conn {
	if t, ok := s.Conn.(*tls.Conn); ok {
		return t.NetConn()
	}
	return s.Conn
}
