package transport

import "sync/atomic"

// traffic counts the bytes of all connections with one node, after their handshakes.
type traffic struct{ sent, received atomic.Uint64 }

// Traffic returns how many bytes this node has sent to the node with an id, and received from it.
func (p *Peer) Traffic(id string) (sent, received uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.traffic[id]; t != nil {
		return t.sent.Load(), t.received.Load()
	}
	return 0, 0
}

// TrafficBytes returns how many bytes this node has sent to all nodes and received from them.
func (p *Peer) TrafficBytes() (total uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.traffic {
		total += t.sent.Load() + t.received.Load()
	}
	return total
}

// countFor makes a connection count towards a node. No other goroutine may read or write yet.
func (c *ownedConn) countFor(id string) {
	p := c.peer
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.traffic[id] == nil {
		if len(p.traffic) >= maxLinks { // callers choose their ids; keep the nodes that are connected
			kept := map[string]*traffic{}
			for conn := range p.conns {
				if conn.traffic != nil {
					kept[conn.node] = conn.traffic
				}
			}
			p.traffic = kept
		}
		p.traffic[id] = new(traffic)
	}
	c.node, c.traffic = id, p.traffic[id]
}

func (c *ownedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.traffic != nil {
		c.traffic.received.Add(uint64(n))
	}
	return n, err
}

func (c *ownedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.traffic != nil {
		c.traffic.sent.Add(uint64(n))
	}
	return n, err
}
