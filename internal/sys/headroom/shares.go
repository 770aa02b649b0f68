package headroom

// baseBytes is about what a busy node needs besides its index, however small that is.
const baseBytes = 76 << 20

// IndexLimit returns the default limit for the index of a node with so much memory: half of it, but
// so that baseBytes remain. It is 0, no limit, if the memory is 0, which means unknown.
func IndexLimit(memory int64) int64 { return max(min(memory/2, memory-baseBytes), memory/8) }

// Beside returns what an index leaves of a node's memory for its clients and their commands.
func Beside(index, memory int64) int64 { return memory - index - baseBytes }
