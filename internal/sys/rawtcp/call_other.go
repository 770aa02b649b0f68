//go:build unix && (!linux || race)

package rawtcp

import "syscall"

// Other systems have no stable numbers for their calls. And only package syscall can tell the race
// detector which memory a call uses.

// Write is like syscall.Write. The descriptor must be in non-blocking mode.
func Write(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }

func read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }
