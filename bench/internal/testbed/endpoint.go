package testbed

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig"
)

// requestTimeout limits connecting, and each request that sets a cluster up.
const requestTimeout = 10 * time.Second

// Endpoint is what a client needs to reach a node. On a bare cluster, only Addr is set.
type Endpoint struct {
	Addr           string
	TLS            *tls.Config
	User, Password string

	token    string // of etcd; replaces User and Password
	machines *netns.Network
}

// Dial returns a connection for the Redis protocol, after the handshake and the login.
func (e Endpoint) Dial(ctx context.Context) (net.Conn, error) {
	conn, err := e.connect(ctx, e.Addr)
	if err != nil {
		return nil, err
	}
	if e.TLS != nil {
		conn = tls.Client(conn, e.TLS)
	}
	if e.User != "" {
		if _, err := exchange(conn, "AUTH", e.User, e.Password); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// DialEtcd returns a client of etcd's API that uses only this node.
func (e Endpoint) DialEtcd() (*etcd.Client, error) {
	config := etcd.Config{Endpoints: []string{e.Addr}, TLS: e.TLS, Token: e.token, DialTimeout: requestTimeout, Logger: zap.NewNop()}
	if e.token == "" {
		config.Username, config.Password = e.User, e.Password
	}
	if e.machines != nil {
		config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(e.connect)}
	}
	return etcd.New(config)
}

// DialEtcd is Endpoint.DialEtcd for a node of a bare cluster.
func DialEtcd(addr string) (*etcd.Client, error) { return Endpoint{Addr: addr}.DialEtcd() }

// Do sends one command on a new connection.
func (e Endpoint) Do(ctx context.Context, args ...string) (rig.Reply, error) {
	conn, err := e.Dial(ctx)
	if err != nil {
		return rig.Reply{}, err
	}
	defer func() { _ = conn.Close() }() // no reply is awaited
	return exchange(conn, args...)
}

func (e Endpoint) connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if e.machines != nil {
		return e.machines.Dial(ctx, netns.Hosts-1, addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// exchange sends a command on an idle connection, and returns its reply.
func exchange(conn net.Conn, args ...string) (rig.Reply, error) {
	if err := conn.SetDeadline(time.Now().Add(requestTimeout)); err != nil {
		return rig.Reply{}, err
	}
	command := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(arg), arg)
	}
	if _, err := conn.Write(command); err != nil {
		return rig.Reply{}, err
	}
	reply, err := rig.ReadReply(bufio.NewReader(conn))
	if err != nil {
		return rig.Reply{}, err
	}
	if reply.Kind() == '-' {
		return rig.Reply{}, fmt.Errorf("%s: %s", args[0], reply.Text)
	}
	return reply, conn.SetDeadline(time.Time{})
}
