package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/sys/logging"
)

// auditFlushTimeout is how long a command waits for its line in the audit log. So the line is
// normally in the file before the command runs. If the file hangs, commands go on: an operator must
// be able to remove a node or a user even then. Their lines wait in a queue, and go to the log when
// the queue is full.
const auditFlushTimeout = 100 * time.Millisecond

// auditFile is a file that grows by one line for each event. The file is opened again for each
// event, because a program that rotates logs may move it away.
type auditFile struct {
	path    string
	log     *slog.Logger // receives what cannot be written to the file
	limited *slog.Logger // the same for failed logins, which unauthenticated clients can cause
	queue   *logging.Queue
	lines   logging.Lines // only the queue's goroutine uses it, after newAuditLog
}

// newAuditLog returns a logger that records who has changed what, and a function that counts the
// lines that its file has not got.
func newAuditLog(path string, log *slog.Logger) (_ *slog.Logger, dropped func() uint64, _ error) {
	if path == "" {
		return log, nil, nil
	}
	a := &auditFile{path: path, log: log, limited: logging.Limit(log)}
	a.queue = logging.NewQueue(writerFunc(a.store))
	if info, err := os.Stat(path); err != nil || info.Mode()&fs.ModeNamedPipe == 0 { // a pipe may have no reader yet
		if err := a.append(nil); err != nil {
			return nil, nil, fmt.Errorf("--audit-log: %w", err)
		}
	}
	plain := func(groups []string, attr slog.Attr) slog.Attr {
		if len(groups) == 0 && (attr.Key == slog.LevelKey || attr.Key == slog.MessageKey) {
			return slog.Attr{} // the same in all lines
		}
		return attr
	}
	return slog.New(slog.NewJSONHandler(a, &slog.HandlerOptions{ReplaceAttr: plain})), a.queue.Dropped, nil
}

func (a *auditFile) append(line []byte) error {
	file, err := os.OpenFile(a.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	a.lines.Reopened(file)
	if len(line) > 0 { // a full disk must not keep the node from starting
		_, err = a.lines.Write(line)
	}
	return errors.Join(err, file.Close())
}

// Write implements io.Writer. It gets complete lines.
func (a *auditFile) Write(line []byte) (int, error) {
	if !a.queue.Add(line) {
		a.divert(line, errors.New("the file has hung for too long"))
	}
	a.queue.Flush(auditFlushTimeout)
	return len(line), nil
}

// store takes a line from the queue.
func (a *auditFile) store(line []byte) (int, error) {
	if err := a.append(line); err != nil {
		a.divert(line, err)
		return 0, err
	}
	return len(line), nil
}

// divert writes a line to the log instead of the file.
func (a *auditFile) divert(line []byte, cause error) {
	log := a.log
	if bytes.Contains(line, []byte(`"event":"failed login"`)) {
		log = a.limited
	}
	log.Error("cannot write to the audit log", "error", cause, "line", string(line))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// countDropped registers the metric for one of the logs. The function dropped may be nil.
func countDropped(registry prometheus.Registerer, log string, dropped func() uint64) {
	if dropped == nil {
		return
	}
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "raftcask_log_lines_dropped_total", ConstLabels: prometheus.Labels{"log": log},
		Help: "Lines dropped from the log (main) or from --audit-log (audit), because writing hung or failed.",
	}, func() float64 { return float64(dropped()) }))
}
