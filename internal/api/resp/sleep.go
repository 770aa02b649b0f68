package resp

import (
	"errors"
	"io"
	"os"
	"time"
)

// While a command waits, its session reads from the connection. So it notices a client that has
// left, and needs no second goroutine: whoever wakes it moves the deadline of that read.

// maxAheadBytes limits the input that a session reads while a command waits. Beyond it, the session
// stops listening until the command has ended.
const maxAheadBytes = 1 << 20

// sleep implements dispatch.Origin.Sleep.
func (c *session) sleep(woken <-chan struct{}, deadline time.Time) (listened bool) {
	if c.out.Flush() != nil {
		c.hangUp()
		return true
	}
	if c.conn.ahead.bytes >= maxAheadBytes {
		return false
	}
	err := c.conn.listen(woken, deadline)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_, err = c.tell()
	}
	if err == nil || errors.Is(err, errClosing) {
		return true
	}
	c.endDeliveries(err)
	if errors.Is(err, io.EOF) { // the client may still read
		c.client.InputEnded()
	} else {
		c.hangUp()
	}
	return true
}

// hangUp ends the session and its commands.
func (c *session) hangUp() {
	c.quit = true
	c.client.CutOff()
}

// listen waits for input, and keeps it for Read. It returns early if woken has a signal.
func (s *socket) listen(woken <-chan struct{}, deadline time.Time) error {
	if err := s.readUntil(deadline, false); err != nil {
		return err
	}
	s.armed = true // interrupt may set a deadline
	s.setListening(true)
	defer s.setListening(false)
	select {
	case <-woken:
		return nil
	default:
	}
	err := s.readMore()
	select {
	case <-woken:
	default:
	}
	return err
}

func (s *socket) setListening(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listening = on
}

// interrupt ends listen.
func (s *socket) interrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listening {
		_ = s.SetReadDeadline(past) // fails only on a closed connection
	}
}
