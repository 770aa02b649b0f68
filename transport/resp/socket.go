package resp

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// socket is a connection whose reads other goroutines can interrupt: because the server closes, or
// because they have a message for the client.
type socket struct {
	net.Conn
	client *dispatch.Client
	armed  bool    // a read deadline is set; owned by the session
	ahead  []byte  // input that came while a command waited (sleep.go); owned by the session
	first  [1]byte // for the first byte of that input, because mostly none comes

	mu        sync.Mutex      // guards the fields below
	closing   bool            // wake was called: readUntil returns errClosing
	listening bool            // the session reads while a command waits
	unheard   []command.Reply // messages that the session has not rendered yet
	bytes     int             // memory of these messages
}

var errClosing = errors.New("the server is closing")

// readUntil sets the read deadline, unless wake or push has set one to interrupt the session. If
// refusing is true, messages wait until the deadline, so that the session reads the rest of a
// refused pipeline first.
func (s *socket) readUntil(deadline time.Time, refusing bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return errClosing
	}
	if len(s.unheard) > 0 && (!refusing || deadline.IsZero()) {
		deadline = past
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

// maxUnheardBytes limits the messages that wait for a client. A client that is further behind is
// disconnected, because it would not notice a lost message.
const maxUnheardBytes = 8 << 20

// push queues a message, and wakes the session if it waits for input.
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
	_ = s.SetReadDeadline(past) // fails only on a closed connection
}

// takeMessages removes the messages that wait. The caller must give their bytes back to the
// client's account.
func (s *socket) takeMessages() (messages []command.Reply, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	messages, bytes = s.unheard, int64(s.bytes)
	s.unheard, s.bytes = nil, 0
	s.armed = true // push has set a deadline, even if RESET has dropped the message meanwhile
	return messages, bytes
}

// disconnect closes the connection, without the closing message of TLS, which could block.
func (s *socket) disconnect() {
	conn := s.Conn
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	_ = conn.Close() // the session logs how it ended
}
