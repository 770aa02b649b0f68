package resp

import (
	"cmp"
	"math"

	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
)

// The dispatcher has these figures. They include the clients of other front ends that share it.

// Settings returns those that CONFIG SET changes at one node, until it stops.
func (s *Server) Settings() []describe.Param {
	own := setting.Number("maxclients", s.maxClients.Load(), 1, math.MaxInt64, s.maxClients.Store)
	return append([]describe.Param{own}, s.dispatcher.Settings()...)
}

// ResetStats answers CONFIG RESETSTAT.
func (s *Server) ResetStats() {
	s.dispatcher.ResetStats()
	s.reset.Store(new(s.Stats()))
}

// StatsSinceReset is Stats for INFO, whose totals begin anew at ResetStats. Those of the metrics
// must not.
func (s *Server) StatsSinceReset() Stats {
	from := cmp.Or(s.reset.Load(), new(Stats))
	now := s.Stats()
	now.Accepted, now.Rejected, now.Evicted = now.Accepted-from.Accepted, now.Rejected-from.Rejected, now.Evicted-from.Evicted
	now.Commands, now.BytesIn, now.BytesOut = now.Commands-from.Commands, now.BytesIn-from.BytesIn, now.BytesOut-from.BytesOut
	return now
}

// Sections returns the parts of INFO about commands and errors.
func (s *Server) Sections() []describe.Section { return s.dispatcher.Sections() }

// EachCommand calls fn with each command, each way in which it can end, and how often that
// happened. It leaves out the commands about connections, whose outcome is not known.
func (s *Server) EachCommand(fn func(name, outcome string, n uint64)) { s.dispatcher.EachCommand(fn) }

// Times is a histogram. Buckets has the number of times up to each limit in seconds.
type Times = dispatch.Times

// BatchTimes returns how long the commands took that a client had sent together.
func (s *Server) BatchTimes() (reads, writes Times) { return s.dispatcher.BatchTimes() }
