package chaos

import (
	"cmp"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// host is one node, which runs as a process or in a container.
type host interface {
	Name() string
	RespAddr() string // as clients reach it
	Start()
	Kill()
	Terminate() // SIGTERM, and wait for the end
	Pause()
	Resume()
	Running() bool
	Ready() error
	Log() string
}

// fleet is a cluster that a test can break. Its nodes are processes on a simulated network, or
// containers.
type fleet struct {
	t           testing.TB
	hosts       []host
	checklist   *harness.Checklist // nil for a bare cluster
	httpAddrs   []string           // only of processes
	faults      []fault
	healNetwork func()
	slack       time.Duration // how much earlier or later keys may expire because of faults
	killed      map[host]bool // nodes that a fault has ended, or may have ended
	// The functions in afterwards are called when all faults are healed.
	afterwards []func()
	gone       []host   // further nodes, which were members for a while
	exited     []string // nodes that ended by themselves

	// These are only for processes.
	cluster *harness.Cluster
	damages map[*harness.Node]int // how often a fault may have made a node heal damage
}

// processFleet starts n nodes as processes on a simulated network.
func processFleet(t testing.TB, n int, checklist *harness.Checklist, flags ...string) *fleet {
	t.Helper()
	c, network := harness.NewOnNetwork(t, n, flags...)
	c.Follow(checklist)
	keepApart(t, network)
	f := &fleet{t: t, checklist: checklist, healNetwork: network.Heal, killed: map[host]bool{}, cluster: c, damages: map[*harness.Node]int{}}
	f.faults = append(commonFaults(), networkFaults(c, network)...)
	f.faults = append(f.faults, refusalFaults(c, network)...)
	f.faults = append(f.faults, spareFault(c, network))
	if os.Getenv("RAFTCASK_CHAOS_DURATION") != "" { // otherwise these faults would disturb the tests of other packages
		f.faults = append(f.faults, greedyFault(), busyMachine(c.Dir))
	}
	for _, node := range c.Nodes {
		harness.PutOnMachine(node)
	}
	f.slack = workload.ClockSlack
	f.faults = append(f.faults, machineFaults()...)
	f.faults = append(f.faults, directoryFault(c))
	c.StartAll()
	c.WaitReady()
	for _, node := range c.Nodes {
		f.hosts, f.httpAddrs = append(f.hosts, node), append(f.httpAddrs, node.HTTP)
	}
	return f
}

// keepApart gives the network the round trip that the environment asks for.
func keepApart(t testing.TB, network *netfault.Network) {
	t.Helper()
	trip, err := time.ParseDuration(cmp.Or(os.Getenv("RAFTCASK_CHAOS_TRIP"), "0"))
	if err != nil || trip < 0 {
		t.Fatalf("RAFTCASK_CHAOS_TRIP is %q, and must be a time such as 40ms", os.Getenv("RAFTCASK_CHAOS_TRIP"))
	}
	network.SetDistance(trip / 2)
}

func (f *fleet) addrs() []string {
	var addrs []string
	for _, m := range f.hosts {
		addrs = append(addrs, m.RespAddr())
	}
	return addrs
}

func (f *fleet) workloadOptions() workload.Options {
	app := f.checklist.Application()
	return workload.Options{
		Addrs: f.addrs(), HTTPAddrs: f.httpAddrs, Dial: new(net.Dialer).DialContext, Kinds: workload.Kinds(), Slack: f.slack,
		TLS: app.TLS, User: app.User, Password: app.Password,
	}
}

// operate sends a command as the operator. See workload.Ask.
func (f *fleet) operate(m host, timeout time.Duration, args ...string) (reply any, answered bool) {
	return workload.AskAs(f.checklist.Operator(), new(net.Dialer).DialContext, m.RespAddr(), timeout, args...)
}

// leader returns the host that leads, nil if none does or nobody knows.
func (f *fleet) leader() host {
	s, err := harness.StatusAt(f.t, strings.Join(f.addrs(), ","), f.checklist.OperatorFlags()...)
	if err != nil {
		return nil // in the middle of an election
	}
	for _, m := range f.hosts {
		if m.Name() == s.Leader {
			return m
		}
	}
	return nil
}

// heal ends everything that was done to the nodes and the network.
func (f *fleet) heal() {
	f.healNetwork()
	for _, m := range f.hosts {
		if m.Running() {
			delete(f.killed, m)
			m.Resume()
			continue
		}
		if !f.killed[m] && !refusedToStart(m.Log()) {
			f.exited = append(f.exited, m.Name())
			log := m.Log()
			f.t.Logf("%s ended by itself:\n%s", m.Name(), log[max(0, len(log)-5000):])
		}
		delete(f.killed, m)
		m.Start()
	}
}

// refusedToStart reports whether a node ended because the fault "full disk" met it during its
// start. That fault also refuses to overwrite bytes, as a copy-on-write file system may. Then a node
// must not start (bitcask/design/log.md).
func refusedToStart(log string) bool {
	log = strings.TrimSpace(log)
	last := log[strings.LastIndexByte(log, '\n')+1:]
	return strings.Contains(last, "open the engine") && strings.Contains(last, "fault disk: no space left on device")
}

func (f *fleet) waitReady() {
	f.t.Helper()
	for _, m := range f.hosts {
		harness.Eventually(f.t, harness.ReadyTimeout, m.Name()+" is ready", m.Ready)
	}
}

func (f *fleet) logs() map[string]string {
	logs := make(map[string]string)
	for _, m := range append(slices.Clone(f.hosts), f.gone...) {
		logs[m.Name()] = m.Log()
	}
	return logs
}

// victims returns one random node, sometimes two or all. It prefers the leader, which has state
// that followers lack.
func (f *fleet) victims(rng *rand.Rand, leader host) []host {
	count := 1
	switch rng.IntN(10) {
	case 0:
		count = len(f.hosts)
	case 1, 2:
		count = 2
	}
	list := append([]host(nil), f.hosts...)
	rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	if rng.IntN(2) == 0 {
		for i, m := range list {
			if m == leader {
				list[0], list[i] = list[i], list[0]
			}
		}
	}
	return list[:count]
}

// networkFaults returns the faults of the network between processes.
func networkFaults(c *harness.Cluster, network *netfault.Network) []fault {
	between := func(name string, out, in netfault.Rule) fault {
		return fault{name: name, inject: func(_ *fleet, victims []host, _ *rand.Rand) func() {
			harness.Partition(c, network, nodesOf(victims), out, in)
			return nil
		}}
	}
	cut, whole := netfault.Rule{Cut: true}, netfault.Rule{}
	return []fault{
		between("cut off", cut, cut),
		between("cut what they send", cut, whole),
		between("cut what they hear", whole, cut),
		between("slow network", netfault.Rule{Delay: 80 * time.Millisecond}, netfault.Rule{Delay: 20 * time.Millisecond}),
		between("lossy network", netfault.Rule{Loss: 0.3}, netfault.Rule{Loss: 0.3, Delay: 5 * time.Millisecond}),
		between("thin network", netfault.Rule{BytesPerSecond: 20_000}, netfault.Rule{BytesPerSecond: 20_000}),
		forEachVictim("reset connections", func(_ *fleet, m host) {
			for _, other := range c.Nodes {
				network.Reset(m.Name(), other.ID)
			}
		}),
	}
}

func nodesOf(hosts []host) (nodes []*harness.Node) {
	for _, m := range hosts {
		nodes = append(nodes, m.(*harness.Node))
	}
	return nodes
}
