package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Connection has the flags of the commands that are clients of a cluster.
type Connection struct {
	Addrs      []string      // addresses of one cluster, or of the nodes to which the command applies
	addrsGiven bool          // Addrs is from the command line
	Database   int           // from --db, or from a URL in --addr
	Timeout    time.Duration // how long to wait for an answer
	// SingleAttempt lets a single attempt take as long as Timeout. A change of the membership may
	// have to wait for an election, and giving up earlier would only hide its outcome.
	SingleAttempt bool
	OneNode       bool // the command concerns a single node, which the user must name with --addr
	OnKeys        bool // the command works on the keys of one database, and gets the flag --db
	Output
	tls      bool
	tlsFiles struct{ ca, cert, key string }
	user     string
	password PasswordFile
	fallback string       // see client.Options.FallbackPassword
	target   input.Target // all that --addr says
	namesDB  bool         // a URL in --addr ends in a number, which may be 0
	// dialer is nil on this machine; see Computer.
	dialer func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Register adds the flags, with --output if tables is true.
func (c *Connection) Register(cmd *cobra.Command, tables bool) {
	c.Addrs, c.Timeout = []string{"127.0.0.1:7379"}, cmp.Or(c.Timeout, 10*time.Second)
	f := cmd.Flags()
	f.Var(c.addresses(), "addr", "RESP addresses of the cluster: host, host:port, redis://… or rediss://…; RAFTCASK_ADDR replaces the default")
	if c.OnKeys {
		f.Var(flagset.Count(&c.Database, 0, input.Databases-1), "db", "`number` of the database; redis://host/1 in --addr names one too")
	}
	f.Var(flagset.Name(&c.user), "user", "`name` to log in with (default: the user default)")
	f.Var(flagset.Path(&c.password.Path), "password-file", "`file` with the password; RAFTCASK_PASSWORD is the password itself")
	f.BoolVar(&c.tls, "tls", false, "connect with TLS")
	f.Var(flagset.Path(&c.tlsFiles.ca), "tls-ca", "`file` with the authority that signed the nodes' certificates (default: those of the system)")
	f.Var(flagset.Path(&c.tlsFiles.cert), "tls-cert", "`file` with a certificate for this client")
	f.Var(flagset.Path(&c.tlsFiles.key), "tls-key", "`file` with the private key of that certificate")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return c.load(cmd) }
	f.Var(flagset.Duration(&c.Timeout), "timeout", "how long to wait for an answer")
	if tables {
		c.Output.Register(cmd)
	}
}

// addresses is the value of --addr, which may be given repeatedly.
func (c *Connection) addresses() pflag.Value {
	var given []string
	return flagset.New(&c.Addrs, flagset.ListKind, func(text string) (_ []string, err error) {
		given, c.namesDB = append(given, text), c.namesDB || databaseInURL.MatchString(text)
		c.target, err = input.ParseTarget(strings.Join(given, ","))
		return c.target.Addrs, err
	}, func(list []string) string { return strings.Join(list, ",") })
}

var databaseInURL = regexp.MustCompile(`://[^/,]*/\d`)

// DatabaseInAddr returns the database that a URL in --addr or RAFTCASK_ADDR names, if one does.
func (c *Connection) DatabaseInAddr() (db int, named bool) { return c.target.Database, c.namesDB }

// load completes the flags from the environment and the client's file. The login in a URL overrides
// the variables, and --user and --password-file override the URL.
func (c *Connection) load(cmd *cobra.Command) error {
	f, url := cmd.Flags(), &c.target
	c.addrsGiven = f.Changed("addr")
	userGiven, passwordGiven := f.Changed("user"), f.Changed("password-file")
	if on := ComputerOf(cmd.Context()); !on.IsReal() { // it lacks the variables and the files of this machine
		c.dialer = func(ctx context.Context, _, addr string) (net.Conn, error) { return on.Network.Dial(ctx, addr) }
		c.password.Text = url.Password
		return nil
	}
	env, err := input.ClientEnv(flagset.Overridden(f)...)
	if err != nil {
		return Usagef("%v", err)
	}
	if err := flagset.LoadEnvironment(f, accessVariables(env.Lookup)); err != nil {
		return err
	}
	if !f.Changed("db") {
		c.Database = url.Database
	} else if c.OnKeys && c.addrsGiven && c.namesDB && c.Database != url.Database {
		return Usagef("--db %d contradicts database %d in --addr: leave one of them out", c.Database, url.Database)
	}
	password, err := env.Password(c.password.Path)
	if err != nil {
		return Usagef("%s: %v", c.password.Source(), err)
	}
	if password.Flaw != nil {
		Say(cmd.ErrOrStderr(), "%s: %v; it is sent as it is", c.password.Source(), password.Flaw)
	}
	if passwordGiven {
		url.Password = ""
	}
	user, password := url.Login(c.user, password)
	if !userGiven {
		c.user = user
	}
	c.password.Text, c.fallback, c.tls = password.Text, password.Verbatim, c.tls || url.TLS
	return nil
}

// accessVariables limits a lookup to the variables that say how to reach a cluster.
func accessVariables(getenv func(string) (string, bool)) func(string) (string, bool) {
	return func(name string) (string, bool) {
		if !strings.HasPrefix(name, flagset.Variable("tls")) && name != flagset.Variable("addr") && name != flagset.Variable("user") && name != flagset.Variable("password-file") {
			return "", false
		}
		return getenv(name)
	}
}

// secure returns the SDK's TLS configuration, nil without TLS.
func (c *Connection) secure() (*tls.Config, error) {
	files := c.tlsFiles
	if !c.tls && files.ca == "" && files.cert == "" {
		return nil, nil
	}
	cfg, err := client.LoadTLS(files.ca, files.cert, files.key)
	if err != nil {
		return nil, Usagef("--tls-ca, --tls-cert, --tls-key: %v", err)
	}
	return cfg, nil
}

// hintAfter is how long a command waits for a connection before it asks the user whether a node is
// running.
const hintAfter = time.Second

// Command turns a function that asks the cluster through sdk into a command. If tables is true, the
// command prints a table, and gets the flag --output.
func (c *Connection) Command(tables bool, use, short, long string, run func(cmd *cobra.Command, sdk *client.Client, args []string) error) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, RunE: c.Run(run)}
	c.Register(cmd, tables)
	return cmd
}

// Run turns a function that asks the cluster through sdk into one that cobra can run.
func (c *Connection) Run(run func(cmd *cobra.Command, sdk *client.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		only := ""
		if c.OneNode {
			if only = c.Addrs[0]; len(c.Addrs) > 1 || !c.addrsGiven {
				return Usagef("%s: name the node, and no other, with --addr", cmd.Name())
			}
		}
		sdk, err := c.Dial(only)
		if err != nil {
			return err
		}
		defer func() { _ = sdk.Close() }() // everything was answered
		stopHint := c.hintIfUnreachable(cmd.ErrOrStderr(), sdk)
		defer stopHint()
		return run(cmd, sdk, args)
	}
}

// hintIfUnreachable tells the user if no node has been reached after hintAfter, because the SDK
// itself prints nothing. One failure for each address says little: this machine may have stalled.
// No hint is written after stop has returned.
func (c *Connection) hintIfUnreachable(to io.Writer, sdk *client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var hint sync.WaitGroup
	hint.Go(func() {
		for wait.For(ctx, hintAfter) && sdk.Stats().Dials == 0 {
			if sdk.Stats().FailedDials > uint64(len(c.Addrs)) {
				Say(to, "%s cannot be reached: is the node running, and does it know your login? \"raftcask dev\" starts a cluster; still trying", strings.Join(c.Addrs, ","))
				return
			}
		}
	})
	return func() {
		cancel()
		hint.Wait()
	}
}

// Dial returns a client of the cluster. The client connects when it is first used, and prefers the
// leader. If the address of one node is given, every connection goes to this node, which forwards
// commands to the leader.
func (c *Connection) Dial(only string) (*client.Client, error) {
	options, err := c.Options()
	if err != nil {
		return nil, err
	}
	if only != "" {
		options.Addrs = []string{only}
		options.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, only)
		}
	}
	if c.SingleAttempt {
		options.AttemptTimeout = c.Timeout
	}
	return client.New(options)
}

// Options returns what the flags say about the addresses, the login and TLS.
func (c *Connection) Options() (client.Options, error) {
	secure, err := c.secure()
	if err != nil {
		return client.Options{}, err
	}
	options := client.Options{
		Addrs: c.Addrs, Database: c.Database, Timeout: c.Timeout, ClientName: "raftcask-cli", TLS: secure,
		Username: c.user, Password: c.password.Text, FallbackPassword: c.fallback, Dialer: c.dialer,
	}
	return options, nil
}
