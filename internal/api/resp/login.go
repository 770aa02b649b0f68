package resp

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// These constants limit what a client can cost before it has logged in. Package wire has more such
// limits.
const (
	loginTimeout       = 10 * time.Second
	maxUnauthenticated = 1000 // at a time; tests change Server.maxUnauthenticated
)

// userChanged applies a change of the client's user to the connection.
func (c *session) userChanged() {
	_, unauthenticated := c.client.Unauthenticated()
	c.parser.Unauthenticated = unauthenticated
	if !unauthenticated && c.unauthenticated.Load() {
		c.srv.logins.Note()
	}
	c.setUnauthenticated(unauthenticated)
	if c.recheck = true; c.listener.Follows() {
		c.conn.nudge()
	}
	c.profile.change(func(info *clientInfo) { info.user = c.client.User() })
}

func (c *session) setUnauthenticated(yes bool) {
	switch {
	case c.unauthenticated.Swap(yes) == yes:
	case yes:
		c.srv.unauthenticated.Add(1)
	default:
		c.srv.unauthenticated.Add(-1)
	}
}

// handshake runs the TLS handshake, if the port uses TLS. Until it succeeds, the client counts as
// not logged in, even if it needs no password.
func (c *session) handshake() error {
	secure, ok := c.conn.Conn.(*tls.Conn)
	if !ok {
		return nil
	}
	err := c.conn.readUntil(time.Now().Add(loginTimeout), false)
	if err == nil {
		err = secure.HandshakeContext(c.srv.ctx)
	}
	if err != nil {
		// A probe of the port, or a server that closes, is no mistake with TLS.
		if _, lost := errors.AsType[*net.OpError](err); !c.srv.closed() && !errors.Is(err, io.EOF) && (!lost || isAlert(err)) {
			c.srv.limitedLog.Warn("the TLS handshake with a Redis client has failed", "client", c.conn.RemoteAddr(), "error", err)
		}
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			_, _ = io.WriteString(plain.Conn, needsTLS)
			linger(c.srv.open, plain.Conn, time.Now().Add(lingerTime))
		}
		return fmt.Errorf("TLS: %w", err)
	}
	if c.srv.dispatcher.Transition().WantsCertificates() {
		c.client.NoteCertificate(len(secure.ConnectionState().VerifiedChains) > 0)
		c.client.Look()
	}
	c.userChanged()
	return nil
}

// needsTLS is the answer to a client without TLS, and the SDK knows its words. redis-py takes
// NOAUTH for a failure of the connection, and tries its next Sentinel. After ERR it would give up.
const needsTLS = "-NOAUTH this port needs TLS\r\n"

// isAlert reports whether the client has ended the handshake with a reason, such as a certificate
// that it does not trust.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// Local reports whether a client runs on this machine. The arguments are the address of the client,
// and the address to which the client has connected.
func Local(remote, own string) bool {
	client, err := netip.ParseAddrPort(remote)
	port, _ := netip.ParseAddrPort(own)
	return err == nil && (client.Addr().Unmap().IsLoopback() || client.Addr() == port.Addr())
}

var (
	errHelloNoAuth = command.Err("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> " +
		"option can be used to authenticate the client and select the RESP protocol version at the same time")
	errNoPassword = command.Err("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
	errVoidLogin  = errors.New("the users have changed since it logged in")
	errNewUsers   = command.NotApplied("the users or their permissions have just changed")
)

// auth answers AUTH [user] password.
func (c *session) auth(args [][]byte) command.Reply {
	user, password := []byte(acl.Default), args[len(args)-1]
	if _, open := c.client.HasUser(acl.Default); open && len(args) == 2 { // a node that is new or lags may lack the password
		c.finishBatch()
		if refused := c.client.AwaitUsers(); refused != nil {
			return *refused
		}
	}
	switch _, open := c.client.HasUser(acl.Default); {
	case len(args) > 3:
		return errSyntax
	case len(args) == 3:
		user = args[1]
	case open:
		return errNoPassword
	}
	c.finishBatch() // the commands before this one run, or are refused, with the rights of the previous user
	if refused := c.client.Login(string(args[0]), string(user), string(password)); refused != nil {
		return *refused
	}
	return command.OK()
}
