package kubelets

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// closed is the one failure that a planned step may cause.
const closed = "closed connection"

// writer is six plain Redis connections to the Service, which write new keys all the time. They
// never repeat a command, and keep their connection after an error reply, as libraries do.
type writer struct {
	addr, password string
	stop           func()

	mu           sync.Mutex
	acknowledged []string
	failures     map[string]int // since the last report
	last         time.Time      // of the last acknowledgement
	pause        time.Duration  // the longest without one, since the last report
}

func startWriter(addr, password string, earlier []string) *writer {
	w := &writer{addr: addr, password: password, acknowledged: earlier, failures: map[string]int{}, last: time.Now()}
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i := range 6 {
		clients.Go(func() { w.write(ctx, i) })
	}
	w.stop = func() {
		cancel()
		clients.Wait()
	}
	return w
}

func (w *writer) write(ctx context.Context, client int) {
	c := &connection{writer: w}
	defer c.close()
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	for ; ctx.Err() == nil; <-pace.C {
		key := fmt.Sprintf("w:%d:%d", client, time.Now().UnixNano())
		_, err := c.do("SET " + key + " x")
		w.mu.Lock()
		if err == nil {
			w.acknowledged = append(w.acknowledged, key)
			w.pause, w.last = max(w.pause, time.Since(w.last)), time.Now()
		} else {
			w.failures[kindOf(err)]++
		}
		w.mu.Unlock()
	}
}

func kindOf(err error) string {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return closed
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		return failed.Op + ": " + failed.Err.Error()
	}
	return fmt.Sprintf("%.60s", err)
}

// keys returns all that were acknowledged so far.
func (w *writer) keys() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acknowledged)
}

// awaitWrites returns when the cluster has acknowledged some more writes.
func (w *writer) awaitWrites(t *testing.T) {
	t.Helper()
	before := len(w.keys())
	eventually(t, func() error {
		if len(w.keys()) < before+20 {
			return errors.New("no writes are acknowledged")
		}
		return nil
	})
}

// report reads every acknowledged key back, and returns the failures since the last report.
func (w *writer) report(t *testing.T) map[string]int {
	t.Helper()
	w.awaitWrites(t)
	keys := w.keys()
	lost := len(keys) - w.count(t, keys)
	w.mu.Lock()
	defer w.mu.Unlock()
	failures := w.failures
	t.Logf("%d of %d acknowledged writes are lost; longest pause %v; failures: %v", lost, len(keys), w.pause.Round(10*time.Millisecond), failures)
	if lost > 0 {
		t.Fail()
	}
	w.failures, w.pause = map[string]int{}, 0
	return failures
}

// count returns how many of the keys exist.
func (w *writer) count(t *testing.T, keys []string) (found int) {
	t.Helper()
	c := &connection{writer: w}
	defer c.close()
	for part := range slices.Chunk(keys, 1000) {
		eventually(t, func() error {
			reply, err := c.do("EXISTS " + strings.Join(part, " "))
			n, _ := strconv.Atoi(reply)
			found += n
			return err
		})
	}
	return found
}

// connection connects when it is used.
type connection struct {
	writer *writer
	conn   net.Conn
	in     *bufio.Reader
}

func (c *connection) do(line string) (text string, err error) {
	if c.conn == nil {
		if c.conn, err = net.DialTimeout("tcp", c.writer.addr, 5*time.Second); err != nil {
			return "", err
		}
		c.in = bufio.NewReader(c.conn)
		if _, err := c.do("AUTH " + c.writer.password); err != nil {
			c.close()
			return "", err
		}
	}
	var reply rig.Reply
	_ = c.conn.SetDeadline(time.Now().Add(20 * time.Second)) // the write fails too
	if _, err = io.WriteString(c.conn, line+"\r\n"); err == nil {
		reply, err = rig.ReadReply(c.in)
	}
	if err != nil {
		c.close()
		return "", err
	}
	if reply.Kind() == '-' {
		return "", errors.New(reply.Text)
	}
	return reply.Text, nil
}

func (c *connection) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
