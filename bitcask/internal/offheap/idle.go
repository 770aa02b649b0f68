package offheap

// IdleBytes is the part of Bytes that lies in free blocks. A block of less than a page keeps its
// memory until it is handed out again, or until its whole slab is free.
func (p *Pool) IdleBytes() (bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, slabs := range p.roomy[:smallClasses] {
		for _, s := range slabs {
			bytes += int64(len(s.free) * s.size)
		}
	}
	return bytes
}
