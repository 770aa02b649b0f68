package buffer

import "sync"

const (
	chunkBytes = 64 << 10
	// leastRoom is what Room returns at least. A longer value may not fit, and is then allocated.
	leastRoom = 16 << 10
	// mostChunks limits an arena, which also keeps the values that its user has only passed over.
	mostChunks = 32
)

var chunks = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// Arena holds values that all die at once, in memory that is used again afterwards. The zero value
// is ready for use. A nil Arena holds nothing, so that each value is allocated.
//
//	value := arena.Keep(appendValue(arena.Room()))
type Arena struct {
	chunks []*[chunkBytes]byte
	rest   []byte // the free end of the last chunk
}

// Room returns the empty buffer to which the next value is to be appended. It returns nil once the
// arena is full.
func (a *Arena) Room() []byte {
	if a == nil {
		return nil
	}
	switch {
	case len(a.rest) >= leastRoom:
	case len(a.chunks) == mostChunks:
		a.rest = nil
	default:
		chunk, _ := chunks.Get().(*[chunkBytes]byte)
		a.chunks, a.rest = append(a.chunks, chunk), chunk[:]
	}
	return a.rest[:0]
}

// Keep gets the result of that append, and returns it. The value stays valid until Free.
func (a *Arena) Keep(value []byte) []byte {
	if a == nil {
		return value
	}
	if len(value) <= len(a.rest) { // otherwise the append has moved it elsewhere
		a.rest = a.rest[len(value):]
	}
	return value[:len(value):len(value)]
}

// Free ends the life of all values.
func (a *Arena) Free() {
	for _, chunk := range a.chunks {
		chunks.Put(chunk)
	}
	*a = Arena{}
}
