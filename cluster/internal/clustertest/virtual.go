package clustertest

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// VirtualAddr is the address of the one computer that a test in virtual time has.
const VirtualAddr = "127.0.0.1"

// virtualHosts has the host.Host of each test that runs in virtual time, by its testing.TB.
var virtualHosts sync.Map

// RanInVirtualTime runs a test in a synctest bubble, beside other tests, so that it waits for no
// real clock. Its network is in memory, and its disk is real. Inside the bubble the result is
// false:
//
//	func TestElection(t *testing.T) {
//		if clustertest.RanInVirtualTime(t, TestElection) {
//			return
//		}
//
// The clock stands still while a goroutine waits for a mutex. So a test must keep the real clock if
// it makes the disk hang. It must not look up names either. If the clock stops all the same, the
// bubble is abandoned, and the result is false: the test then runs in real time.
func RanInVirtualTime(t *testing.T, test func(*testing.T)) bool {
	if _, inside := virtualHosts.Load(t); inside {
		return false
	}
	t.Parallel()
	var moved atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		inBubble(t, test, &moved)
	}()
	for {
		select {
		case <-done:
			return true
		case <-time.After(time.Minute):
			if !moved.Swap(false) {
				t.Log("the virtual clock stands still, so the test runs again in real time")
				return false
			}
		}
	}
}

// inBubble sets moved whenever virtual time has passed.
func inBubble(t *testing.T, test func(*testing.T), moved *atomic.Bool) {
	defer func() {
		// raft never answers some futures when it shuts down. NoLeaks looks for other goroutines.
		if reason := recover(); reason != nil && !strings.Contains(fmt.Sprint(reason), "blocked goroutines remain") {
			panic(reason)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		boot := time.Now()
		virtualHosts.Store(t, host.Host{
			Network:   simnet.New(1).Start(netip.MustParseAddr(VirtualAddr)),
			SinceBoot: func() (string, time.Duration) { return "virtual", time.Since(boot) },
		})
		t.Cleanup(func() { virtualHosts.Delete(t) })
		go func() {
			for wait.For(t.Context(), 20*time.Millisecond) {
				moved.Store(true)
			}
		}()
		test(t)
	})
}

// Host returns the computer of a test. Its Network is nil if the test runs in real time.
func Host(t testing.TB) host.Host {
	found, _ := virtualHosts.Load(t)
	h, _ := found.(host.Host) // the zero value is the real computer
	return h
}

// Network returns the network of a test.
func Network(t testing.TB) network.Network {
	return network.OrMachine(Host(t).Network, net.KeepAliveConfig{})
}
