//go:build aix || solaris

package native

// TotalMemory returns 0, which means that the size is unknown.
func TotalMemory() int64 { return 0 }
