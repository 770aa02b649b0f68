package keydir

// NeededBytes is the memory that the keys need. Unlike Bytes, it leaves out garbage and the copies
// for views, and it takes each table to have the usual size for its keys. So each deletion lowers
// it at once.
func (d *Keydir) NeededBytes() (bytes int64) {
	const tableBytes = 20 // for a key: the middle between a full table and one that has just grown
	for s := range d.begunShards {
		s.mu.RLock()
		if h := s.holding; h != nil {
			bytes += int64(s.used*tableBytes + h.arena.bytes - h.arena.garbage)
		}
		s.mu.RUnlock()
	}
	return bytes
}
