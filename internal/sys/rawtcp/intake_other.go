//go:build !linux

package rawtcp

import (
	"net"
	"sync/atomic"
)

type poller struct{ reports atomic.Uint64 }

func newPoller() *poller { return nil }

// Add returns nil.
func (in *Intake) Add(net.Conn) *Inlet { return nil }

func (*poller) active(func(fd int32, unread bool) bool) {}

func (*poller) close() {}
