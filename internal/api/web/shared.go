package web

import (
	"sync"

	"github.com/raftcask/raftcask/internal/dispatch"
)

// Shared is a whole answer that many requests send. Its body counts once in the budget of the
// clients, for one of those that are sending it.
type Shared struct {
	Status      int
	ContentType string
	Body        []byte

	mu      sync.Mutex // guards what follows
	senders map[*dispatch.Client]struct{}
	payer   *dispatch.Client
}

// SendShared is Send for an answer that other requests may be sending too.
func (v *Request) SendShared(s *Shared) {
	s.join(v.Client)
	defer s.leave(v.Client)
	v.writeHeader(s.Status, s.ContentType, len(s.Body))
	_ = v.writeHeld(s.Body) // if the client has gone, nobody needs the answer
}

func (s *Shared) join(c *dispatch.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.senders == nil {
		s.senders = map[*dispatch.Client]struct{}{}
	}
	if s.senders[c] = struct{}{}; s.payer == nil {
		s.payer = c
		c.Memory.Take(int64(len(s.Body)))
	}
}

func (s *Shared) leave(c *dispatch.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.senders, c); s.payer != c {
		return
	}
	c.Memory.Take(-int64(len(s.Body)))
	s.payer = nil
	for s.payer = range s.senders {
		s.payer.Memory.Take(int64(len(s.Body)))
		break
	}
}
