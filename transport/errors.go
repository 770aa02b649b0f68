package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
)

// ErrNotSent marks a call whose request has reached no handler, and never will. So the caller can
// safely send the request again.
var ErrNotSent = errors.New("the request reached no handler")

// RemoteError is the error of the handler that answered a call.
type RemoteError struct{ Text string }

// Error returns the handler's text.
func (e *RemoteError) Error() string { return e.Text }

// notSent marks an error as ErrNotSent, unless it is one already.
func notSent(cause error) error {
	if errors.Is(cause, ErrNotSent) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrNotSent, cause)
}

// refused logs a refused connection. A refused node tries again for ever, so the lines are limited.
func (p *Peer) refused(level slog.Level, from net.Addr, reason string, args ...any) {
	p.refusals.Log(context.Background(), level, "refused a connection on the peer port", append(args, "from", from.String(), "reason", reason)...)
}
