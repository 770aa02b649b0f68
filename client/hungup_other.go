//go:build !unix && !windows

package client

import "syscall"

const errReset = syscall.ECONNRESET

func hangUpCheck(any) func() bool { return nil }
