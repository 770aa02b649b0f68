package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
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
	rounds   int // of each fault
	progress io.Writer

	network      *netns.Network
	cluster      *testbed.Cluster
	applications []*application // those that run
}

// generation is the clients of all recipes in one form: with TLS, or without.
type generation struct {
	secure  bool
	printed map[string]code
	dir     string // has the programs and the logs
	env     []string

	processes     []*rig.Process
	stopPublisher func()
}

func (d *drill) run(ctx context.Context) error {
	plain, err := d.newGeneration(ctx, false)
	if err != nil {
		return err
	}
	secure, err := d.newGeneration(ctx, true)
	if err != nil {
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
	defer plain.stop()
	defer secure.stop()
	if err := d.administer(ctx, "ACL", "SETUSER", checklist.User, "+etcd"); err != nil {
		return err
	}
	if err := d.addTLS(ctx, plain, secure); err != nil {
		return err
	}
	if err := d.injectFaults(ctx); err != nil {
		return err
	}
	return d.changeAuthority(ctx, secure)
}

func (d *drill) newGeneration(ctx context.Context, secure bool) (*generation, error) {
	printed, err := readRecipes(d.manual, secure)
	if err != nil {
		return nil, err
	}
	g := &generation{secure: secure, printed: printed, dir: filepath.Join(d.dir, "plain"), stopPublisher: func() {}}
	if secure {
		g.dir = filepath.Join(d.dir, "tls")
	}
	if err := os.Mkdir(g.dir, 0o700); err != nil {
		return nil, err
	}
	return g, makePrograms(ctx, g.dir, printed)
}

// ports returns those of the generation's HAProxy, for Redis and for Consul. Both generations run
// side by side for a while.
func (g *generation) ports() (redis, consul string) {
	if g.secure {
		return "7379", "8500"
	}
	return "6379", "8400"
}

func (g *generation) stop() {
	g.stopPublisher()
	for _, p := range g.processes {
		_ = p.Kill() // it is a child of this process
	}
}

// startPublisher feeds all subscribers, so that their pauses do not include those of their writers.
func (d *drill) startPublisher(ctx context.Context, g *generation) (stop func(), err error) {
	var secure *tls.Config
	if g.secure {
		secure = d.cluster.Files().TLS()
	}
	db, err := client.New(client.Options{
		Addrs: d.cluster.Addrs(), Username: checklist.User, Password: checklist.Password, TLS: secure,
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
	return sync.OnceFunc(func() {
		cancel()
		running.Wait()
		_ = db.Close() // no request is left
	}), nil
}

// startClients returns when each client has succeeded.
func (d *drill) startClients(ctx context.Context, g *generation) error {
	stop, err := d.startPublisher(ctx, g)
	if err != nil {
		return err
	}
	g.stopPublisher, g.env = stop, d.environment(g)
	redis, consul := g.ports()
	addresses := strings.NewReplacer("10.0.0.10:7379", balancerHost.Addr(redis), ":8500", ":"+consul)
	err = errors.Join(
		d.startHAProxy(g, "haproxy", balancerHost, addresses.Replace(g.printed["haproxy"].Setup)),
		d.startHAProxy(g, "consul", applicationHost, addresses.Replace(g.printed["consul"].Setup)))
	if err != nil {
		return err
	}
	for _, r := range recipes {
		for i := range 2 * copies {
			a, err := d.startApplication(g, r, []role{writer, listener}[i%2], i/2)
			if err != nil {
				return err
			}
			d.applications = append(d.applications, a)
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

// stopClients returns an error if one of them has ended by itself.
func (d *drill) stopClients(g *generation) (err error) {
	d.applications = slices.DeleteFunc(d.applications, func(a *application) bool {
		err = errors.Join(err, a.checkSuccess(time.Time{}))
		return slices.Contains(g.processes, a.process)
	})
	g.stop()
	return err
}

func (d *drill) administer(ctx context.Context, args ...string) error {
	leader := d.cluster.Leader
	_, err := leader.Admin(leader.RespAddr).Do(ctx, args...)
	return err
}

func (d *drill) startHAProxy(g *generation, name string, h netns.Host, config string) error {
	path := filepath.Join(g.dir, name+".cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return err
	}
	p, err := rig.StartLogged(d.network.Command(h, rig.Debian13("haproxy", "-db", "-n", "200", "-f", path)...), path+".log")
	if err != nil {
		return err
	}
	g.processes = append(g.processes, p)
	return nil
}

// environment inherits only what finds the programs, because the libraries read variables such as
// HTTPS_PROXY.
func (d *drill) environment(g *generation) []string {
	files := d.cluster.Files()
	redis, consul := g.ports()
	env := []string{"BALANCER=" + balancerHost.Addr(redis), "CONSUL_HTTP_ADDR=127.0.0.1:" + consul}
	for _, name := range []string{"PATH", "HOME", "XDG_CACHE_HOME"} {
		env = append(env, name+"="+os.Getenv(name))
	}
	for _, prefix := range []string{"REDIS", "ETCD"} {
		env = append(env, prefix+"_USER="+checklist.User, prefix+"_PASSWORD="+checklist.Password)
	}
	forConsul := strings.Fields(g.printed["consul"].Usage)
	if g.secure {
		env = append(env, "REDIS_CA="+files.CA, "ETCD_CA="+files.CA)
	} else {
		forConsul = forConsul[:1] // the login
	}
	placeholders := strings.NewReplacer("PASSWORD", checklist.Password, "/etc/raftcask/ca.crt", files.CA, "raftcask.internal", files.TLS().ServerName)
	for _, variable := range forConsul {
		env = append(env, placeholders.Replace(variable))
	}
	return env
}

func (d *drill) startApplication(g *generation, r recipe, as role, index int) (*application, error) {
	a := &application{recipe: r, role: as, name: fmt.Sprintf("%s-%s%d", r.name, as, index+1), pauses: map[string][]time.Duration{}}
	a.log = filepath.Join(g.dir, a.name+".log")
	log, err := os.Create(a.log)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // only the child writes to it
	cmd := d.network.Command(applicationHost, r.command(g.dir, as)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = g.env, a, log
	a.process, err = rig.Start(cmd)
	if err != nil {
		return nil, err
	}
	g.processes = append(g.processes, a.process)
	return a, nil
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
