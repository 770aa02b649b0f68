package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/internal/clock"
)

// The simulation runs five nodes, their clients and their faults in one process, on a clock that
// moves on whenever everybody waits (testing/synctest): a minute of the cluster takes about a
// second.
//
// Real parts: raft with our transport and our log, the engine, the proposer, reads, votes,
// membership, the creation of the cluster and the cluster's clock. That is a whole Node except for
// its gossip.
//
// Simulated parts:
//
//   - the network (sim_network_test.go). As with TCP, nothing gets lost on a connection: what is
//     held up arrives later, when nobody expects it any more.
//   - the disks of the engine (simdisk.Mem), which lose what was not synced when power is cut.
//   - wall clocks and the machines' uptime.
//   - gossip: every node knows immediately which processes run.
//
// Missing parts:
//
//   - disks that hang inside an operation. A mutex that is held while time passes stops synctest's
//     clock. So slow disks are simulated by pauses of raft after its writes.
//   - power cuts of raft.db and the identity, because BoltDB needs a real file. But a process may
//     die between any two writes of raft.db, and no vote that was written may ever change.
//   - the peer port, Redis and HTTP; tests/integration has them.
//
// sim_faults_test.go lists the faults, and sim_clients_test.go says what must hold in spite of
// them. When the faults are over, the cluster must take writes within a minute. Then it must go on
// without each leader that it loses (sim_loss_test.go), and in the end all nodes must have the same
// data.
//
// RAFTCASK_SEED repeats the order of the faults and most of their times. It repeats neither the
// order in which goroutines run nor raft's random time-outs, so a fault may meet another leader. So
// a seed that has failed may need several runs to fail again. If a run fails, the nodes' log is
// kept.

// TestSimulation runs simulations for as long as RAFTCASK_SIM says (make sim), or two short ones.
// If some kind of fault has not occurred by then, it goes on, up to 20 simulations in all. Each
// simulation has a process of its own, because raft leaves goroutines behind when its node dies.
func TestSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	if seed := os.Getenv("RAFTCASK_SIM_RUN"); seed != "" {
		simulate(t, number(t, seed))
	}
	var budget time.Duration
	if text := os.Getenv("RAFTCASK_SIM"); text != "" {
		var err error
		if budget, err = time.ParseDuration(text); err != nil {
			t.Fatalf("RAFTCASK_SIM: %v", err)
		}
	}
	first, least, most := uint64(time.Now().UnixNano()), uint64(2), uint64(20)
	if text := os.Getenv("RAFTCASK_SEED"); text != "" {
		first, least, most, budget = number(t, text), 1, 1, 0
	}
	var next atomic.Uint64
	var all tally
	var workers sync.WaitGroup
	end := time.Now().Add(budget)
	for range min(2, runtime.GOMAXPROCS(0)) {
		workers.Go(func() {
			for !t.Failed() {
				i := next.Add(1) - 1
				if i >= least && !time.Now().Before(end) && (i >= most || len(all.missing()) == 0) {
					return
				}
				all.count("runs", 1)
				all.add(runSimulation(t, first+i))
			}
		})
	}
	workers.Wait()
	t.Logf("%s", &all)
	if never := all.missing(); len(never) > 0 && most > 1 && !t.Failed() {
		t.Errorf("the simulation proves little: %s never happened", strings.Join(never, ", "))
	}
}

func number(t *testing.T, text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("seed: %v", err)
	}
	return n
}

// runSimulation runs one seed in a process, and keeps the nodes' log if it fails.
func runSimulation(t *testing.T, seed uint64) map[string]int64 {
	path := filepath.Join(os.TempDir(), fmt.Sprintf("raftcask-sim-%d.log", seed))
	log, err := os.Create(path)
	if err != nil {
		t.Error(err)
		return nil
	}
	defer log.Close()
	cmd := exec.Command(os.Args[0], "-test.run=^TestSimulation$", "-test.timeout=3m")
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", fmt.Sprintf("RAFTCASK_SIM_RUN=%d", seed))
	cmd.Stderr = log
	out, err := cmd.Output()
	report, counts, _ := bytes.Cut(out, []byte(simCounts))
	if err != nil {
		t.Errorf("RAFTCASK_SEED=%d: %v; the nodes' log is %s\n%s", seed, err, path, report[:min(len(report), 4000)])
		return nil
	}
	var found map[string]int64
	if err := json.Unmarshal(counts, &found); err != nil {
		t.Errorf("RAFTCASK_SEED=%d: %v in %q", seed, err, out)
	}
	if err := os.Remove(path); err != nil {
		t.Error(err)
	}
	return found
}

// simCounts stands in the output of a run, after the broken promises and before the counts.
const simCounts = "\ncounts: "

// simulation is one run.
type simulation struct {
	log      *slog.Logger
	dice     *dice
	network  *network
	machines []*machine
	clients  *clients
	tally    tally
	broken   atomic.Bool            // a promise was broken
	long     bool                   // the run was started by make sim
	leases   bool                   // Config.ReadLease
	mayStray chan struct{}          // full while a clock is wrong, because most clocks must be right
	mayLose  chan struct{}          // full while the cluster lacks a disk that was lost
	gone     atomic.Pointer[string] // id of the node on the lost disk, until it is removed
	exchange atomic.Bool            // the leader shall exchange voters
}

// simulate runs one simulation, and ends the process.
func simulate(t *testing.T, seed uint64) {
	dir, err := os.MkdirTemp("/dev/shm", "raftcask-sim-") // BoltDB's syncs would take most of the time
	if err != nil {
		dir = t.TempDir()
	}
	synctest.Test(t, func(*testing.T) {
		epoch := time.Now()
		clock.SinceBoot = func() (string, time.Duration) { return "since the last power cut", time.Since(epoch) }
		s := &simulation{
			log:  slog.New(slog.NewTextHandler(os.Stderr, nil)),
			dice: newDice(seed, 0), long: os.Getenv("RAFTCASK_SIM") != "", leases: seed%2 == 0, mayStray: make(chan struct{}, 1), mayLose: make(chan struct{}, 1),
		}
		s.network = &network{sim: s, dice: newDice(seed, 1), cut: map[[2]*machine]int{}}
		s.clients = newClients(s, newDice(seed, 2))
		s.run(dir)
		if err := os.RemoveAll(dir); err != nil {
			s.log.Error("clean up", "error", err)
		}
		counts, _ := json.Marshal(s.tally.counts()) // a map of numbers
		fmt.Print(simCounts, string(counts))
		if s.broken.Load() {
			os.Exit(1)
		}
		os.Exit(0)
	})
}

// violated reports a promise that was broken.
func (s *simulation) violated(format string, args ...any) {
	s.broken.Store(true)
	text := fmt.Sprintf(format, args...)
	s.log.Error("VIOLATION", "what", text)
	fmt.Printf("%s after %v\n", text, time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Round(time.Millisecond))
}

func (s *simulation) run(dir string) {
	voters := 3 + 2*s.dice.n(2)
	for i := range 5 {
		m := newMachine(s, fmt.Sprintf("n%d", i+1), dir, voters)
		if i < 3 {
			m.founders = 3
		}
		s.machines = append(s.machines, m)
	}
	for _, m := range s.machines {
		m.start()
	}
	stop := s.clients.start()
	s.within("the cluster is founded", s.clients.progress(10))
	s.disturb()
	s.exchange.Store(false) // later, it could take a vote that loseLeaders has just counted
	s.within("writes after the faults", s.clients.progress(10))
	if s.long {
		s.loseLeaders(10)
	} else {
		s.loseLeaders(3)
	}
	stop()
	s.within("equal data after the faults", s.sameData)
	if !s.broken.Load() {
		s.clients.check()
	}
	for _, m := range s.machines {
		m.end(false) // end also counts the snapshots that the machine has received
	}
}

// within waits until the function ok returns nil. This must take a minute at most.
func (s *simulation) within(what string, ok func() error) {
	limit := time.Now().Add(time.Minute)
	for err := ok(); err != nil; err = ok() {
		if time.Now().After(limit) {
			s.violated("no %s within a minute: %v", what, err)
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// canLoseOne returns why the cluster could not lose another node now, or nil.
func (s *simulation) canLoseOne() error {
	p := s.leader()
	if p == nil {
		return ErrNoLeader
	}
	switch h := p.node.members.health(p.node.ctx); {
	case h == nil:
		return ErrNoLeader
	case h.Voters < 3 || h.CanLose == 0:
		return errors.New(h.String())
	}
	return nil
}

// sameData returns nil if all nodes have the same data at the same entry of the log.
func (s *simulation) sameData() error {
	shown := map[bitcask.Digest][]string{}
	for _, m := range s.machines {
		p := m.process.Load()
		if p == nil {
			return fmt.Errorf("%s is down", m.name)
		}
		digest, err := p.node.group.store.Digest()
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		shown[digest] = append(shown[digest], m.name)
	}
	if len(shown) > 1 {
		return fmt.Errorf("the nodes differ: %+v", shown)
	}
	return nil
}

// dice is a source of random choices. Each part of a run has its own dice, so that the faults of a
// seed do not depend on the number of messages.
type dice struct {
	mu  sync.Mutex
	rng *rand.Rand
}

func newDice(seed, part uint64) *dice { return &dice{rng: rand.New(rand.NewPCG(seed, part))} }

func (d *dice) n(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.IntN(n)
}

func (d *dice) upTo(most time.Duration) time.Duration { return time.Duration(d.n(int(most))) }

// tally counts what happened.
type tally struct {
	mu sync.Mutex
	of map[string]int64
}

func (t *tally) count(what string, n int64) { t.add(map[string]int64{what: n}) }

func (t *tally) add(counts map[string]int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of == nil {
		t.of = map[string]int64{}
	}
	for what, n := range counts {
		t.of[what] += n
	}
}

func (t *tally) counts() map[string]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.of)
}

// missing is what should have happened and did not.
func (t *tally) missing() (never []string) {
	counts, long := t.counts(), os.Getenv("RAFTCASK_SIM") != ""
	wanted := []string{"writes", "reads", "looks at the disks", "lost leaders"}
	if long {
		wanted = append(wanted, "snapshots received") // only in a long run does a node fall so far behind
	}
	for _, f := range faults {
		if long || !f.rare {
			wanted = append(wanted, f.name)
		}
	}
	return slices.DeleteFunc(wanted, func(what string) bool { return counts[what] > 0 })
}

func (t *tally) String() string {
	var out strings.Builder
	counts := t.counts()
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&out, "\n%8d %s", counts[what], what)
	}
	return out.String()
}
