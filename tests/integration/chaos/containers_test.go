package chaos

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestChaosContainers is like TestChaos, but its nodes run in containers, built from the present
// source. Their network is disconnected for real. Clients still reach a node that is cut off from
// the others.
func TestChaosContainers(test *testing.T) {
	harness.OnlyInChaos(test)
	t := newReporter(test)
	harness.Need(t, "docker", "info")
	rng := harness.NewRand(t)
	site := makeContainers(t)
	checklist, flags := chooseCluster(t, site.clientIP(0), site.clientIP(1), site.clientIP(2))
	f := site.startFleet(t, 3, checklist, nil, flags)
	const share = 5 // this run gets a fifth of the time of TestChaos
	runChaos(t, f, rng, harness.ChaosDuration(t, 0)/share, "containers")
}

const dockerTimeout = 2 * time.Minute

func tryDocker(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dockerTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return string(bytes.TrimSpace(out)), nil
}

func docker(t testing.TB, args ...string) string {
	t.Helper()
	out, err := tryDocker(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// dockerLabel marks everything that these tests make; its value is the id of the process that made
// it.
const dockerLabel = "raftcask.test"

// dockerPrefix returns the beginning of all names that this process gives to Docker.
func dockerPrefix() string { return fmt.Sprintf("raftcask-test-%d", os.Getpid()) }

// containerSite has what the containers of a fleet share.
type containerSite struct {
	image, clients, peers string // Docker's names of the image and the networks
	clientNet, peerNet    string // the first three numbers of the addresses
}

func (s containerSite) clientIP(node int) string { return fmt.Sprintf("%s.%d", s.clientNet, 11+node) }
func (s containerSite) peerIP(node int) string   { return fmt.Sprintf("%s.%d", s.peerNet, 11+node) }

// makeContainers makes the image and the two networks that each container is in, one for clients
// and one for peers. The networks are internal, so a container cannot reach the outside. Otherwise
// it could bypass a network that it was disconnected from.
func makeContainers(t testing.TB) containerSite {
	t.Helper()
	removeLeftovers(t)
	label := fmt.Sprintf("%s=%d", dockerLabel, os.Getpid())
	image := dockerPrefix() + ":latest"
	t.Cleanup(func() { removeDocker(t, "image", "rm", "-f", image) })
	buildImage(t, image, label)
	clients, peers := dockerPrefix()+"-clients", dockerPrefix()+"-peers"
	return containerSite{image, clients, peers, makeNetwork(t, clients, label), makeNetwork(t, peers, label)}
}

// buildImage builds the image of the repository's Containerfile, with a static binary of the
// present source.
func buildImage(t testing.TB, image, label string) {
	t.Helper()
	dir := filepath.Join(harness.TempDir(t), "image")
	if err := os.MkdirAll(filepath.Join(dir, "data"), 0o755); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-buildvcs=false", "-o", filepath.Join(dir, "raftcask"), "github.com/raftcask/raftcask/cmd/node")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build raftcask: %v\n%s", err, out)
	}
	docker(t, "build", "-q", "-t", image, "--label", label, "-f", "../../../deploy/Containerfile", dir)
}

// makeNetwork makes a network in a range of addresses that is free on this machine, and returns the
// first three numbers of its addresses.
func makeNetwork(t testing.TB, name, label string) (net string) {
	t.Helper()
	var err error
	for i := range 250 {
		net = fmt.Sprintf("10.213.%d", (os.Getpid()+i)%250+1)
		if _, err = tryDocker("network", "create", "--internal", "--label", label, "--subnet", net+".0/24", name); err == nil {
			t.Cleanup(func() { removeDocker(t, "network", "rm", name) })
			return net
		}
		if !strings.Contains(err.Error(), "overlap") {
			break
		}
	}
	t.Fatal(err)
	return ""
}

func removeDocker(t testing.TB, args ...string) {
	t.Helper()
	if _, err := tryDocker(args...); err != nil {
		t.Errorf("clean up: %v", err)
	}
}

// removeLeftovers removes what killed tests have left behind.
func removeLeftovers(t testing.TB) {
	t.Helper()
	for _, sort := range []struct{ list, inspect, labels, remove string }{
		{"container ls -aq", "container inspect", ".Config.Labels", "container rm -fv"},
		{"network ls -q", "network inspect", ".Labels", "network rm"},
		{"image ls -q", "image inspect", ".Config.Labels", "image rm -f"},
	} {
		command := func(text string, more ...string) []string { return append(strings.Fields(text), more...) }
		for id := range strings.FieldsSeq(docker(t, command(sort.list, "--filter", "label="+dockerLabel)...)) {
			maker := docker(t, command(sort.inspect, "--format", fmt.Sprintf("{{index %s %q}}", sort.labels, dockerLabel), id)...)
			if _, err := os.Stat("/proc/" + maker); os.IsNotExist(err) {
				removeDocker(t, command(sort.remove, id)...)
			}
		}
	}
}

// container is one node in a container of its own.
type container struct {
	t                testing.TB
	id, docker       string // names of the node and of its container
	clientIP, peerIP string
	access           harness.Access
	paused, away     bool // away: disconnected from its peers
}

const (
	containerResp = ":7379"
	containerHTTP = ":8379"
)

func (c *container) Name() string     { return c.id }
func (c *container) RespAddr() string { return c.clientIP + containerResp }
func (c *container) Ready() error     { return c.access.ReadyAt(c.clientIP + containerHTTP) }

func (c *container) Start() {
	c.t.Helper()
	docker(c.t, "start", c.docker)
}

func (c *container) Kill() {
	c.t.Helper()
	c.Resume() // a paused container cannot be killed
	if c.Running() {
		docker(c.t, "kill", c.docker)
	}
}

func (c *container) Terminate() {
	c.t.Helper()
	docker(c.t, "stop", "--time", strconv.Itoa(int(harness.StopTimeout.Seconds())), c.docker)
}

func (c *container) Pause() {
	c.t.Helper()
	if !c.paused {
		docker(c.t, "pause", c.docker)
		c.paused = true
	}
}

func (c *container) Resume() {
	c.t.Helper()
	if c.paused {
		docker(c.t, "unpause", c.docker)
		c.paused = false
	}
}

func (c *container) Running() bool {
	c.t.Helper()
	return docker(c.t, "inspect", "--format", "{{.State.Running}}", c.docker) == "true"
}

func (c *container) Log() string {
	c.t.Helper()
	return docker(c.t, "logs", c.docker)
}

// containerFleet starts n containers that find each other through their own network. The limits
// are options of docker create.
func containerFleet(t testing.TB, n int, limits []string, flags ...string) *fleet {
	t.Helper()
	return makeContainers(t).startFleet(t, n, nil, limits, flags)
}

func (s containerSite) startFleet(t testing.TB, n int, checklist *harness.Checklist, limits, flags []string) *fleet {
	t.Helper()
	f := &fleet{t: t, checklist: checklist, killed: map[host]bool{}}
	accessOptions, accessFlags := containerAccess(t, checklist)
	var all []*container
	var gossips []string
	for i := range n {
		c := &container{t: t, id: fmt.Sprintf("n%d", i+1), access: checklist.Operator()}
		c.docker = dockerPrefix() + "-" + c.id
		c.clientIP, c.peerIP = s.clientIP(i), s.peerIP(i)
		all, gossips = append(all, c), append(gossips, c.peerIP+":10379")
	}
	for _, c := range all {
		create := []string{"create", "--name", c.docker, "--label", fmt.Sprintf("%s=%d", dockerLabel, os.Getpid()), "--network", s.clients, "--ip", c.clientIP}
		serve := []string{
			"serve", "--id", c.id,
			"--resp-advertise", c.RespAddr(), "--http-advertise", c.clientIP + containerHTTP,
			"--peer-advertise", c.peerIP + ":9379", "--gossip-advertise", c.peerIP + ":10379",
		}
		if n > 1 { // a single node stands alone
			serve = append(serve, "--bootstrap-expect", strconv.Itoa(n), "--join", strings.Join(gossips, ","))
		}
		docker(t, slices.Concat(create, accessOptions, limits, []string{s.image}, serve, accessFlags, flags)...)
		t.Cleanup(func() { c.end() })
		docker(t, "network", "connect", "--ip", c.peerIP, s.peers, c.docker)
		c.Start()
		f.hosts = append(f.hosts, c)
	}
	f.healNetwork = func() {
		for _, c := range all {
			if c.away {
				docker(t, "network", "connect", "--ip", c.peerIP, s.peers, c.docker)
				c.away = false
			}
		}
	}
	f.faults = append(commonFaults(), disconnectFault(s.peers))
	f.waitReady()
	return f
}

// containerAccess returns the options of docker create, and the flags of a node, that say who gets in.
func containerAccess(t testing.TB, checklist *harness.Checklist) (options, flags []string) {
	t.Helper()
	if checklist == nil { // the clients have no password, and come from another machine
		return []string{"--env", "RAFTCASK_SECRET=" + os.Getenv("RAFTCASK_SECRET")}, []string{"--insecure"}
	}
	for _, file := range []string{checklist.Secret, checklist.AdminPassword, checklist.Cert, checklist.Key} {
		if err := os.Chmod(file, 0o644); err != nil { // the node runs as another user
			t.Fatal(err)
		}
		options = append(options, "--volume", file+":"+file+":ro")
	}
	return options, checklist.Flags(":26379", checklist.Queues...)
}

func disconnectFault(peers string) fault {
	return forEachVictim("disconnect the network", func(f *fleet, m host) {
		if c := m.(*container); !c.away {
			docker(f.t, "network", "disconnect", peers, c.docker)
			c.away = true
		}
	})
}

// end checks the node's log and removes its container.
func (c *container) end() {
	text, err := tryDocker("logs", c.docker)
	if err != nil {
		c.t.Errorf("log of %s: %v", c.id, err)
	}
	harness.CheckLogText(c.t, c.id, text)
	removeDocker(c.t, "rm", "-fv", c.docker)
}
