package engine

// IndexBytes returns the memory that the keys need for as long as they exist: in the keydir and in
// their order, without garbage. It takes a look at each shard of the keydir.
//
// While the store is still sorting its keys, the order is left out, and exact is false.
func (s *Store) IndexBytes() (bytes int64, exact bool) {
	s.visible.RLock()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return 0, false
	}
	bytes, o := s.visible.keys.NeededBytes(), s.visible.orders
	switch {
	case o == nil:
		return bytes, true
	case !o.isComplete():
		return bytes, false
	}
	return bytes + o.keys.NeededBytes() + o.queues.NeededBytes() + o.expiries.NeededBytes() + o.timers.NeededBytes(), true
}
