package transport

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// maxInFlight limits the requests of one connection that are being handled. At the limit the
	// connection is not read, so further requests wait in the socket and in the caller's outbox.
	maxInFlight = 1024

	readBufferBytes = 64 << 10

	maxErrorBytes = 4 << 10 // limits the text of a handler's error

	// inlineTime is how long a handler may keep the goroutine that reads its connection.
	inlineTime = 10 * time.Millisecond
)

// callServer is the accepting side of one connection that carries calls.
type callServer struct {
	conn     net.Conn
	closer   io.Closer // the socket below conn
	from     Hello
	handler  Handler
	accepted time.Time // the times in frames count from here
	maxBytes int
	out      *outbox
	slots    chan struct{} // one token per request that is being handled
	handlers sync.WaitGroup
	replied  atomic.Int64 // the time in the last reply
	ended    chan error   // gets the reason why the connection cannot be read
}

// serveCalls answers the calls of one connection until it breaks or the Peer closes. It returns
// after every handler has returned.
func (p *Peer) serveCalls(conn net.Conn, closer io.Closer, from Hello, handler Handler) {
	s := &callServer{
		conn: conn, closer: closer, from: from, handler: handler, accepted: time.Now(), maxBytes: p.cfg.MaxMessageBytes,
		out: newOutbox(from.Kind), slots: make(chan struct{}, maxInFlight), ended: make(chan error, 1),
	}
	ctx, cancel := context.WithCancel(p.ctx)
	written := make(chan struct{})
	go func() { // serveCalls waits for its end
		defer close(written)
		_ = s.out.run(conn, func() {}) // after an error, the connection is of no use
		_ = s.closer.Close()           // this ends the reading loop
	}()

	err := s.reply(ctx, frame{id: probeID}) // it tells the caller the time
	if err == nil {
		s.startReading(ctx, bufio.NewReaderSize(&answering{server: s, ctx: ctx}, readBufferBytes))
		err = <-s.ended
	}
	cancel()
	s.out.close()
	_ = s.closer.Close() // the connection is broken or no longer needed
	<-written
	s.handlers.Wait()
	if p.ctx.Err() == nil {
		p.cfg.Logger.Debug("a peer's connection for calls ended", "peer", from.NodeID, "kind", from.Kind.String(), "reason", err)
	}
}

func (s *callServer) startReading(ctx context.Context, r *bufio.Reader) {
	s.handlers.Go(func() {
		if err := s.read(ctx, r); err != nil {
			s.ended <- err
		}
	})
}

// read starts a handler for each request until the connection ends. It handles a lone brief request
// itself. If that takes long, as when the node stores a vote, another goroutine goes on reading and
// answers the probes. Then read returns nil.
func (s *callServer) read(ctx context.Context, r *bufio.Reader) error {
	var head [frameHeadBytes]byte
	for {
		f, err := readFrame(r, &head, s.maxBytes)
		if err != nil {
			return err
		}
		if f.id == probeID {
			if err := s.reply(ctx, frame{id: probeID}); err != nil {
				return err
			}
			continue
		}
		select {
		case s.slots <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		if !s.from.Kind.brief() || len(s.slots) > 1 {
			s.handlers.Go(func() { s.handle(ctx, f) })
			continue
		}
		relief := time.AfterFunc(inlineTime, func() { s.startReading(ctx, r) })
		s.handle(ctx, f)
		if !relief.Stop() {
			return nil
		}
	}
}

// answering reads from the connection, and sends a probe if bytes arrive and no reply has left for
// a while. On a slow link, the caller's own probes wait behind its long request, and it would give
// the connection up.
type answering struct {
	server *callServer
	ctx    context.Context
}

func (a *answering) Read(b []byte) (int, error) {
	s := a.server
	n, err := s.conn.Read(b)
	if err == nil && time.Since(s.accepted)-time.Duration(s.replied.Load()) > 2*probeEvery {
		err = s.reply(a.ctx, frame{id: probeID})
	}
	return n, err
}

// reply queues a frame for the caller. It fails only if the connection is gone.
func (s *callServer) reply(ctx context.Context, f frame) error {
	f.time = time.Since(s.accepted)
	s.replied.Store(int64(f.time))
	if s.from.Kind.brief() && f.id != probeID {
		return s.out.pushNow(ctx.Done(), f)
	}
	return s.out.push(ctx.Done(), f)
}

// handle runs the handler for one request and queues its answer.
func (s *callServer) handle(ctx context.Context, f frame) {
	defer func() { <-s.slots }()
	callCtx, cancel := ctx, context.CancelFunc(func() {})
	if f.time != 0 {
		callCtx, cancel = context.WithDeadline(ctx, s.accepted.Add(f.time))
	}
	defer cancel()
	if callCtx.Err() != nil {
		// The caller may have given up this request, and done something else.
		_ = s.reply(ctx, frame{id: f.id, status: statusLate}) // fails only if the caller has gone
		return
	}

	if f.status != 0 {
		callCtx = wait.WithArrival(callCtx, time.Now().Add(-time.Duration(f.status)*ageUnit))
	}
	answer := frame{id: f.id, status: statusOK}
	payload, err := s.handler(callCtx, s.from, f.payload)
	if ctx.Err() != nil || (err != nil && callCtx.Err() != nil) {
		// The handler may have failed only because its context has ended. The caller must not take
		// such an error for the handler's answer.
		return
	}
	switch {
	case err != nil:
		answer.status, payload = statusError, []byte(cut(err.Error(), min(maxErrorBytes, s.maxBytes)))
	case len(payload) > s.maxBytes:
		text := fmt.Sprintf("the answer has %d bytes, at most %d are allowed", len(payload), s.maxBytes)
		answer.status, payload = statusLost, []byte(cut(text, s.maxBytes))
	}
	answer.payload = payload
	_ = s.reply(ctx, answer) // fails only if the caller has gone
}

func cut(text string, maxBytes int) string { return text[:min(len(text), maxBytes)] }
