package rig

import (
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// Ports of the nodes. They are taken below the range from which the kernel gives ports to outgoing
// connections (32768 and up on Linux), so that no outgoing connection can take the port of a dead
// node before the node returns.
var ports struct {
	sync.Mutex
	next   int
	taken  map[int]bool         // the ports that were handed out ahead of next
	blocks map[int]net.Listener // the blocks that this process has claimed
}

const (
	firstPort = 20000
	lastPort  = 32000
	blockSize = 100
)

// FreeAddr returns a loopback address that is free for TCP and UDP, and that no other call returns.
func FreeAddr(t testing.TB) string {
	t.Helper()
	return loopback(FreePort(t))
}

// FreePort is FreeAddr for callers that need only the port.
func FreePort(t testing.TB) int {
	t.Helper()
	return pick(t, []int{0})
}

// FreeDevPort returns a --resp-port for raftcask dev, with which all ports of its nodes are free.
func FreeDevPort(t testing.TB, nodes int) int {
	t.Helper()
	var offsets []int
	for _, kind := range []int{0, 1000, 2000, 3000, 4000} { // RESP, HTTP, peer, gossip, etcd
		for i := range nodes {
			offsets = append(offsets, kind+i)
		}
	}
	return pick(t, offsets)
}

// pick returns a port, and takes the ports at the given distances from it.
func pick(t testing.TB, offsets []int) int {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	if ports.next == 0 {
		ports.taken, ports.blocks = map[int]bool{}, map[int]net.Listener{}
		ports.next = firstPort + os.Getpid()*97%(lastPort-firstPort) // test processes that run side by side begin with different ports
	}
	for range lastPort - firstPort {
		base := ports.next
		if ports.next++; ports.next > lastPort {
			ports.next = firstPort
		}
		if base+slices.Max(offsets) <= lastPort && takeLocked(base, offsets) {
			return base
		}
	}
	t.Fatal("no free port on loopback")
	return 0
}

// takeLocked takes all of the ports, or none.
func takeLocked(base int, offsets []int) bool {
	for _, offset := range offsets {
		port := base + offset
		claimed := claimLocked(port / blockSize)
		if !claimed || ports.taken[port] || !free(loopback(port)) {
			return false
		}
	}
	for _, offset := range offsets[1:] { // ports.next has passed the first
		ports.taken[base+offset] = true
	}
	return true
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// claimLocked reports whether a block of ports belongs to this process. Otherwise the tests of
// another process could take the port of a node that is down. The claim is a listener on the
// block's first port, which ends with the process.
func claimLocked(block int) bool {
	if ports.blocks[block] == nil {
		ports.blocks[block], _ = net.Listen("tcp", loopback(block*blockSize)) // nil if it is taken
	}
	return ports.blocks[block] != nil
}

func free(addr string) bool {
	// A process that another test starts meanwhile would keep these sockets open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer func() { _ = tcp.Close() }() // nothing was accepted
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	return udp.Close() == nil
}
