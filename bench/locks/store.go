package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const (
	keyPrefix = "lock-"

	// proxyPage has the configuration of HAProxy, which listens at proxyAddr on each machine.
	proxyPage = "../docs/from-consul.md"
	proxyAddr = "127.0.0.1:8500"

	sentinelPort   = "26379"
	sentinelConfig = `port 0
tls-port ` + sentinelPort + `
tls-cert-file %q
tls-key-file %q
tls-ca-cert-file %q
tls-auth-clients no
tls-replication yes
requirepass ` + checklist.AdminPassword + `
user ` + checklist.User + ` on >` + checklist.Password + ` +@all allchannels
sentinel monitor mymaster %s 2
sentinel auth-pass mymaster ` + checklist.AdminPassword + `
sentinel down-after-milliseconds mymaster 3000
sentinel failover-timeout mymaster 6000
`
)

var (
	systems     = []testbed.System{testbed.Raftcask, testbed.Redis, testbed.Etcd}
	systemNames = map[testbed.System]string{testbed.Raftcask: "raftcask", testbed.Redis: "Redis", testbed.Etcd: "etcd"}
)

// startStore starts three secured nodes, on loopback if machines is nil.
func (o *options) startStore(ctx context.Context, s testbed.System, dir string, machines *netns.Network) (*testbed.Cluster, error) {
	programs := map[testbed.System]string{testbed.Raftcask: o.Bin, testbed.Redis: "redis-server", testbed.Etcd: o.etcd}
	var flags []string
	if s == testbed.Etcd {
		// A waiter logs in again for each watch. At the default cost, that would fill the processors.
		flags = []string{"--bcrypt-cost", "4"}
	}
	return testbed.Start(ctx, testbed.Options{
		System: s, Bin: programs[s], Dir: filepath.Join(dir, systemNames[s]), Port: o.port + int(s)*testbed.Ports,
		Secured: true, Prefixes: []string{keyPrefix}, Machines: machines, Flags: flags,
	})
}

// completeStore adds what the libraries need besides the nodes.
func (d *drill) completeStore(ctx context.Context) error {
	switch d.system {
	case testbed.Redis:
		return d.startSentinels(ctx)
	case testbed.Raftcask:
		leader := d.cluster.Leader
		if _, err := leader.Admin(leader.RespAddr).Do(ctx, "ACL", "SETUSER", checklist.User, "+etcd"); err != nil {
			return err
		}
		return d.startProxies()
	}
	return nil
}

func (d *drill) startSentinels(ctx context.Context) error {
	files := d.cluster.Files()
	master := strings.Replace(d.cluster.Leader.RespAddr, ":", " ", 1)
	for _, n := range d.cluster.Nodes {
		path := filepath.Join(d.dir, n.ID+"-sentinel.conf")
		if err := os.WriteFile(path, fmt.Appendf(nil, sentinelConfig, files.Cert, files.Key, files.CA, master), 0o600); err != nil {
			return err
		}
		if err := d.start("sentinel", d.network.Command(n.Host, "redis-server", path, "--sentinel")); err != nil {
			return err
		}
		n.SentinelAddr = n.Host.Addr(sentinelPort)
	}
	for _, sentinel := range d.processes["sentinel"] {
		err := sentinel.Await(ctx, stepTimeout, func() error {
			log := sentinel.Output()
			if known := strings.Count(log, "+slave ") + strings.Count(log, "+sentinel "); known < 4 {
				return fmt.Errorf("a Sentinel knows only %d replicas and other Sentinels", known)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *drill) startProxies() error {
	page, err := os.ReadFile(proxyPage)
	if err != nil {
		return err
	}
	_, config, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	config = strings.Replace(config, "default-server", "default-server check-ssl verify none", 1)
	path := filepath.Join(d.dir, "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return err
	}
	for _, h := range applicationHosts {
		if err := d.start("haproxy", d.network.Command(h, "haproxy", "-db", "-n", "200", "-f", path)); err != nil {
			return err
		}
	}
	return nil
}

// start runs a process until the end of the drill.
func (d *drill) start(role string, cmd *exec.Cmd) error {
	p, err := rig.StartLogged(cmd, filepath.Join(d.dir, fmt.Sprintf("%s%d.log", role, len(d.processes[role]))))
	if err != nil {
		return err
	}
	d.processes[role] = append(d.processes[role], p)
	return nil
}
