package resp

// This file reads a client's input while its session cannot parse it: because a command waits or is
// held, or because the client does not read its replies.

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// The input is kept in chunks of about the size of what came before, within these limits.
const (
	minChunkBytes = 4 << 10
	maxChunkBytes = 256 << 10
)

// backlog is input that the parser has not got yet. It counts in the client's memory.
type backlog struct {
	chunks [][]byte // none is empty
	bytes  int
	first  [1]byte // for the first byte of a chunk, because mostly none comes

	renewals renewalFinder
}

// readMore reads once, and keeps the input for Read.
func (s *socket) readMore() error {
	a := &s.ahead
	if last := len(a.chunks) - 1; last >= 0 && len(a.chunks[last]) < cap(a.chunks[last]) {
		chunk := a.chunks[last]
		n, err := s.Conn.Read(chunk[len(chunk):cap(chunk)])
		a.chunks[last] = chunk[:len(chunk)+n]
		a.bytes += n
		a.renewals.search(a.chunks[last][len(chunk):], s.client.HeldBack)
		return err
	}
	n, err := s.Conn.Read(a.first[:])
	if n > 0 {
		chunk := append(make([]byte, 0, min(max(a.bytes, minChunkBytes), maxChunkBytes)), a.first[0])
		a.chunks = append(a.chunks, chunk)
		a.bytes++
		s.client.Memory.Take(int64(cap(chunk)))
		a.renewals.search(chunk, s.client.HeldBack)
	}
	return err
}

// Read returns first what readMore has read. After that it returns all input that has arrived,
// because the commands of one Read share a commit.
func (s *socket) Read(p []byte) (int, error) {
	if s.ahead.bytes == 0 {
		return rawtcp.ReadArrived(s.Conn, p)
	}
	n := 0
	for n < len(p) && s.ahead.bytes > 0 {
		n += s.takeChunk(p[n:])
	}
	return n, nil
}

// takeChunk moves as much of the first chunk to p as fits.
func (s *socket) takeChunk(p []byte) int {
	a := &s.ahead
	n := copy(p, a.chunks[0])
	freed := n
	a.chunks[0] = a.chunks[0][n:]
	a.bytes -= n
	if len(a.chunks[0]) == 0 {
		freed += cap(a.chunks[0])
		a.chunks[0] = nil
		a.chunks = a.chunks[1:]
		if a.bytes == 0 {
			a.chunks = nil
		}
	}
	s.client.Memory.Take(-int64(freed))
	return n
}

// inputEnd reads what has arrived, up to maxAheadBytes, and returns the error that follows it. It
// returns nil if the client may send more. It must read, because the end of a TLS session is data.
func (s *socket) inputEnd() (err error) {
	s.resume(nil) // a deadline that has passed would hide the input
	s.armed = true
	for err == nil && s.ahead.bytes < maxAheadBytes {
		err = rawtcp.WithoutWaiting(s.Conn, s.readMore)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil
	case errors.Is(err, errors.ErrUnsupported):
		if q, _ := rawtcp.SendQueueOf(s.Conn); q.Ended {
			return io.EOF
		}
		return nil
	}
	return err
}

// roomPause is the pause before readAhead looks again whether the clients' memory has room.
const roomPause = 50 * time.Millisecond

// readAhead starts a goroutine that reads, after a delay, as far as the clients' memory has room. It
// calls heard after each read, with the error if the input has ended. The session must not read
// before it has called stop.
func (s *socket) readAhead(delay time.Duration, heard func(end error)) (stop func()) {
	stopped, done := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(delay, func() {
		defer close(done)
		for s.resume(stopped) {
			if s.ahead.bytes > 0 && !s.client.Memory.HasRoom(maxChunkBytes) {
				select {
				case <-stopped:
				case <-time.After(roomPause):
				}
				continue
			}
			err := s.readMore()
			if errors.Is(err, os.ErrDeadlineExceeded) {
				continue
			}
			heard(err)
			if err != nil {
				return
			}
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		s.mu.Lock()
		close(stopped)
		_ = s.SetReadDeadline(past) // fails only on a closed connection
		s.mu.Unlock()
		<-done
		s.armed = true
	}
}

// resume removes the deadline that wake or nudge may have set, unless stopped is closed. The session
// learns of both in its next call of readUntil.
func (s *socket) resume(stopped <-chan struct{}) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-stopped:
		return false
	default:
	}
	s.undisturbed = true
	_ = s.SetReadDeadline(time.Time{}) // the read fails too
	return true
}

// watchHeld implements dispatch.Origin.Watch.
func (c *session) watchHeld() (stop func()) {
	rest := max(int64(c.held())-c.weighed, 0) // thousands of small commands may be held
	c.client.Memory.Take(rest)
	stopReading := c.conn.readAhead(0, func(end error) {
		if end != nil {
			c.client.InputEnded()
		}
	})
	return func() {
		stopReading()
		c.client.Memory.Take(-rest)
		c.quit = c.quit || c.client.Context().Err() != nil
	}
}

// stallTime is how long a client with a full queue of replies must leave them unread before the
// session reads ahead. A client that reads while it writes is only slowed down, at no cost.
const stallTime = 100 * time.Millisecond

// stalled is wire.Writer.Stalled. Most libraries write a whole pipeline before they read its first
// reply, so both sides would wait for each other if nobody read.
func (c *session) stalled(alive func()) (over func()) {
	c.inlet.Taken()
	if c.unauthenticated.Load() {
		return func() {}
	}
	return c.conn.readAhead(stallTime, func(error) { alive() })
}
