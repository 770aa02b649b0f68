// Package transition is the middle state of a change of security, in which a node serves both the
// clients that have made the change and those that have not.
//
//	state := &transition.State{Optional: transition.Optional{TLS: true}}
//	ln = state.Secure(ln, "HTTP", tlsConfig) // accepts connections with and without TLS
//	list := state.Lacking(vitals.LacksTLS)   // who still has to change
//
// transition.go remembers the clients that lack something. conn.go tells TLS from its absence, and
// decided.go does that ahead of net/http. A nil State makes nothing optional, and remembers nobody.
package transition

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vitals"
)

const (
	// maxRemembered limits the clients that a State knows, for each lack.
	maxRemembered = 1000
	// maxListed limits the clients that Lacking names, because they travel in each status.
	maxListed = 20
	// rememberTime covers a job that runs once a day.
	rememberTime = 25 * time.Hour
)

// Optional says what clients may do without, although the node has the files for it.
type Optional struct {
	TLS         bool // --tls-optional
	Certificate bool // --mtls-optional
}

// State belongs to one node. Optional must not change after the first use.
type State struct {
	Optional Optional

	mu      sync.Mutex
	lacking map[vitals.Lack]map[client]*presence // guarded by mu
}

// client is a machine at one of this node's ports.
type client struct{ host, port string }

type presence struct {
	connections int
	left        time.Time // when the last one ended
}

// WantsCertificates reports whether clients without a certificate get in only for the time being.
func (s *State) WantsCertificates() bool { return s != nil && s.Optional.Certificate }

// Note remembers a connection that lacks something. The caller must call leave once, when the
// connection ends or no longer lacks it.
func (s *State) Note(lack vitals.Lack, port string, from net.Addr) (leave func()) {
	if s == nil {
		return func() {}
	}
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		host = "a Unix socket"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.presenceLocked(lack, client{host, port})
	p.connections++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		p.connections--
		p.left = time.Now()
	}
}

// presenceLocked finds or adds a client. At the limit, the new one replaces the one that has left
// first. If all are connected, it is not remembered.
func (s *State) presenceLocked(lack vitals.Lack, c client) *presence {
	if s.lacking == nil {
		s.lacking = map[vitals.Lack]map[client]*presence{}
	}
	if s.lacking[lack] == nil {
		s.lacking[lack] = map[client]*presence{}
	}
	known := s.lacking[lack]
	if p := known[c]; p != nil {
		return p
	}
	if len(known) >= maxRemembered {
		var oldest client
		for other, p := range known {
			if p.connections == 0 && (known[oldest] == nil || p.left.Before(known[oldest].left)) {
				oldest = other
			}
		}
		delete(known, oldest)
	}
	p := new(presence)
	if len(known) < maxRemembered {
		known[c] = p
	}
	return p
}

// Lacking lists the clients that lack something: first those that are connected, and then those
// that have left last.
func (s *State) Lacking(lack vitals.Lack) vitals.Lacking {
	list := vitals.Lacking{Lack: lack}
	s.mu.Lock()
	for c, p := range s.lacking[lack] {
		var absent time.Duration
		if p.connections == 0 {
			absent = time.Since(p.left)
		}
		if absent > rememberTime {
			delete(s.lacking[lack], c)
			continue
		}
		list.Clients = append(list.Clients, vitals.Client{
			Host: c.host, Port: c.port, Connections: p.connections, AbsentMS: absent.Milliseconds(),
		})
	}
	s.mu.Unlock()
	slices.SortFunc(list.Clients, vitals.Client.Compare)
	list.Unlisted = max(len(list.Clients)-maxListed, 0)
	list.Clients = list.Clients[:len(list.Clients)-list.Unlisted]
	return list
}
