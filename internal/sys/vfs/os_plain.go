//go:build !faults

package vfs

// OS returns the file system of the machine.
func OS() FS { return osFS{} }
