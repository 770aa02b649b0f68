//go:build (amd64 || arm64) && gc && !purego

package prefetch

import "unsafe"

// lines asks for n cache lines, and at least for one.
//
//go:noescape
func lines(at unsafe.Pointer, n int)
