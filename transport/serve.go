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
}

// serveCalls answers the calls of one connection until it breaks or the Peer closes. It returns
// after every handler has returned.
func (p *Peer) serveCalls(conn net.Conn, closer io.Closer, from Hello, handler Handler) {
	s := &callServer{
		conn: conn, closer: closer, from: from, handler: handler, accepted: time.Now(), maxBytes: p.cfg.MaxMessageBytes,
		out: newOutbox(from.Kind), slots: make(chan struct{}, maxInFlight),
	}
	ctx, cancel := context.WithCancel(p.ctx)
	written := make(chan struct{})
	go func() { // serveCalls waits for its end
		defer close(written)
		_ = s.out.run(conn, func() {}) // after an error, the connection is of no use
		_ = s.closer.Close()           // this ends the reading loop
	}()

	err := s.read(ctx)
	cancel()
	s.out.close()
	_ = s.closer.Close() // the connection is broken or no longer needed
	<-written
	s.handlers.Wait()
	if p.ctx.Err() == nil {
		p.cfg.Logger.Debug("a peer's connection for calls ended", "peer", from.NodeID, "kind", from.Kind.String(), "reason", err)
	}
}

// read starts a handler for each request until the connection ends. First it sends a probe, which
// tells the caller the time.
func (s *callServer) read(ctx context.Context) error {
	if err := s.reply(ctx, frame{id: probeID}); err != nil {
		return err
	}
	r := bufio.NewReaderSize(&answering{server: s, ctx: ctx}, readBufferBytes)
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
			s.handlers.Go(func() { s.handle(ctx, f) })
		case <-ctx.Done():
			return ctx.Err()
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
