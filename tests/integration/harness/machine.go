package harness

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
)

// Machine is the disk and the clock below one node, which a test can break at run time. The node
// runs a binary that is built with the tag "faults"; package diskfault says which files its faults
// affect.
type Machine struct {
	t      testing.TB
	socket string
	notes  string           // the directory where diskfault notes what a power cut may take
	Rules  []diskfault.Rule // in force after each start of the node
	Clock  time.Duration    // how far the clock is ahead; a change takes effect at the next start
}

var (
	// HangingSync makes each sync of the log hang.
	HangingSync = diskfault.Rule{Name: "hang", Ops: []string{"sync"}, Path: "*.seg", Stall: true}
	// FullDisk makes everything fail that needs room.
	FullDisk = diskfault.Rule{Name: "full", Ops: []string{"write", "preallocate", "create"}, Error: "ENOSPC"}
)

// PutOnMachine puts a machine below a node, before its first start.
func PutOnMachine(n *Node) {
	n.T.Helper()
	// The path of a unix socket has at most about 100 characters, and the directory of a test may
	// have more.
	dir, err := os.MkdirTemp("", "raftcask-socket-")
	if err != nil {
		n.T.Fatal(err)
	}
	n.T.Cleanup(func() { _ = os.RemoveAll(dir) }) // holds at most the socket
	n.Machine = &Machine{t: n.T, socket: filepath.Join(dir, "s"), notes: n.Data + ".notes"}
}

// StartOnMachines starts a cluster of n nodes that all have a machine.
func StartOnMachines(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, n, flags...)
	for _, node := range c.Nodes {
		PutOnMachine(node)
	}
	c.StartAll()
	c.WaitReady()
	return c
}

// command returns the command that runs the node on the machine.
func (m *Machine) command(args []string) *exec.Cmd {
	m.t.Helper()
	path, err := faultsBinary()
	if err != nil {
		m.t.Fatal(err)
	}
	rules, err := json.Marshal(m.Rules)
	if err != nil {
		m.t.Fatal(err)
	}
	if err := os.Remove(m.socket); err != nil && !os.IsNotExist(err) { // left by a killed run
		m.t.Fatal(err)
	}
	cmd := exec.Command(path, args...)
	cmd.Env = append(os.Environ(), diskfault.EnvSocket+"="+m.socket, diskfault.EnvDir+"="+m.notes, diskfault.EnvRules+"="+string(rules), diskfault.EnvClock+"="+m.Clock.String())
	return cmd
}

// Try sends a request to the machine, and returns how often each fault has happened. It returns an
// error if the node does not run.
func (m *Machine) Try(r diskfault.Request) (hits map[string]int, err error) {
	return diskfault.Send(m.socket, r)
}

func (m *Machine) send(r diskfault.Request) {
	m.t.Helper()
	if _, err := m.Try(r); err != nil {
		m.t.Fatalf("machine: %v", err)
	}
}

// Fault breaks the disk of a running node.
func (m *Machine) Fault(rules ...diskfault.Rule) {
	m.t.Helper()
	m.send(diskfault.Request{Add: rules})
}

// Heal ends all faults of the disk of a running node.
func (m *Machine) Heal() {
	m.t.Helper()
	m.send(diskfault.Request{Clear: []string{"*"}})
}

// AwaitFault waits until a fault has happened: a test whose fault never happened proves nothing.
func (m *Machine) AwaitFault(name string) {
	m.t.Helper()
	Eventually(m.t, ReadyTimeout, "fault "+name+" happens", func() error {
		hits, err := m.Try(diskfault.Request{})
		if err == nil && hits[name] == 0 {
			err = fmt.Errorf("faults so far: %v", hits)
		}
		return err // also if the node does not listen yet
	})
}

// SetClock sets the clock of a running node ahead of the real one, or behind it if the duration is
// negative. The difference stays when the node is restarted.
func (m *Machine) SetClock(ahead time.Duration) {
	m.t.Helper()
	m.Clock = ahead
	m.send(diskfault.Request{Clock: &ahead})
}

// CutPower kills all the nodes, and then takes from their disks what was not synced. See
// diskfault.Cut for the meaning of the parameter survival.
func CutPower(t testing.TB, rng *rand.Rand, survival float64, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		loss, err := diskfault.Cut(n.Machine.notes, rng, survival)
		if err != nil {
			t.Fatalf("cut the power of %s: %v", n.ID, err)
		}
		t.Logf("power cut at %s: %v", n.ID, loss)
	}
}
