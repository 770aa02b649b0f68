// Package harness starts raftcask as a user does, breaks the nodes' machines and network, and uses
// the nodes through their ports and commands. The tests in ../ and ../chaos use it.
//
//	func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
//
//	c := harness.StartCluster(t, 3)              // three processes that find each other
//	load := harness.StartWriters(t, c, 8)        // eight clients that note each outcome
//	c.Leader().Kill()
//	load.WaitForProgress(t, 100)
//	load.Stop()
//	load.Check(t, c.Nodes[0])                    // nothing that was acknowledged is missing
//
// StartChecklistCluster starts the cluster of the production checklist, with TLS and passwords.
// Applications reach it through c.Checklist.Application().
//
// StartOnNetwork puts a network between the nodes (package netfault). A test can cut this network,
// slow it down and make it lose data. StartOnMachines puts a Machine below each node, whose disk,
// power and clock a test can break (package diskfault).
//
// Main builds the binary once for each package, and the first test with a Machine builds another
// one. Each node has free ports, a data directory and a log file of its own. When a test ends, the
// processes that it started are killed, and the logs of the nodes are searched for panics. If the
// test failed, the last lines of the logs are printed.
//
// Conditions are polled with a deadline (Eventually); no test sleeps and hopes that something has
// happened by then. Random choices come from a seed that is printed and can be given again:
//
//	RAFTCASK_SEED            the seed of every random choice
//	RAFTCASK_BUILT           run raftcask and raftcask-faults from this directory, without a build
//	RAFTCASK_RACE=1          build the binary with the race detector
//	RAFTCASK_KEEP=1          keep the directories of failed tests
//	RAFTCASK_CHAOS_DURATION  run the tests of make chaos too, for about this long
package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// Main sets these variables, and the tests only read them.
var (
	binary string // path of raftcask
	root   string // has the directories of all tests; any user may enter it, because some tests run nodes as another user
)

// Main is the TestMain of each package that starts nodes. Each scenario takes seconds, so go test
// -short runs only the quick ones, unless -run selects others.
func Main(m *testing.M, quick ...func(*testing.T)) int {
	flag.Parse()
	if selected := flag.Lookup("test.run").Value; testing.Short() && selected.String() == "" {
		_ = selected.Set(patternOf(quick)) // it takes any text
		if len(quick) == 0 {
			return m.Run() // reports that there are no tests to run
		}
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "integration tests:", err)
		return 1
	}
	return code
}

// patternOf returns the value of -run that selects these tests.
func patternOf(tests []func(*testing.T)) string {
	var names []string
	for _, test := range tests {
		name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		names = append(names, name[strings.LastIndex(name, ".")+1:])
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

func run(m *testing.M) (code int, err error) {
	goredis.SetLogger(noLog{})
	if root, err = os.MkdirTemp("", "raftcask-integration-"); err != nil {
		return 0, err
	}
	defer func() { _ = os.Remove(root) }() // not empty when a failed test's directory is kept
	if err := os.Chmod(root, 0o755); err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(filepath.Join(root, "bin")) }() // an error leaves the binaries in the temporary directory
	if binary, err = build("raftcask"); err != nil {
		return 0, err
	}
	// Nodes encrypt what they tell each other, as in production.
	secret, err := exec.Command(binary, "secret").Output()
	if err != nil {
		return 0, fmt.Errorf("make a secret: %w", err)
	}
	if err := os.Setenv("RAFTCASK_SECRET", strings.TrimSpace(string(secret))); err != nil {
		return 0, err
	}
	turn, err := waitForTurn()
	if err != nil {
		return 0, fmt.Errorf("wait for the other packages: %w", err)
	}
	defer func() { _ = turn.Close() }() // nobody connects to it
	return m.Run(), nil
}

// waitForTurn waits until no other package of the same `go test` runs nodes. The go command runs
// packages side by side, and on a small machine the clusters of two packages would make each other
// time out. The lock is a unix socket without a file. Its name has the process id of the go
// command. The kernel removes the socket when the process that holds it ends.
func waitForTurn() (net.Listener, error) {
	name := fmt.Sprintf("@raftcask-integration-%d", os.Getppid())
	for {
		turn, err := net.Listen("unix", name)
		if !errors.Is(err, syscall.EADDRINUSE) {
			return turn, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// TempDir makes a directory for one test. It is removed at the end of the test, unless the test
// failed and RAFTCASK_KEEP is set.
func TempDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(root, strings.ReplaceAll(t.Name(), "/", "-")+"-")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() && os.Getenv("RAFTCASK_KEEP") != "" {
			t.Logf("kept %s", dir)
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("remove the test's directory: %v", err)
		}
	})
	return dir
}

// NewRand returns the source of a test's random choices and prints how to repeat them.
func NewRand(t testing.TB) *rand.Rand {
	t.Helper()
	seed := seedtest.New(t)
	seeds.Store(t.Name(), seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// seeds has the seed of each test that called NewRand, by the name of the test.
var seeds sync.Map

// Seed returns the seed of the test's NewRand.
func Seed(t testing.TB) uint64 {
	seed, _ := seeds.Load(t.Name())
	n, _ := seed.(uint64)
	return n
}

// Eventually calls cond again and again until it returns nil. After the timeout, Eventually fails
// the test with the last error.
func Eventually(t testing.TB, timeout time.Duration, what string, cond func() error) {
	t.Helper()
	if err := rig.Until(context.Background(), timeout, cond); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// Need fails the test unless a command succeeds, which shows that a tool is installed.
func Need(t testing.TB, command ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("a tool is missing (make deps installs it): %q: %v\n%s", command, err, out)
	}
}

// OnlyInChaos skips a long test, unless make chaos runs it.
func OnlyInChaos(t *testing.T) {
	t.Helper()
	if os.Getenv("RAFTCASK_CHAOS_DURATION") == "" {
		t.Skip("takes long: part of make chaos")
	}
}

// ChaosDuration returns how long a test should go on: RAFTCASK_CHAOS_DURATION, or the given
// duration if that variable is not set.
func ChaosDuration(t testing.TB, short time.Duration) time.Duration {
	t.Helper()
	text := os.Getenv("RAFTCASK_CHAOS_DURATION")
	if text == "" {
		return short
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("RAFTCASK_CHAOS_DURATION: %v", err)
	}
	return d
}

// RandomDuration draws a duration below d.
func RandomDuration(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d)))
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// noLog keeps go-redis from logging refused connections, which are normal in these tests.
type noLog struct{}

func (noLog) Printf(context.Context, string, ...any) {}
