package testbed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig"
)

// Node is one server of a cluster.
type Node struct {
	*rig.Process // Start replaces it

	ID, Dir string
	// RespAddr serves the Redis protocol, and EtcdAddr etcd's API. Only raftcask has both.
	RespAddr, EtcdAddr string
	// SentinelAddr is set only on a secured cluster of raftcask.
	SentinelAddr string
	// Host is the machine of the node in Options.Machines.
	Host netns.Host

	machines     *netns.Network
	port         int
	httpAddr     string
	peer, gossip string // the advertised addresses
	command      []string
	security     *security // nil on a bare cluster
	withoutTLS   bool      // see SetTLS
	wrapped      bool
	pid          atomic.Int64 // for the goroutines of the proxies
}

// Start runs a node that has ended again. It does not wait until the node is ready.
func (n *Node) Start() error {
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}
	cmd := exec.Command(n.command[0], n.command[1:]...)
	if n.machines != nil {
		cmd = n.machines.Command(n.Host, n.command...)
	}
	// If the benchmark dies, only SIGKILL ends a frozen node. A wrapper could not pass it on.
	if !n.wrapped {
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	}
	p, err := rig.StartLogged(cmd, n.Dir+".log")
	if err != nil {
		return err
	}
	n.Process = p
	n.pid.Store(int64(p.PID()))
	return nil
}

// SetTLS replaces the flags for TLS of a node of a secured cluster, for its next start.
func (n *Node) SetTLS(flags []string) {
	n.command = append(slices.DeleteFunc(n.command, func(arg string) bool { return strings.HasPrefix(arg, "--tls-") }), flags...)
	n.withoutTLS = len(flags) == 0
}

// SetProgram replaces the program of a node without a wrapper, for its next start.
func (n *Node) SetProgram(bin string) { n.command[0] = bin }

// DiskBytes returns the space that the node's directory takes, with its reserves.
func (n *Node) DiskBytes() (bytes int64, err error) {
	err = filepath.Walk(n.Dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the node renames and removes files meanwhile
			return nil
		} else if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			bytes += stat.Blocks * 512
		}
		return nil
	})
	return bytes, err
}

// Metric returns 0 if the node does not report the metric.
func (n *Node) Metric(name string) (value float64) {
	text, _ := n.Get("/metrics")
	_, text, _ = strings.Cut(text, "\n"+name)
	_, text, _ = strings.Cut(text, " ")
	_, _ = fmt.Sscan(text, &value)
	return value
}

// Addr returns EtcdAddr for etcd, and RespAddr for the other systems.
func (n *Node) Addr() string { return cmp.Or(n.RespAddr, n.EtcdAddr) }

// URL returns the address of the node's HTTP server.
func (n *Node) URL() string { return n.url(n.httpAddr) }

// Get returns a page of the node's HTTP server.
func (n *Node) Get(path string) (string, error) {
	e := n.Admin(n.httpAddr)
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return e.connect(ctx, addr) }
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{DialContext: dial, TLSClientConfig: e.TLS, DisableKeepAlives: true}}
	response, err := client.Get(n.URL() + path)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s of %s: %s", path, n.ID, body)
	}
	return string(body), err
}

// wantFree fails if a port for clients is taken. Otherwise a node that cannot listen would seem
// ready, and the benchmark would write to somebody else's server.
func (n *Node) wantFree() error {
	if n.machines != nil {
		return nil
	}
	for _, addr := range []string{n.RespAddr, n.EtcdAddr, n.SentinelAddr, n.httpAddr} {
		if addr == "" {
			continue
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("%w; choose other ports with -port", err)
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) url(addr string) string {
	if n.security != nil && !n.withoutTLS {
		return "https://" + addr
	}
	return "http://" + addr
}

func (n *Node) addr(kind int) string { return fmt.Sprint(n.ip(), ":", n.portOf(kind)) }

func (n *Node) portOf(kind int) int {
	if n.machines != nil {
		return manualPorts[kind]
	}
	return n.port + kind
}

func (n *Node) ip() string {
	if n.machines != nil {
		return n.Host.IP()
	}
	return "127.0.0.1"
}
