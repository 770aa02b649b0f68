// Package netfault is a network that tests can break. It forwards TCP and UDP between the nodes of
// a test. Each direction between two nodes has a rule, which says what happens to the data.
//
//	network := netfault.New(source)         // source tells which node opened a TCP connection
//	err := network.Add("n1", realAddr, advertisedAddr)
//	network.Set("n1", "n2", netfault.Rule{Cut: true}) // n1 can't reach n2; n2 can still reach n1
//	network.Heal()
//
// A node listens on its real address, but advertises an address of this network, so that all other
// nodes connect through the network. Each direction of a TCP connection has its own rule. During a
// cut, the bytes of a TCP connection wait until the cut ends, because TCP would send them again.
// UDP datagrams are lost. Like any proxy, the network accepts connections for a node that is down,
// unless ClosePort was called. Close ends all goroutines of the network and waits for them.
package netfault

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"
)

// Rule is what happens to everything that one node sends to another. The zero value lets it pass.
type Rule struct {
	Cut   bool          // nothing arrives
	Delay time.Duration // each byte arrives this much later
	// Refuse resets the TCP connections that the sender has opened, and each new one. Those that
	// the other node opens still work, in both directions.
	Refuse bool
	Loss   float64 // share of the datagrams that are lost, 0 to 1; has no effect on TCP, which sends lost data again
	// BytesPerSecond limits each TCP connection; 0: no limit. Datagrams are not limited, because
	// gossip sends little.
	BytesPerSecond int
}

// Source names the node that opened an accepted TCP connection, or fails when none did.
type Source func(accepted net.Conn) (node string, err error)

// Network is a set of nodes and the rules between them.
type Network struct {
	source Source
	wg     sync.WaitGroup
	done   chan struct{} // closed by Close

	mu sync.Mutex
	// mu guards what follows; nothing blocks while it is held.
	rules     map[direction]Rule
	distance  time.Duration
	changed   chan struct{} // closed and replaced when rules change
	datagrams map[string]string
	links     map[*link]struct{}
	ports     map[string]*port // by real address
	listeners []interface{ Close() error }
	closed    bool
}

type direction struct{ from, to string }

// New returns a network without nodes and rules.
func New(source Source) *Network {
	return &Network{
		source: source, done: make(chan struct{}), rules: map[direction]Rule{}, changed: make(chan struct{}),
		datagrams: map[string]string{}, links: map[*link]struct{}{}, ports: map[string]*port{},
	}
}

// Add listens on the advertised address, for TCP and UDP, and forwards what arrives to the node's
// real address. The sender of a datagram is the node whose real address it comes from.
func (n *Network) Add(node, realAddr, advertised string) error {
	target, err := net.ResolveUDPAddr("udp", realAddr)
	if err != nil {
		return fmt.Errorf("address of %s: %w", node, err)
	}
	listenAddr, err := net.ResolveTCPAddr("tcp", advertised)
	if err != nil {
		return fmt.Errorf("advertised address of %s: %w", node, err)
	}
	tcp, err := net.ListenTCP("tcp", listenAddr)
	if err != nil {
		return fmt.Errorf("listen for %s: %w", node, err)
	}
	udp, err := net.ListenPacket("udp", advertised)
	if err != nil {
		_ = tcp.Close() // no connection was accepted yet
		return fmt.Errorf("listen for %s: %w", node, err)
	}
	n.mu.Lock()
	n.datagrams[target.String()] = node
	n.listeners = append(n.listeners, udp)
	p := &port{node: node, target: &net.TCPAddr{IP: target.IP, Port: target.Port, Zone: target.Zone}}
	n.ports[realAddr] = p
	n.serveLocked(p, tcp)
	n.mu.Unlock()
	n.wg.Go(func() { n.receive(udp, node, target) })
	return nil
}

// Set replaces the rule for one direction between two nodes.
func (n *Network) Set(from, to string, r Rule) {
	n.mu.Lock()
	n.rules[direction{from, to}] = r
	n.announceLocked()
	links := slices.Collect(maps.Keys(n.links))
	n.mu.Unlock()
	for _, l := range links {
		if r.Refuse && l.from == from && l.to == to {
			l.reset()
		}
	}
}

// SetDistance adds a delay to every direction, whatever its rule. Heal does not remove it.
func (n *Network) SetDistance(delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.distance = delay
	n.announceLocked()
}

// Heal removes all rules.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.rules)
	n.announceLocked()
}

func (n *Network) announceLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// Reset breaks the TCP connections between two nodes, whichever of them opened them, and returns
// how many there were.
func (n *Network) Reset(a, b string) int {
	n.mu.Lock()
	links := slices.Collect(maps.Keys(n.links))
	n.mu.Unlock()
	count := 0
	for _, l := range links {
		if (l.from == a && l.to == b) || (l.from == b && l.to == a) {
			l.reset()
			count++
		}
	}
	return count
}

// Close breaks all connections and waits for the end of every goroutine.
func (n *Network) Close() {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return
	}
	n.closed = true
	close(n.done)
	for _, l := range n.listeners {
		_ = l.Close() // its goroutine ends, whatever the error
	}
	for _, p := range n.ports {
		_ = p.listener.Close() // it may be closed already
	}
	links := slices.Collect(maps.Keys(n.links))
	n.mu.Unlock()
	for _, l := range links {
		l.reset()
	}
	n.wg.Wait()
}

// rule returns the rule of a direction, and a channel that is closed when any rule changes.
func (n *Network) rule(from, to string) (Rule, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	rule := n.rules[direction{from, to}]
	rule.Delay += n.distance
	return rule, n.changed
}

// receive forwards datagrams until the socket is closed. Nodes answer to the sender's advertised
// address, which is in the datagram. So the network does not need to remember where a datagram came
// from.
func (n *Network) receive(udp net.PacketConn, to string, target net.Addr) {
	buf := make([]byte, 64<<10) // no datagram is longer
	for {
		size, sender, err := udp.ReadFrom(buf)
		if err != nil {
			select {
			case <-n.done:
				return
			default:
				continue // an earlier datagram was sent to a closed port, and the system reports it here
			}
		}
		n.mu.Lock()
		from := n.datagrams[sender.String()]
		n.mu.Unlock()
		rule, _ := n.rule(from, to)
		if rule.Cut || rand.Float64() < rule.Loss {
			continue
		}
		packet := slices.Clone(buf[:size])
		send := func() { _, _ = udp.WriteTo(packet, target) } // after an error, the datagram is lost
		if rule.Delay == 0 {
			send()
			continue
		}
		n.wg.Go(func() {
			select {
			case <-time.After(rule.Delay):
				send()
			case <-n.done:
			}
		})
	}
}
