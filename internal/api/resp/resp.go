// Package resp is the port on which clients speak the Redis protocol, RESP2 and RESP3. Package
// command defines the commands. A dispatcher (internal/dispatch) checks them, and passes them to
// its backend.
//
//	srv, err := resp.Listen(resp.Config{Addr: ":7379"}, dispatcher)
//	if err != nil { … }
//	go func() { done <- srv.Serve() }()
//	…
//	err = srv.Close() // stops accepting, finishes what is running, closes, waits
//
// # A connection
//
// Each connection has one goroutine, the session. In a loop, it reads, parses all complete commands
// in the buffer, gives them to the dispatcher, renders the replies in order, and flushes. Data
// commands reach the backend together, so that the backend can begin all of them before it waits
// for the first. The session itself answers PING, HELLO, CLIENT and the other commands about the
// connection. Before a command about the node, such as INFO, the session runs the data commands
// that precede it.
//
// # What a client can cost
//
// The memory for a command grows with the bytes that have arrived, not with the lengths that the
// client announces. A value over the limit is refused, and the connection stays open. After a
// length over 64 MiB, or anything else that breaks the protocol, the client gets an error and is
// disconnected. If a client leaves MaxPendingBytes of replies unread, the server runs no more
// commands of it, but goes on reading them (ahead.go); see also WriteTimeout. All clients share one
// memory budget (session.weigh). A client that has not logged in may send only short commands, and
// is disconnected after 10 s (login.go). A full server still lets administrators in (reserve.go). A
// panic closes only the connection on which it happened.
//
// Begin with server.go, which accepts connections, and session.go, which answers commands. Package
// wire reads and writes the protocol. sentinel.go has the second port, which answers as a Sentinel.
package resp

import (
	"cmp"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// Version is the version of Redis that clients are told. With 8, some clients would use commands
// that do not exist here.
const Version = "7.4.0"

// Config says how to serve. Zero fields mean the defaults.
type Config struct {
	Addr string // host:port; default 127.0.0.1:7379
	// Network has the port. Nil: the network of the machine.
	Network network.Network

	// TLS of the port. Nil: none.
	TLS *tls.Config
	// PlainAddr is a second address, without TLS: host:port, or unix:///PATH. Empty: there is none.
	PlainAddr string

	// Certified: TLS accepts only clients with a valid certificate. dispatch.Config.LocalOnly does
	// not apply to them.
	Certified bool

	// Zone is what HELLO reports as availability_zone, as Valkey does. Empty: the field is left
	// out.
	Zone string
	// Others reaches the clients of the other nodes. Nil: there are none.
	Others Others

	// MaxClients bounds the connections. Default 10,000, as in Redis. An idle connection takes
	// about 30 KiB.
	MaxClients int

	// MaxValueBytes limits values. A longer argument is refused, and the connection stays open.
	MaxValueBytes int
	// CPUSlots limits how many connections parse commands with very many arguments at the same
	// time, so that short commands do not wait for a processor.
	CPUSlots *cpulimit.Limiter
	// MaxCommandBytes limits all arguments of one command together, with 24 bytes of overhead for
	// each, because a command is one entry of the log. Default 32 MiB, or more if a value of
	// MaxValueBytes needs more.
	MaxCommandBytes int

	// MaxPendingBytes limits the unread replies of a client. At the limit, the server runs no more
	// commands of the client, and keeps its input within dispatch.Config.ClientMemory. Default 32
	// MiB.
	MaxPendingBytes int
	// WriteTimeout is the time after which a client is disconnected if it reads none of its waiting
	// replies. Default: a minute, but only if more than 8 MiB wait or ClientMemory is half taken.
	WriteTimeout time.Duration
	// DrainTimeout is how long Close waits before it cancels running commands. Default 10 s.
	DrainTimeout time.Duration

	Logger *slog.Logger // default slog.Default()
}

const (
	defaultMaxCommandBytes = 32 << 20
	defaultMaxPendingBytes = 32 << 20
	defaultWriteTimeout    = time.Minute
	// sparedBytes and defaultWriteTimeout are the soft limit that Redis has for subscribers.
	sparedBytes = 8 << 20
)

func (c Config) withDefaults() Config {
	c.Addr = cmp.Or(c.Addr, "127.0.0.1:7379")
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, command.DefaultMaxValueBytes)
	c.MaxClients = cmp.Or(max(c.MaxClients, 0), 10_000)
	c.MaxCommandBytes = cmp.Or(c.MaxCommandBytes, defaultMaxCommandBytes)
	c.MaxPendingBytes = cmp.Or(c.MaxPendingBytes, defaultMaxPendingBytes)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, defaultWriteTimeout)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 10*time.Second)
	// A command with one key and the largest value must always fit.
	c.MaxCommandBytes = max(c.MaxCommandBytes, c.MaxValueBytes+command.MaxKeyBytes+1<<10)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

// Stats has counters since Listen, for metrics and INFO.
type Stats struct {
	Clients    int // connected now
	MaxClients int
	Accepted   uint64 // connections accepted
	Rejected   uint64 // connections refused because of MaxClients
	Evicted    uint64 // connections closed because of ClientMemory
	Memory     int64  // bytes of ClientMemory that are taken now
	Commands   uint64 // commands parsed, including refused ones
	PerSecond  int64  // commands in the last second
	Errors     uint64 // error replies; ResetStats clears Errors, Hits and Misses
	Hits       uint64 // keys that GET, GETDEL, GETEX, GETSET and MGET have found
	Misses     uint64 // keys that these commands have not found
	BytesIn    uint64
	BytesOut   uint64
	Blocked    int // clients that wait in a blocking command
}
