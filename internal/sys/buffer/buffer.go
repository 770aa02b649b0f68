// Package buffer allocates buffers for values that are large, or many.
package buffer

// populateBytes is the size from which Grow populates all pages of a new buffer in advance. A
// smaller buffer mostly gets memory that Go has used before, so its pages are populated already.
const populateBytes = 64 << 10

// Grow returns b with room for n more bytes. If b is nil, the result has a capacity of exactly n.
//
// Without Grow, the first write to a large buffer causes a page fault for each page. On a virtual
// machine, the first write of 7 MB took 25 to 60 ms, and with Grow 2 to 5 ms. Go cannot interrupt a
// copy: if a garbage collection begins during such a write, all goroutines wait until the write
// ends.
func Grow(b []byte, n int) []byte {
	if b != nil && n <= cap(b)-len(b) {
		return b
	}
	size := max(len(b)+n, cap(b)+cap(b)/4)
	grown := make([]byte, len(b), size)
	if size >= populateBytes {
		populate(grown[:size])
	}
	copy(grown, b)
	return grown
}
