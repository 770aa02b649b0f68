//go:build !linux

package machine

// Volatile returns "", because only Linux tells which directories are kept in memory.
func Volatile(string) string { return "" }
