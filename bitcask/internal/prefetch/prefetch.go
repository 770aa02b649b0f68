// Package prefetch asks the processor for memory that will be read soon, so that several cache
// misses overlap.
//
//	prefetch.Slice(record)
//
// A prefetch is only a hint. It never faults, and never reads from disk, even in a memory map. On
// processors other than amd64 and arm64, and with the build tag purego, it does nothing.
package prefetch

import "unsafe"

const lineBytes = 64

// Slice asks for the cache lines of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		at := unsafe.Pointer(unsafe.SliceData(s))
		bytes := int(uintptr(at)%lineBytes) + len(s)*int(unsafe.Sizeof(s[0]))
		lines(at, (bytes+lineBytes-1)/lineBytes)
	}
}
