package logging

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestLogThatNobodyReadsDelaysNobody(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := NewQueue(w)
		q.OnGap = func(lines uint64) { fmt.Fprintln(q, "gap", lines) }
		fmt.Fprintln(q, "first")
		synctest.Wait() // the write hangs
		line := strings.Repeat("x", 1023) + "\n"
		for range 1030 {
			fmt.Fprint(q, line)
		}
		begin := time.Now()
		q.Flush(time.Second)
		q.Flush(time.Second)
		if waited := time.Since(begin); waited != time.Second || q.Dropped() != 6 {
			t.Errorf("waited %v, dropped %d", waited, q.Dropped())
		}
		go func() {
			time.Sleep(time.Second) // the clock moves only when the queue is empty
			_ = w.Close()
		}()
		if text, _ := io.ReadAll(r); string(text) != "first\n"+strings.Repeat(line, 1024)+"gap 6\n" {
			t.Errorf("the reader got %d bytes: %.20q", len(text), text)
		}
		fmt.Fprintln(q, "the reader has gone")
		if q.Flush(time.Second); q.Dropped() != 7 {
			t.Errorf("dropped %d", q.Dropped())
		}
	})
}
