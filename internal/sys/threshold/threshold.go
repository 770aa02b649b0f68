//go:build !simulation

package threshold

// Count marks a number of keys, members or steps. The code must work with any number from 4 to n.
func Count(n int) int { return n }

// Bytes marks a size. The code must work with any size from 64 to n.
func Bytes(n int) int { return n }
