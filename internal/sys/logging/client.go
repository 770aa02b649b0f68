package logging

import (
	"context"
	"net"
)

type clientKey struct{}

// WithClient returns a context for the commands of the client at an address, so that reports on
// these commands can name it.
func WithClient(ctx context.Context, addr net.Addr) context.Context {
	return context.WithValue(ctx, clientKey{}, addr)
}

// Client returns the address that WithClient was given, or "".
func Client(ctx context.Context) string {
	if addr, ok := ctx.Value(clientKey{}).(net.Addr); ok {
		return addr.String()
	}
	return ""
}
