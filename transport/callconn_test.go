package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// pipePeer returns a Peer without a listener, for connections that are pipes.
func pipePeer(t *testing.T) *Peer {
	p := &Peer{cfg: PeerConfig{NodeID: "n1", Logger: discard, MaxMessageBytes: 32 << 20}}
	p.ctx, p.cancel = context.WithCancel(t.Context())
	return p
}

func pipeConn(t *testing.T, p *Peer, conn net.Conn) *callConn {
	c, ok := p.newCallConn(conn, conn, KindForward)
	if !ok {
		t.Fatal("no connection")
	}
	return c
}

// overPipe runs a test with a connection for calls and the other end of its pipe.
func overPipe(t *testing.T, test func(t *testing.T, c *callConn, theirs net.Conn)) {
	t.Helper()
	vtime.Test(t, func(t *testing.T) {
		p := pipePeer(t)
		ours, theirs := net.Pipe()
		test(t, pipeConn(t, p, ours), theirs)
		_ = theirs.Close()
		p.running.Wait()
	})
}

// greet sends the time to the caller at the other end. Until the caller knows the time, it sends no
// request that has a deadline.
func greet(t *testing.T, theirs net.Conn) {
	if _, err := theirs.Write(appendFrame(nil, frame{id: probeID})); err != nil {
		t.Error(err)
	}
}

func TestQueuedRequestOfABrokenConnectionIsNotSent(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		results := make([]error, 3)
		canceled, cancel := context.WithCancel(t.Context())
		for i, ctx := range []context.Context{t.Context(), t.Context(), canceled} {
			go func() { _, results[i] = c.call(ctx, []byte("request")) }()
			synctest.Wait() // the first request is stuck in Write, the others are queued
		}
		cancel()
		synctest.Wait()
		if err := results[2]; !errors.Is(err, ErrNotSent) || !errors.Is(err, context.Canceled) {
			t.Errorf("canceled while queued: %v, want ErrNotSent", err)
		}
		_ = theirs.Close()
		synctest.Wait()
		if err := results[0]; !unknown(err) {
			t.Errorf("the request being written: %v, want an unknown outcome", err)
		}
		if err := results[1]; !errors.Is(err, ErrNotSent) {
			t.Errorf("the queued request: %v, want ErrNotSent", err)
		}
	})
}

func TestCanceledQueuedRequestIsNeverWritten(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := pipePeer(t)
		ours, theirs := net.Pipe()
		c := pipeConn(t, p, ours)
		go func() { _, _ = c.call(context.Background(), []byte("first")) }()
		synctest.Wait()
		ctx, cancel := context.WithCancel(context.Background())
		go func() { _, _ = c.call(ctx, []byte("second")) }()
		synctest.Wait()
		go func() { _, _ = c.call(context.Background(), []byte("third")) }()
		synctest.Wait()
		cancel()
		synctest.Wait()
		var head [frameHeadBytes]byte
		for _, want := range []string{"first", "third"} {
			f, err := readFrame(theirs, &head, 100)
			if err != nil || string(f.payload) != want {
				t.Errorf("the peer reads %q, %v, want %q", f.payload, err, want)
			}
		}
		_ = theirs.Close()
		p.running.Wait()
	})
}

// TestAnswerThatComesAsTheCallerGivesUpCounts: if the answer arrives just when the caller gives up,
// the caller must get it, and not an unknown outcome.
func TestAnswerThatComesAsTheCallerGivesUpCounts(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			if answer, err := c.call(ctx, []byte("request")); string(answer) != "answer" {
				t.Errorf("got %q, %v", answer, err)
			}
		}()
		synctest.Wait()
		c.mu.Lock() // remove the call, as the reader does when the answer arrives
		w := c.pending[c.lastID]
		delete(c.pending, c.lastID)
		c.mu.Unlock()
		cancel()
		synctest.Wait()
		w <- callResult{answer: []byte("answer")}
		<-done
	})
}

func TestFullOutboxMakesCallersWait(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		greet(t, theirs)
		var results [4]error
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		for i := range results { // one is being written, one fills the queue, two wait for room
			go func() { _, results[i] = c.call(ctx, make([]byte, outboxBytes)) }()
			synctest.Wait()
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if errors.Is(results[0], ErrNotSent) || !errors.Is(results[0], context.DeadlineExceeded) {
			t.Errorf("the request being written: %v, want an unknown outcome", results[0])
		}
		for _, err := range results[1:] {
			if !errors.Is(err, ErrNotSent) {
				t.Errorf("a waiting request: %v, want ErrNotSent", err)
			}
		}
	})
}

// After a partition, the connection looks open for minutes. The caller must give it up when the
// peer has been silent for deadAfter.
func TestSilentPeerIsGivenUp(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		go func() { _, _ = io.Copy(io.Discard, theirs) }() // reads everything and never answers
		greet(t, theirs)
		start := time.Now()
		for range 4 { // the peer must be given up after deadAfter, even if new calls are sent meanwhile
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if _, err := c.call(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a call with a short timeout: %v", err)
			}
			cancel()
		}
		if _, err := c.call(t.Context(), nil); !errors.Is(err, errSilent) || !unknown(err) {
			t.Errorf("got %v, want an unknown outcome because of silence", err)
		}
		if took := time.Since(start); took < deadAfter || took > deadAfter+2*probeEvery {
			t.Errorf("given up after %v, want about %v", took, deadAfter)
		}
		if c.alive() {
			t.Error("the connection is still in use")
		}
	})
}

func TestOwnPauseMakesNoOutcomeUnknown(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var c callConn
		sent := time.Now()
		c.silentSince.Store(&sent)
		time.Sleep(deadAfter + probeEvery)
		if c.silent(sent) {
			t.Error("the peer is given up at the first look after a pause")
		}
		if !c.silent(time.Now().Add(-probeEvery)) {
			t.Error("the peer is not given up at the next look")
		}
	})
}

// TestPeerThatReadsNothingIsGivenUp: otherwise the answers to its requests would wait for ever.
func TestPeerThatReadsNothingIsGivenUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		ours, _ := net.Pipe()
		o := newOutbox(KindForward)
		must(t, o.push(nil, frame{id: 1}))
		if err := o.run(ours, func() {}); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestSlowHandlerIsNotSilence(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		go pipePeer(t).serveCalls(theirs, theirs, Hello{NodeID: "n2"}, func(context.Context, Hello, []byte) ([]byte, error) {
			time.Sleep(10 * deadAfter)
			return []byte("at last"), nil
		})
		if answer, err := c.call(t.Context(), nil); err != nil || string(answer) != "at last" {
			t.Errorf("got %q, %v", answer, err)
		}
		c.fail(nil)
	})
}

// If a handler returns an error only because its context has ended, the caller must not get this
// error as the answer.
// The goroutine that reads a confirmation also handles it, and may have to wait for a vote's sync.
func TestSlowConfirmationHoldsUpNoProbeAndNoOtherCall(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		go pipePeer(t).serveCalls(theirs, theirs, Hello{NodeID: "n2", Kind: KindConfirm}, func(_ context.Context, _ Hello, req []byte) ([]byte, error) {
			time.Sleep(time.Duration(len(req)) * deadAfter)
			return req, nil
		})
		var calls sync.WaitGroup
		for _, req := range []string{"slow", "", "slower", ""} {
			calls.Go(func() {
				began := time.Now()
				answer, err := c.call(t.Context(), []byte(req))
				if err != nil || string(answer) != req || time.Since(began) > time.Duration(len(req))*deadAfter+inlineTime {
					t.Errorf("%q got %q, %v after %v", req, answer, err, time.Since(began))
				}
			})
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
		c.fail(nil)
	})
}

func TestHandlerThatWasStoppedGivesNoAnswer(t *testing.T) {
	for what, callTimeout := range map[string]time.Duration{"the caller's timeout": time.Millisecond, "the peer": 0} {
		vtime.Test(t, func(t *testing.T) {
			p := pipePeer(t)
			ours, theirs := net.Pipe()
			go p.serveCalls(ours, io.NopCloser(nil), Hello{NodeID: "n2"}, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
			var head [frameHeadBytes]byte
			if got, err := readFrame(theirs, &head, 100); err != nil || got.id != probeID {
				t.Fatalf("instead of the time it says %+v, %v", got, err)
			}
			if _, err := theirs.Write(appendFrame(nil, frame{id: 1, time: callTimeout})); err != nil {
				t.Fatal(err)
			}
			if callTimeout == 0 {
				time.AfterFunc(time.Millisecond, p.cancel)
			}
			must(t, theirs.SetReadDeadline(time.Now().Add(time.Second)))
			if got, err := readFrame(theirs, &head, 100); err == nil {
				t.Errorf("stopped by %s, it answered %d %q", what, got.status, got.payload)
			}
			_, _ = theirs.Close(), ours.Close()
		})
	}
}

// A caller who was told that the outcome is unknown checks what happened to the request, and goes
// on. After that, the request must not be handled.
func TestRequestThatArrivesLateIsNotHandled(t *testing.T) {
	const callTimeout = time.Second
	for delay, notSent := range map[time.Duration]bool{
		callTimeout * 95 / 100:  true, // the refusal reaches a caller who still waits
		callTimeout * 105 / 100: false,
	} {
		vtime.Test(t, func(t *testing.T) {
			p := pipePeer(t)
			ours, theirs := net.Pipe()
			line := &slowConn{Conn: ours}
			c := pipeConn(t, p, line)
			go p.serveCalls(theirs, theirs, Hello{NodeID: "n2"}, func(context.Context, Hello, []byte) ([]byte, error) {
				t.Errorf("delayed by %v, it was handled", delay)
				return nil, nil
			})
			time.Sleep(time.Hour) // meanwhile, probes keep telling the caller the time
			line.delay.Store(int64(delay))
			ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
			defer cancel()
			if _, err := c.call(ctx, nil); err == nil || errors.Is(err, ErrNotSent) != notSent {
				t.Errorf("delayed by %v: %v", delay, err)
			}
			time.Sleep(time.Second)
			c.fail(nil)
			p.running.Wait()
		})
	}
}

// slowConn delays everything that is written to it.
type slowConn struct {
	net.Conn
	delay atomic.Int64
}

func (c *slowConn) Write(b []byte) (int, error) {
	late := bytes.Clone(b) // the caller may reuse b
	time.AfterFunc(time.Duration(c.delay.Load()), func() { _, _ = c.Conn.Write(late) })
	return len(b), nil
}

func TestManySmallFramesAreOneWrite(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		for range 101 {
			go func() { _, _ = c.call(t.Context(), []byte("small")) }()
			synctest.Wait()
		}
		// The first Write has one frame, and the second one has all others. On a pipe, a Read
		// returns the data of one Write at most.
		one := len(appendFrame(nil, frame{payload: []byte("small")}))
		for i, want := range []int{one, 100 * one} {
			if n, err := theirs.Read(make([]byte, 101*one)); n != want {
				t.Errorf("write %d has %d bytes, want %d: %v", i, n, want, err)
			}
		}
	})
}

// tricklingConn takes all that is sent at once, as a socket does, and yields 64 KiB a second.
type tricklingConn struct {
	net.Conn
	buffered *bufio.Reader
}

func (c tricklingConn) Read(b []byte) (int, error) {
	time.Sleep(time.Second / 16)
	return c.buffered.Read(b[:min(len(b), 4<<10)])
}

func TestLongRequestOnASlowLinkKeepsItsConnection(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := pipePeer(t)
		ours, theirs := net.Pipe()
		p.start(func() {
			p.serveCalls(tricklingConn{theirs, bufio.NewReaderSize(theirs, 1<<20)}, theirs, Hello{}, echo)
		})
		c := pipeConn(t, p, ours)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.call(ctx, make([]byte, 256<<10)); err != nil {
			t.Errorf("the long request: %v", err)
		}
		c.fail(nil)
		p.running.Wait()
	})
}

func TestSmallFramesKeepNoLargeOneOut(t *testing.T) {
	o := newOutbox(KindForward)
	noWait := make(chan struct{})
	close(noWait)
	must(t, o.push(noWait, frame{id: 1}))
	must(t, o.push(noWait, frame{id: 2, payload: make([]byte, 2*outboxBytes)}))
	if err := o.push(noWait, frame{id: 3}); !errors.Is(err, errOutboxFull) {
		t.Errorf("a full outbox answered %v", err)
	}
}

func TestHandlerLearnsHowLongItsCallerHasWaited(t *testing.T) {
	overPipe(t, func(t *testing.T, c *callConn, theirs net.Conn) {
		go pipePeer(t).serveCalls(theirs, theirs, Hello{NodeID: "n2"}, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
			return []byte(time.Since(wait.Arrival(ctx, time.Now())).String()), nil
		})
		for waited, want := range map[time.Duration]string{0: "0s", 1250 * time.Millisecond: "1.2s", time.Hour: "25.5s"} {
			answer, err := c.call(wait.WithArrival(t.Context(), time.Now().Add(-waited)), nil)
			if err != nil || string(answer) != want {
				t.Errorf("after %v: got %q, %v", waited, answer, err)
			}
		}
		c.fail(nil)
	})
}
