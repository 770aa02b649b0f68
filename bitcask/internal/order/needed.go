package order

// NeededBytes is Bytes without the memory that removed keys have left for the next ones.
func (s *Set) NeededBytes() int64 { return s.Bytes() - s.pool.IdleBytes() }
