// Package logging keeps a log from doing harm. Limit bounds the lines that unauthenticated clients
// can cause, and a Queue lets a node go on while nobody reads its output.
//
//	limited := logging.Limit(log)     // one for each port
//	limited.Warn("refused a connection", "from", addr)
package logging

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// A message may appear burst times at once, and then once in each interval.
	burst    = 3
	interval = 20 * time.Second
	// maxMessages is how many messages have an allowance of their own. All further ones share one.
	maxMessages = 32
)

// Limit returns a logger for events that anybody who reaches a port can cause. It passes each
// message to log three times at once, and then once in 20 s. A line that follows omitted ones
// counts them in more_since_last_line. What varies belongs into the attributes, not into the
// message.
func Limit(log *slog.Logger) *slog.Logger {
	return slog.New(limited{log.Handler(), &allowances{byKind: map[kind]*allowance{}}})
}

type limited struct {
	slog.Handler
	allowances *allowances
}

func (l limited) Handle(ctx context.Context, r slog.Record) error {
	omitted, ok := l.allowances.take(kind{r.Level, r.Message})
	if !ok {
		return nil
	}
	if omitted > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("more_since_last_line", omitted))
	}
	return l.Handler.Handle(ctx, r)
}

func (l limited) WithAttrs(attrs []slog.Attr) slog.Handler {
	return limited{l.Handler.WithAttrs(attrs), l.allowances}
}

func (l limited) WithGroup(name string) slog.Handler {
	return limited{l.Handler.WithGroup(name), l.allowances}
}

// kind includes the level, so that debug lines cannot crowd out warnings.
type kind struct {
	level   slog.Level
	message string
}

type allowances struct {
	mu     sync.Mutex
	byKind map[kind]*allowance
}

type allowance struct {
	full    time.Time // when the whole burst is available again
	omitted int
}

// take reports whether a line may be written, and how many were omitted before it.
func (s *allowances) take(k kind) (omitted int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKind[k] == nil && len(s.byKind) >= maxMessages {
		k.message = ""
	}
	a := s.byKind[k]
	if a == nil {
		a = new(allowance)
		s.byKind[k] = a
	}
	now := time.Now()
	owed := max(a.full.Sub(now), 0)
	if owed > (burst-1)*interval {
		a.omitted++
		return 0, false
	}
	omitted, a.omitted, a.full = a.omitted, 0, now.Add(owed+interval)
	return omitted, true
}
