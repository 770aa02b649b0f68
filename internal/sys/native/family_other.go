//go:build unix && !linux

package native

import "syscall"

// AdoptOrphans returns false: only on Linux does a process adopt the orphans of its descendants.
func AdoptOrphans() bool { return false }

func dieWithThread(*syscall.SysProcAttr) {}

func descendants() []process { return nil }
