package node

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

// Config has the settings of a node. Only Dir is required. Errors and logs name a setting as
// "raftcask serve" has it: Dir is --data, Addr is --gossip-addr, and Secret is RAFTCASK_SECRET.
type Config struct {
	// Dir is the data directory. It is created if it does not exist.
	Dir string

	// Addr is the host:port at which other nodes find this one, by TCP and UDP. Raft gets a free
	// port on the same host; behind a firewall, choose that port with the setting "peer-addr". The
	// default is a free port on loopback. A new node is named after its Addr, unless the setting
	// "id" names it.
	Addr string
	// Join has the Addr of all nodes, and may be the same list for each. A new node with Join waits
	// until a cluster admits it, or until Node.Init creates one. A node without Join stands alone:
	// it serves at once, and admits no other node.
	Join []string

	// Secret is the text from "raftcask secret". All nodes need the same one. A node without a
	// secret listens only on loopback.
	Secret string
	// Password is that of the user default. If it differs from that of the node's last start, it
	// replaces the cluster's. Without one, only clients on the nodes' own machines get in.
	Password string

	// Settings has any other settings, by their names in the configuration file, such as
	// "max-memory": "512MiB". The setting "config" names such a file. Unless they are set,
	// "resp-addr" and "http-addr" are free ports on loopback, and "log-level" is "warn".
	Settings map[string]string

	// Client has the options of Node.Client, except for Addrs and Dialer. Without a user and a
	// password, it logs in with Password. With the setting "tls-cert", it needs TLS.
	Client client.Options
	// Logger gets the node's log, and must not block. The default writes to standard error, as the
	// settings "log-level" and "log-format" say.
	Logger *slog.Logger

	adjust func(*settings.Options) // for tests; may be nil
}

// options checks the settings. The function flushLog waits a moment for lines that are not written.
func (c *Config) options() (_ *settings.Options, flushLog func(), _ error) {
	o, flags := new(settings.Options), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	o.Register(flags)
	if err := c.set(flags); err != nil {
		return nil, nil, err
	}
	useDefaults(o, flags)
	if err := c.check(o); err != nil {
		return nil, nil, err
	}
	variables := map[string]string{flagset.SecretVariable: c.Secret, flagset.PasswordVariable: c.Password}
	if err := o.Complete(flags, func(name string) string { return variables[name] }); err != nil {
		return nil, nil, err
	}
	o.Version = version()
	if c.adjust != nil {
		c.adjust(o)
	}
	return o, c.openLog(o, flags), nil
}

// check finds the mistakes that only a Config can have.
func (c *Config) check(o *settings.Options) error {
	unprotected := c.Secret == "" && o.Access.SecretFile == "" && !o.Access.AlsoOpen
	switch {
	case slices.ContainsFunc(c.Join, func(addr string) bool { return strings.TrimSpace(addr) == "" }):
		return errors.New("an address in Config.Join is empty")
	case unprotected && !server.Loopback(o.Gossip.Bind):
		return fmt.Errorf("a node without a secret listens only on loopback, not on %s: give all nodes the output of \"raftcask secret\" in Config.Secret", o.Gossip.Bind)
	case len(c.Client.Addrs) > 0 || c.Client.Dialer != nil:
		return errors.New("the client in Config.Client reaches only this node: leave out Addrs and Dialer, or use client.New")
	case (o.ClientTLS.Cert == "") != (c.Client.TLS == nil) && !o.Optional.TLS:
		return errors.New("the setting tls-cert and Config.Client.TLS belong together: client.LoadTLS makes the latter")
	}
	return nil
}

// set sets the flags from the fields, from Settings, and last from the file.
func (c *Config) set(flags *pflag.FlagSet) error {
	given := map[string]string{}
	maps.Copy(given, c.Settings)
	for _, field := range [][3]string{{"Dir", "data", c.Dir}, {"Addr", "gossip-addr", c.Addr}, {"Join", "join", strings.Join(c.Join, ",")}} {
		name, setting, value := field[0], field[1], field[2]
		if value == "" {
			continue
		}
		if _, twice := given[setting]; twice {
			return fmt.Errorf("the setting %s is Config.%s: give only one of them", setting, name)
		}
		given[setting] = value
	}
	for _, setting := range slices.Sorted(maps.Keys(given)) {
		if err := flagset.Set(flags, setting, given[setting]); err != nil {
			return err
		}
	}
	if err := flagset.LoadSettings(flags, func(string) (string, bool) { return "", false }); err != nil {
		return err
	}
	if !flags.Changed("data") {
		return errors.New("a data directory is needed in Config.Dir")
	}
	return nil
}

// useDefaults replaces those defaults of a server that would get in the way of its host.
func useDefaults(o *settings.Options, flags *pflag.FlagSet) {
	const free = "127.0.0.1:0"
	unlessSet := func(setting string, field *string, value string) {
		if !flags.Changed(setting) {
			*field = value
		}
	}
	unlessSet("resp-addr", &o.Resp.Bind, free)
	unlessSet("http-addr", &o.HTTP.Bind, free)
	unlessSet("gossip-addr", &o.Gossip.Bind, free)
	gossipHost, _, _ := net.SplitHostPort(o.Gossip.Bind) // the flag has checked it
	unlessSet("peer-addr", &o.Peer.Bind, net.JoinHostPort(gossipHost, "0"))
	if advertisedHost, _, _ := net.SplitHostPort(o.Gossip.Advertise); advertisedHost != "" {
		unlessSet("peer-advertise", &o.Peer.Advertise, net.JoinHostPort(advertisedHost, "0"))
	}
	unlessSet("log-level", &o.LogLevel, "warn")
}

// logFlushTime is how long Start and Close wait for a standard error that nobody reads.
const logFlushTime = time.Second

// openLog gives o its logger, and logs the warnings about the settings.
func (c *Config) openLog(o *settings.Options, flags *pflag.FlagSet) (flush func()) {
	flush, o.Logger = func() {}, c.Logger
	switch {
	case c.Logger == nil:
		stderr := logging.NewQueue(os.Stderr)
		o.Logger, o.DroppedLogLines = settings.NewLogger(stderr, o.LogLevel, o.LogFormat), stderr.Dropped
		flush = func() { stderr.Flush(logFlushTime) }
	case flags.Changed("log-level") || flags.Changed("log-format"):
		o.Warnf("log-level and log-format have no effect beside Config.Logger")
	}
	for _, warning := range o.Warnings {
		o.Logger.Warn(warning)
	}
	return flush
}

// version returns the version of this module in the program, for the status of the cluster.
func version() string {
	const module = "github.com/raftcask/raftcask"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append(info.Deps, &info.Main) {
			if m.Path == module {
				return m.Version
			}
		}
	}
	return "(devel)"
}
