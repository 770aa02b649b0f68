package rig

import (
	"net"
	"os"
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
	ports.Lock()
	defer ports.Unlock()
	if ports.next == 0 {
		ports.blocks = map[int]net.Listener{}
		ports.next = firstPort + os.Getpid()*97%(lastPort-firstPort) // test processes that run side by side begin with different ports
	}
	for range lastPort - firstPort {
		block, addr := ports.next/blockSize, net.JoinHostPort("127.0.0.1", strconv.Itoa(ports.next))
		if ports.next++; ports.next > lastPort {
			ports.next = firstPort
		}
		if claimLocked(block) && free(addr) {
			return addr
		}
	}
	t.Fatal("no free port on loopback")
	return ""
}

// claimLocked reports whether a block of ports belongs to this process. Otherwise the tests of
// another process could take the port of a node that is down. The claim is a listener on the
// block's first port, which ends with the process.
func claimLocked(block int) bool {
	if ports.blocks[block] == nil {
		ports.blocks[block], _ = net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(block*blockSize)) // nil if it is taken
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
