package wait

import "errors"

// ErrAbandoned is the cause of a context that ends because a client has closed its side of the
// connection. What has not begun must not run. What has begun runs to its end, because the client
// may still read the reply.
var ErrAbandoned = errors.New("the client has closed its side of the connection")

// Client is the one who waits for a command. Only its own goroutine may call Watch and ReadAhead.
type Client interface {
	// Addr returns the client's address, or "".
	Addr() string
	// Watch comes before a long wait. Until stop is called, the command's context ends if the client
	// leaves. That costs too much for each command.
	Watch() (stop func())
	// ReadAhead is Watch for a command that goes on if its client leaves. Both let the front end
	// find the renewals that wait behind the command.
	ReadAhead() (stop func())
}

// Nobody is the Client of a node's own commands.
type Nobody struct{}

// Addr implements Client.
func (Nobody) Addr() string { return "" }

// Watch implements Client.
func (Nobody) Watch() (stop func()) { return func() {} }

// ReadAhead implements Client.
func (Nobody) ReadAhead() (stop func()) { return func() {} }
