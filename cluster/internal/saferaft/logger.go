package saferaft

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatWindow is how long identical warnings are suppressed.
const repeatWindow = 10 * time.Minute

// slogSink sends a library's log to slog.
type slogSink struct {
	log *slog.Logger

	mu     sync.Mutex
	warned map[string]time.Time // when each warning was last logged
}

// NewLogger returns a logger for raft or memberlist.
func NewLogger(log *slog.Logger, name string) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: name, Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&slogSink{log: log.With("component", name), warned: map[string]time.Time{}})
	return l
}

// slogLevel moves the libraries' messages to the debug level. This program itself logs what
// operators need to know, and only once: raft would say several times a second that a peer is down.
// There are two exceptions. The chaos test needs the message about a won election, to check that
// each term has only one leader. And nothing else reports a failed snapshot.
func slogLevel(level hclog.Level, msg string) slog.Level {
	switch {
	case msg == "election won":
		return slog.LevelInfo
	case level == hclog.Error && strings.Contains(msg, "snapshot"):
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

func (a *slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slogLevel(level, msg)
	if !a.log.Enabled(context.Background(), to) || (to == slog.LevelWarn && !a.isNew(msg)) {
		return
	}
	for i := 1; i < len(args); i += 2 {
		if f, ok := args[i].(hclog.Format); ok && len(f) > 0 {
			if layout, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(layout, f[1:]...)
			}
		}
	}
	a.log.Log(context.Background(), to, msg, args...)
}

// isNew returns false if the same warning was logged within repeatWindow.
func (a *slogSink) isNew(msg string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if last, known := a.warned[msg]; known && time.Since(last) < repeatWindow {
		return false
	}
	a.warned[msg] = time.Now()
	return true
}
