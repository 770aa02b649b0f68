package http

import (
	"log"
	"log/slog"
	"regexp"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/logging"
)

// errorLog takes the lines of net/http, which has no other way to report its errors. Anybody who
// reaches the port can cause them.
type errorLog struct{ limited *slog.Logger }

func newErrorLog(to *slog.Logger) *log.Logger { return log.New(errorLog{logging.Limit(to)}, "", 0) }

// hungUp matches the errors of a connection that a load balancer only opens to probe the port.
var hungUp = regexp.MustCompile(`(: EOF|connection reset by peer|i/o timeout|closed network connection)$`)

func (l errorLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	switch cause, handshake := strings.CutPrefix(text, "http: TLS handshake error from "); {
	case !handshake:
		l.limited.Warn("error on the HTTP port", "error", text)
	case !hungUp.MatchString(cause):
		client, cause, _ := strings.Cut(cause, ": ")
		l.limited.Warn("TLS failed on the HTTP port", "client", client, "error", cause)
	}
	return len(line), nil
}
