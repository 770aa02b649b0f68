// Package netns makes machines out of network namespaces, and cuts them off. It needs root.
//
//	network, err := netns.New(0)
//	defer network.Close()
//	err = network.Command(0, "redis-server").Start() // at 10.0.0.1
//	network.Isolate(0)
package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Host is a machine of a Network. The first three are the servers.
type Host int

const (
	// Servers is the number of hosts that are servers.
	Servers = 3
	// Hosts is the number of all hosts.
	Hosts = 6

	// delayedPackets is how many packets of a server may be on their way. Then the server waits.
	delayedPackets = 4096
	ownNamespace   = "/proc/thread-self/ns/net"
)

// IP gives the servers the addresses that they have in the manual.
func (h Host) IP() string { return fmt.Sprint("10.0.0.", int(h)+1) }

// Addr returns the address of a port.
func (h Host) Addr(port string) string { return net.JoinHostPort(h.IP(), port) }

// Network gives each host a network namespace, and carries IP packets between their TUN devices. No
// packet leaves it. The proxies of testbed do not fit here: a proxy would acknowledge a job that
// has not reached its worker, and a Sentinel names one address to both replicas and clients.
type Network struct {
	trip                time.Duration // between two servers
	namespaces, devices [Hosts]*os.File
	cut                 [Hosts][Hosts]atomic.Bool
	running             sync.WaitGroup
}

// New returns a network with this round trip between two servers.
func New(trip time.Duration) (*Network, error) {
	n := &Network{trip: trip}
	for h := range Host(Hosts) {
		if err := n.add(h); err != nil {
			n.Close()
			return nil, fmt.Errorf("make a network, which needs root, ip and nsenter: %w", err)
		}
	}
	for h := range Host(Hosts) {
		n.running.Go(func() { n.carry(h) })
	}
	return n, nil
}

// Close ends all traffic.
func (n *Network) Close() {
	for h := range Hosts {
		_, _ = n.devices[h].Close(), n.namespaces[h].Close() // nil after a failed start
	}
	n.running.Wait()
}

// Command returns a command that runs on a host. nsenter replaces itself, so signals reach the
// program.
func (n *Network) Command(h Host, args ...string) *exec.Cmd {
	namespace := fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.namespaces[h].Fd())
	return exec.Command("nsenter", append([]string{namespace}, args...)...)
}

// Cut drops all packets between two groups of hosts, until Heal.
func (n *Network) Cut(some, others []Host) {
	for _, a := range some {
		for _, b := range others {
			n.cut[a][b].Store(true)
			n.cut[b][a].Store(true)
		}
	}
}

// Isolate cuts a group of hosts off from all others.
func (n *Network) Isolate(group ...Host) {
	for h := range Host(Hosts) {
		if !slices.Contains(group, h) {
			n.Cut(group, []Host{h})
		}
	}
}

// Heal ends all cuts.
func (n *Network) Heal() {
	for a := range Hosts {
		for b := range Hosts {
			n.cut[a][b].Store(false)
		}
	}
}

// Dial connects from a host to an IP address and port.
func (n *Network) Dial(ctx context.Context, from Host, addr string) (conn net.Conn, err error) {
	err = borrowThread(func() error {
		if err := unix.Setns(int(n.namespaces[from].Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", addr)
		return err
	})
	return conn, err
}

func (n *Network) add(h Host) error {
	if err := borrowThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if n.namespaces[h], err = os.Open(ownNamespace); err != nil {
			return err
		}
		n.devices[h], err = openTUN("tun0")
		return err
	}); err != nil {
		return err
	}
	setup := "ip link set lo up && ip address add " + h.IP() + "/24 dev tun0 && ip link set tun0 mtu 9000 up"
	if out, err := n.Command(h, "sh", "-c", setup).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// borrowThread lets fn change the network namespace of its thread, and then changes it back.
func borrowThread(fn func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open(ownNamespace)
	if err != nil {
		return err
	}
	err = fn()
	return errors.Join(err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET), own.Close())
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// carry delivers what a host sends, until the network is closed.
func (n *Network) carry(from Host) {
	type packet struct {
		due  time.Time
		to   Host
		data []byte
	}
	delayed := make(chan packet, delayedPackets)
	defer close(delayed)
	n.running.Go(func() {
		for p := range delayed {
			time.Sleep(time.Until(p.due))
			n.deliver(from, p.to, p.data)
		}
	})
	buf := make([]byte, 64<<10)
	for {
		size, err := n.devices[from].Read(buf)
		if err != nil {
			return
		}
		version, to := buf[0]>>4, Host(buf[19])-1 // the last byte of IPv4's destination
		if version != 4 || to < 0 || to >= Hosts {
			continue
		}
		if n.trip > 0 && from < Servers && to < Servers {
			delayed <- packet{time.Now().Add(n.trip / 2), to, slices.Clone(buf[:size])}
		} else {
			n.deliver(from, to, buf[:size])
		}
	}
}

func (n *Network) deliver(from, to Host, packet []byte) {
	if !n.cut[from][to].Load() {
		_, _ = n.devices[to].Write(packet) // a network may lose a packet
	}
}
