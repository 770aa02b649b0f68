package harness

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial func(ctx context.Context, network, addr string) (net.Conn, error)

// Access says how a client gets into a cluster. The zero value uses neither TLS nor a login.
type Access struct {
	TLS            *tls.Config // needs a ServerName
	User, Password string      // without a password there is no login; the user defaults to "default"
}

// Wrap returns a Dial whose connections have passed Enter.
func (a Access) Wrap(dial Dial) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return a.Enter(ctx, conn)
	}
}

// Enter starts TLS on a new connection, and logs in with AUTH. If that fails, it closes the
// connection. The error of a refused login wraps a RedisError.
func (a Access) Enter(ctx context.Context, conn net.Conn) (net.Conn, error) {
	if a == (Access{}) {
		return conn, nil
	}
	abandon := func() { _ = conn.Close() } // no command was sent
	stop := context.AfterFunc(ctx, abandon)
	entered, err := a.greet(conn)
	inTime := stop()
	if !inTime {
		return nil, ctx.Err()
	}
	if err != nil {
		abandon()
		return nil, err
	}
	return entered, nil
}

func (a Access) greet(conn net.Conn) (net.Conn, error) {
	if a.TLS != nil {
		secured := tls.Client(conn, a.TLS)
		if err := secured.Handshake(); err != nil {
			return nil, fmt.Errorf("start TLS: %w", err)
		}
		conn = secured
	}
	if a.Password == "" {
		return conn, nil
	}
	if _, err := conn.Write(Encode(a.Auth()...)); err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}
	reply, err := NewRedis(conn).Receive() // nothing follows the reply, so its buffer can be dropped
	if refusal, refused := reply.(RedisError); refused {
		err = refusal
	}
	if err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}
	return conn, nil
}

// Auth returns the command that logs in.
func (a Access) Auth() []string { return []string{"AUTH", cmp.Or(a.User, "default"), a.Password} }
