package main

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

// host is a machine of a network. The first three are the servers.
type host int

const (
	servers           = 3
	producerHost host = 3
	workerHost   host = 4
	proxyHost    host = 5
	hosts             = 6

	// trip is the round trip between two servers.
	trip = 2 * time.Millisecond
	// delayedPackets is how many packets of a server may be on their way. Then the server waits.
	delayedPackets = 4096
	ownNamespace   = "/proc/thread-self/ns/net"
)

// ip gives the servers the addresses that they have in the manual.
func (h host) ip() string { return fmt.Sprint("10.0.0.", int(h)+1) }

func (h host) addr(port string) string { return net.JoinHostPort(h.ip(), port) }

// network gives each host a network namespace, and carries IP packets between their TUN devices. No
// packet leaves it. The proxies of testbed do not fit here: a proxy would acknowledge a job that
// has not reached its worker, and a Sentinel names one address to both replicas and clients.
type network struct {
	namespaces, devices [hosts]*os.File
	cutOff              [hosts]atomic.Bool // such hosts reach only each other
	running             sync.WaitGroup
}

func newNetwork() (*network, error) {
	n := new(network)
	for h := range host(hosts) {
		if err := n.add(h); err != nil {
			n.close()
			return nil, fmt.Errorf("make a network, which needs root, ip and nsenter: %w", err)
		}
	}
	for h := range host(hosts) {
		n.running.Go(func() { n.carry(h) })
	}
	return n, nil
}

func (n *network) close() {
	for h := range hosts {
		_, _ = n.devices[h].Close(), n.namespaces[h].Close() // nil after a failed start
	}
	n.running.Wait()
}

// command returns a command that runs on a host. nsenter replaces itself, so signals reach the
// program.
func (n *network) command(h host, args ...string) *exec.Cmd {
	namespace := fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), n.namespaces[h].Fd())
	return exec.Command("nsenter", append([]string{namespace}, args...)...)
}

func (n *network) setCutOff(cutOff bool, group ...host) {
	for _, h := range group {
		n.cutOff[h].Store(cutOff)
	}
}

// dial connects from the workers' host.
func (n *network) dial(ctx context.Context, _, addr string) (conn net.Conn, err error) {
	err = borrowThread(func() error {
		if err := unix.Setns(int(n.namespaces[workerHost].Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", addr)
		return err
	})
	return conn, err
}

func (n *network) add(h host) error {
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
	setup := "ip link set lo up && ip address add " + h.ip() + "/24 dev tun0 && ip link set tun0 mtu 9000 up"
	if out, err := n.command(h, "sh", "-c", setup).CombinedOutput(); err != nil {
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
func (n *network) carry(from host) {
	type packet struct {
		due  time.Time
		to   host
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
		version, to := buf[0]>>4, host(buf[19])-1 // the last byte of IPv4's destination
		if version != 4 || to < 0 || to >= hosts {
			continue
		}
		if from < servers && to < servers {
			delayed <- packet{time.Now().Add(trip / 2), to, slices.Clone(buf[:size])}
		} else {
			n.deliver(from, to, buf[:size])
		}
	}
}

func (n *network) deliver(from, to host, packet []byte) {
	if n.cutOff[from].Load() == n.cutOff[to].Load() {
		_, _ = n.devices[to].Write(packet) // a network may lose a packet
	}
}
