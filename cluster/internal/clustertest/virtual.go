package clustertest

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// VirtualAddr is the address of the one computer that a test in virtual time has.
const VirtualAddr = "127.0.0.1"

// virtualHosts has the host.Host of each test that runs in virtual time, by its testing.TB.
// virtualNets has its *simnet.Net.
var virtualHosts, virtualNets sync.Map

// InVirtualTime is vtime.Test on a computer of its own, which Host returns. Its network is in
// memory, and its disk is real.
//
// The clock stands still while a goroutine spins or waits for a mutex, and then the test fails. So
// a test must keep the real clock if it holds up a goroutine that has a lock. It must not look up
// names either.
func InVirtualTime(t *testing.T, test func(*testing.T)) {
	if stacks := startBubble(t, test).watch(time.Second); stacks != "" {
		t.Fatalf("the virtual clock stands still, because of these goroutines:\n\n%s", stacks)
	}
}

// Run is t.Run for a parallel subtest in virtual time. A bubble itself can have no subtests.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		InVirtualTime(t, test)
	})
}

// bubble is a test that runs in virtual time.
type bubble struct {
	mark  atomic.Pointer[string] // ends the state of the bubble's goroutines in a stack trace
	moved atomic.Bool            // is set whenever virtual time has passed
	done  chan struct{}
}

func startBubble(t *testing.T, test func(*testing.T)) *bubble {
	b := &bubble{done: make(chan struct{})}
	go func() {
		defer close(b.done)
		defer func() {
			// raft never answers some futures when it shuts down. NoLeaks looks for other
			// goroutines.
			if reason := recover(); reason != nil && !strings.Contains(fmt.Sprint(reason), "blocked goroutines remain") {
				panic(reason)
			}
		}()
		vtime.Test(t, func(t *testing.T) { b.run(t, test) })
	}()
	return b
}

func (b *bubble) run(t *testing.T, test func(*testing.T)) {
	b.mark.Store(new(regexp.MustCompile(`synctest bubble \d+\b.`).FindString(string(debug.Stack()))))
	boot := time.Now()
	virtualNet := simnet.New(1)
	virtualNets.Store(t, virtualNet)
	virtualHosts.Store(t, host.Host{
		Network:   virtualNet.Start(netip.MustParseAddr(VirtualAddr)),
		SinceBoot: func() (string, time.Duration) { return "virtual", time.Since(boot) },
	})
	t.Cleanup(func() { virtualHosts.Delete(t); virtualNets.Delete(t) })
	go func() {
		for wait.For(t.Context(), 20*time.Millisecond) {
			b.moved.Store(true)
		}
	}()
	test(t)
}

// The clock sticks if it stands still for so many looks in a row. Looks are counted, not seconds,
// so a process that was frozen has used up only one.
const (
	idleLooks = 10  // while no goroutine of the bubble works
	busyLooks = 300 // while one does: it may only be slow
)

// watch waits for the end of the test, and returns "". If the clock sticks, watch returns the
// stacks of the goroutines that hold it.
func (b *bubble) watch(pause time.Duration) (stacks string) {
	for still, idle := 0, 0; idle < idleLooks && still < busyLooks; {
		select {
		case <-b.done:
			return ""
		case <-time.After(pause):
		}
		if b.moved.Swap(false) {
			still, idle = 0, 0
			continue
		}
		still, idle = still+1, idle+1
		var busy bool
		if stacks, busy = b.holders(); busy {
			idle = 0
		}
	}
	return stacks
}

// working matches the state of a goroutine that computes or waits for the disk.
var working = regexp.MustCompile(`\[(running|runnable|syscall|preempted|GC )`)

// holders returns the stacks of the goroutines that keep the clock from moving.
func (b *bubble) holders() (stacks string, busy bool) {
	mark, all := b.mark.Load(), make([]byte, 16<<20)
	if mark == nil {
		return "the test has not begun", true
	}
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if state, _, _ := strings.Cut(stack, "\n"); strings.Contains(state, *mark) && !strings.Contains(state, "(durable)") {
			stacks, busy = stacks+stack+"\n\n", busy || working.MatchString(state)
		}
	}
	return cmp.Or(stacks, "none"), busy
}

// Host returns the computer of a test. Its Network is nil if the test runs in real time.
func Host(t testing.TB) host.Host {
	found, _ := virtualHosts.Load(t)
	h, _ := found.(host.Host) // the zero value is the real computer
	return h
}

// Delay makes all that a test in virtual time sends arrive later.
func Delay(t testing.TB, delay time.Duration) {
	found, _ := virtualNets.Load(t)
	n, ok := found.(*simnet.Net)
	if !ok {
		t.Fatal("only a test in virtual time can have a delay")
	}
	addr := netip.MustParseAddr(VirtualAddr)
	n.Delay(addr, addr, delay)
}

// Network returns the network of a test.
func Network(t testing.TB) network.Network {
	return network.OrMachine(Host(t).Network, net.KeepAliveConfig{})
}
