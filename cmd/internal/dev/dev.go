// Package dev is "raftcask dev": a whole cluster on this machine, with one process for each node.
//
// dev.go decides where each node listens, and what its command line is. supervisor.go starts the
// processes and watches them. ports.go checks whether the ports are free, and later whether the
// nodes serve.
package dev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/gofrs/flock"
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/logging"
	"github.com/raftcask/raftcask/internal/sys/native"
)

// These are the distances of a node's other ports from its RESP port. Tools depend on them.
const (
	httpPortOffset   = 1000
	peerPortOffset   = 2000
	gossipPortOffset = 3000
	etcdPortOffset   = 4000
)

const (
	// maxNodes is enough for experiments: all nodes share one disk and one CPU.
	maxNodes = 9
	// readyLimit is how long a cluster may take to become ready. A new cluster takes about 2 s. A
	// restart with much data takes longer, because the nodes load their keys.
	readyLimit = 2 * time.Minute
	// stopLimit is how long the nodes may take to stop before they are killed.
	stopLimit = 15 * time.Second
)

type options struct {
	nodes    int
	dir      string
	respPort int
	bind     string
	restart  bool
	etcd     bool
	logLevel string // "": that of the nodes' own settings
}

// New is the subcommand dev.
func New() *cobra.Command {
	o := options{nodes: 3, respPort: 7379, bind: "127.0.0.1"}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a whole cluster on this machine",
		Long: `Run a whole cluster on this machine, for development and tests: one process
per node, on loopback. Node i (0…) listens on RESP port 7379+i, HTTP 8379+i, peer
9379+i and gossip 10379+i; --resp-port shifts all of them. Its data is in DIR/n<i+1>,
with its process id in the file pid and its log in node.log.

When a leader serves, one line that begins with "ready" goes to stdout. Unless
that is a terminal, the line has the addresses and the process id of each node.
Ctrl-C or SIGTERM stops all nodes. RAFTCASK_… variables apply to every node:
see "raftcask serve --help".`,
		RunE: cli.Daemon(func(cmd *cobra.Command, stderr *logging.Queue) error {
			return run(cmd.Context(), o, cmd.OutOrStdout(), stderr)
		}),
	}
	f := cmd.Flags()
	f.Var(flagset.Count(&o.nodes, 1, maxNodes), "nodes", "number of nodes")
	f.Var(flagset.Path(&o.dir), "dir", "directory of the nodes' data (default: a temporary one, removed at the end if all went well)")
	f.Var(flagset.Count(&o.respPort, 1, 65535-gossipPortOffset-maxNodes+1), "resp-port", "RESP port of the first node")
	f.StringVar(&o.bind, "bind", o.bind, "`IP` address where the RESP and HTTP ports listen; 0.0.0.0 in a container")
	f.BoolVar(&o.etcd, "etcd", false, "also serve etcd's API: node i on its RESP port + 4000")
	f.BoolVar(&o.restart, "restart", false, "start a node again when its process ends")
	f.Var(flagset.LogLevel(&o.logLevel), "log-level", "lowest level of messages in the nodes' logs (default info)")
	return cmd
}

// run runs a cluster until ctx ends or no node is left.
func run(ctx context.Context, o options, stdout, stderr io.Writer) error {
	if net.ParseIP(o.bind) == nil {
		return cli.Usagef("dev: --bind %q is not an IP address", o.bind)
	}
	if o.etcd && o.respPort+etcdPortOffset+o.nodes-1 > 65535 {
		return cli.Usagef("dev: --resp-port %d is too high for --etcd, whose ports are %d above", o.respPort, etcdPortOffset)
	}
	if err := checkPorts(o); err != nil {
		return err
	}
	dir, err := directory(o.dir)
	if err != nil {
		return err
	}
	lock := flock.New(filepath.Join(dir, "lock"))
	if free, err := lock.TryLock(); err != nil || !free {
		return errors.Join(fmt.Errorf("%s is in use by another \"raftcask dev\"", dir), err)
	}
	defer func() { _ = lock.Close() }() // the system releases the lock in any case
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program's file, which the nodes run: %w", err)
	}
	if earlier := nodesIn(dir); earlier > o.nodes {
		cli.Say(stderr, "%s has the data of %d nodes, and more than half of a cluster must run: if it doesn't become ready, use --nodes %d", dir, earlier, earlier)
	}
	s := supervisor{program: program, dir: dir, options: o, nodes: layout(dir, o), stdout: logging.NewQueue(stdout), terminal: cli.IsTerminal(stdout), stderr: stderr, exits: make(chan exit, o.nodes)}
	err = s.run(ctx)
	switch {
	case err != nil:
		cli.Say(stderr, "the nodes' logs are in %s", dir)
	case o.dir == "":
		err = os.RemoveAll(dir)
	}
	return err
}

// directory creates the given directory, or a temporary one.
func directory(given string) (string, error) {
	if given == "" {
		dir, err := os.MkdirTemp("", "raftcask-dev-")
		if err != nil {
			return "", fmt.Errorf("create a temporary directory (or give one with --dir): %w", err)
		}
		return dir, nil
	}
	dir, err := filepath.Abs(given)
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return "", fmt.Errorf("--dir: %w", err)
	}
	return dir, nil
}

// nodesIn counts the nodes that have data in dir.
func nodesIn(dir string) int {
	found, err := filepath.Glob(filepath.Join(dir, "n[1-9]", "identity.json"))
	if err != nil {
		return 0 // dir has characters with a special meaning in patterns
	}
	return len(found)
}

// node is one node with its process.
type node struct {
	id, dir                  string
	resp, http, peer, gossip string
	etcd                     string // empty without --etcd

	process *native.Child // nil: it does not run
	pid     int           // of the last process
	logFrom int64         // where the log of this process begins in node.log
}

func (n *node) file(name string) string { return filepath.Join(n.dir, name) }

func layout(dir string, o options) []*node {
	nodes := make([]*node, o.nodes)
	host := o.bind
	if net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	for i := range nodes {
		port := o.respPort + i
		id := fmt.Sprintf("n%d", i+1)
		nodes[i] = &node{
			id: id, dir: filepath.Join(dir, id),
			resp: address(host, port), http: address(host, port+httpPortOffset),
			peer: address("127.0.0.1", port+peerPortOffset), gossip: address("127.0.0.1", port+gossipPortOffset),
		}
		if o.etcd {
			nodes[i].etcd = address(host, port+etcdPortOffset)
		}
	}
	return nodes
}

func address(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// serveArgs is the command line of a node.
func serveArgs(n *node, all []*node, o options) []string {
	args := []string{
		"serve", "--id", n.id, "--data", n.dir,
		"--resp-addr", o.listen(n.resp), "--http-addr", o.listen(n.http), "--resp-advertise", n.resp, "--http-advertise", n.http, "--peer-addr", n.peer, "--gossip-addr", n.gossip,
		"--bootstrap-expect", fmt.Sprint(len(all)), "--started-by-dev",
	}
	if !net.ParseIP(o.bind).IsLoopback() {
		args = append(args, "--insecure", "--http-api", "open") // this concerns only clients, because the nodes use loopback
	}
	if n.etcd != "" {
		args = append(args, "--etcd-addr", o.listen(n.etcd), "--etcd-advertise", n.etcd)
	}
	if o.logLevel != "" {
		args = append(args, "--log-level", o.logLevel)
	}
	var others []string
	for _, m := range all {
		if m.id != n.id {
			others = append(others, m.gossip)
		}
	}
	if len(others) > 0 {
		args = append(args, "--join", strings.Join(others, ","))
	}
	return args
}

// listen returns the address to listen on: the host of --bind with the port of addr.
func (o *options) listen(addr string) string {
	_, port, _ := net.SplitHostPort(addr) // never fails: addr comes from the function address
	return net.JoinHostPort(o.bind, port)
}

// readyLine returns the line for programs that start the cluster: the word "ready", followed by
// name=value words, grouped by node. Tools depend on it. People get a short line, and the table.
func readyLine(dir string, nodes []*node, terminal bool) string {
	if terminal {
		return fmt.Sprintf("ready nodes=%d resp=%s", len(nodes), nodes[0].resp)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "ready nodes=%d dir=%s", len(nodes), dir)
	for _, n := range nodes {
		fmt.Fprintf(&b, " %s resp=%s http=%s peer=%s gossip=%s pid=%d", n.id, n.resp, n.http, n.peer, n.gossip, n.pid)
		if n.etcd != "" {
			b.WriteString(" etcd=" + n.etcd)
		}
	}
	return b.String()
}

// readyTable writes the addresses of the nodes as a table, for people. It writes only once: stdout
// and stderr may be one pipe, and the ready line must not land in the middle of a row.
func readyTable(w io.Writer, nodes []*node) {
	var table bytes.Buffer
	t := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(t, "\nNODE\tREDIS PORT\tHTTP\tPID")
	for _, n := range nodes {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%d\n", n.id, n.resp, n.http, n.pid)
	}
	_, _ = fmt.Fprintf(t, "\nConsole: http://%s/ui/\n\n", nodes[0].http)
	if nodes[0].etcd != "" {
		_, _ = fmt.Fprintf(t, "etcd's API: etcdctl --endpoints %s member list\n\n", nodes[0].etcd)
	} else {
		_, _ = fmt.Fprint(t, "etcd's API is off; --etcd turns it on\n\n")
	}
	_ = t.Flush()           // there is no other place to report an error
	_, _ = table.WriteTo(w) // the writer never fails
}
