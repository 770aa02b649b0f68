package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const (
	applicationHost netns.Host = netns.Servers + iota
	balancerHost
)

const (
	// copies is the number of writers, and of listeners, for each recipe.
	copies = 2
	// pace is the time between two messages. The writers in testdata have the same.
	pace = 100 * time.Millisecond
	// stepTimeout limits the steps that are not measured.
	stepTimeout = time.Minute
)

// drill is one run: a cluster on its own network, and the clients of all recipes.
type drill struct {
	manual   manual
	bin, dir string
	progress io.Writer

	network      *netns.Network
	cluster      *testbed.Cluster
	processes    []*rig.Process // all but the nodes
	applications []*application
}

func (d *drill) run(ctx context.Context) error {
	printed, err := readRecipes(d.manual)
	if err != nil {
		return err
	}
	if err := makePrograms(ctx, d.dir, printed); err != nil {
		return err
	}
	d.network, err = netns.New(0)
	if err != nil {
		return err
	}
	defer d.network.Close()
	d.cluster, err = testbed.Start(ctx, testbed.Options{
		Bin: d.bin, Dir: d.dir, Machines: d.network, Secured: true, Prefixes: []string{"visits", "news", "config/"},
	})
	if err != nil {
		return err
	}
	defer d.cluster.Close()
	stopPublisher, err := d.startPublisher(ctx)
	if err != nil {
		return err
	}
	defer stopPublisher()
	defer d.killProcesses()
	if err := d.startClients(ctx, printed); err != nil {
		return fmt.Errorf("start the clients: %w", err)
	}
	return d.injectFaults(ctx)
}

// startPublisher feeds all subscribers, so that their pauses do not include those of their writers.
func (d *drill) startPublisher(ctx context.Context) (stop func(), err error) {
	db, err := client.New(client.Options{
		Addrs: d.cluster.Addrs(), Username: checklist.User, Password: checklist.Password, TLS: d.cluster.Files().TLS(),
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return d.network.Dial(ctx, applicationHost, addr)
		},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			_, _ = db.Do(ctx, "PUBLISH", "news", "hello") // a failure shows as a pause of all subscribers
			time.Sleep(pace)
		}
	})
	return func() {
		cancel()
		running.Wait()
		_ = db.Close() // no request is left
	}, nil
}

// startClients returns when each client has succeeded.
func (d *drill) startClients(ctx context.Context, printed map[string]code) error {
	err := errors.Join(
		d.administer(ctx, "ACL", "SETUSER", checklist.User, "+etcd"),
		d.startHAProxy("haproxy", balancerHost, strings.ReplaceAll(printed["haproxy"].TLS, "10.0.0.10", balancerHost.IP())),
		d.startHAProxy("consul", applicationHost, printed["consul"].TLS))
	if err != nil {
		return err
	}
	env := d.environment(printed["consul"].Usage)
	for _, r := range recipes {
		for i := range copies {
			err := errors.Join(d.startApplication(r, writer, i, env), d.startApplication(r, listener, i, env))
			if err != nil {
				return err
			}
		}
		if err := d.awaitClients(ctx, 0); err != nil {
			return err
		}
	}
	for _, a := range d.applications {
		a.takePause() // no fault has caused it
	}
	return nil
}

func (d *drill) administer(ctx context.Context, args ...string) error {
	leader := d.cluster.Leader
	_, err := leader.Admin(leader.RespAddr).Do(ctx, args...)
	return err
}

func (d *drill) startHAProxy(name string, h netns.Host, config string) error {
	path := filepath.Join(d.dir, name+".cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return err
	}
	p, err := rig.StartLogged(d.network.Command(h, rig.Debian13("haproxy", "-db", "-n", "200", "-f", path)...), path+".log")
	if err != nil {
		return err
	}
	d.processes = append(d.processes, p)
	return nil
}

// environment inherits only what finds the programs, because the libraries read variables such as
// HTTPS_PROXY.
func (d *drill) environment(forConsul string) []string {
	files := d.cluster.Files()
	env := []string{"BALANCER=" + balancerHost.Addr("7379")}
	for _, name := range []string{"PATH", "HOME", "XDG_CACHE_HOME"} {
		env = append(env, name+"="+os.Getenv(name))
	}
	for _, prefix := range []string{"REDIS", "ETCD"} {
		env = append(env, prefix+"_USER="+checklist.User, prefix+"_PASSWORD="+checklist.Password, prefix+"_CA="+files.CA)
	}
	placeholders := strings.NewReplacer("PASSWORD", checklist.Password, "/etc/raftcask/ca.crt", files.CA, "raftcask.internal", files.TLS().ServerName)
	for variable := range strings.FieldsSeq(forConsul) {
		env = append(env, placeholders.Replace(variable))
	}
	return env
}

func (d *drill) startApplication(r recipe, as role, index int, env []string) error {
	a := &application{recipe: r, role: as, name: fmt.Sprintf("%s-%s%d", r.name, as, index+1), pauses: map[string]time.Duration{}}
	log, err := os.Create(filepath.Join(d.dir, a.name+".log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // only the child writes to it
	cmd := d.network.Command(applicationHost, r.command(d.dir, as)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, a, log
	a.process, err = rig.Start(cmd)
	if err != nil {
		return err
	}
	d.processes = append(d.processes, a.process)
	d.applications = append(d.applications, a)
	return nil
}

// awaitClients lets a time pass, and then waits for a further success of each client.
func (d *drill) awaitClients(ctx context.Context, first time.Duration) error {
	after := time.Now().Add(first)
	return rig.Until(ctx, first+maxPause, func() (err error) {
		for _, a := range d.applications {
			err = errors.Join(err, a.checkSuccess(after))
		}
		return err
	})
}

func (d *drill) killProcesses() {
	for _, p := range d.processes {
		_ = p.Kill() // it is a child of this process
	}
}
