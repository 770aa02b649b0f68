//go:build simulation

package server

// Receipts returns how often this node has learned the outcome of writes by their receipt.
func (s *Server) Receipts() uint64 {
	return s.supervisor.current.Load().backend.Counters().Settled.Load()
}

// Long reports whether a long command runs, and whether other writes wait for it.
func (s *Server) Long() (runs, holdsOthers bool) {
	long := s.supervisor.current.Load().backend.LongCommand()
	return long.Running > 0, long.Waiting > 0
}
