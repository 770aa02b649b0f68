//go:build !linux

package dev

import "syscall"

// childAttributes leaves the nodes in dev's process group, so that Ctrl-C in the terminal reaches
// them too. Most of these systems cannot kill a process when its parent dies.
func childAttributes() *syscall.SysProcAttr { return nil }
