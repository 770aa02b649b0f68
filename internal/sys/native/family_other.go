//go:build unix && !linux

package native

import (
	"os/signal"
	"syscall"
)

// AdoptOrphans returns false: only on Linux does a process adopt the orphans of its descendants.
func AdoptOrphans() bool { return false }

func dieWithThread(*syscall.SysProcAttr) {}

func descendants() []process { return nil }

func isIgnored(sig syscall.Signal) bool { return signal.Ignored(sig) }
