// Package host lists what a node needs from the computer on which it runs. A simulation gives each
// node a Host of its own, and so runs a whole cluster in one process.
package host

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Host is a computer. Each field that is nil means the real one.
type Host struct {
	// FS has all files in the data directory, except for the votes.
	FS vfs.FS
	// NewVolume says that the volume of the data directory was made for this start, so no other one
	// can be mounted late. The node then takes the place of a silent member with its name at once.
	NewVolume bool
	// RestoresToRead says that no node will start from a directory that is restored here. Its data
	// then keeps the time of the backup, so that this computer's clock expires no key.
	RestoresToRead bool
	// OpenVotes opens the file with raft's term and vote. BoltDB cannot use FS: it maps a real file.
	OpenVotes func(path string) (Votes, error)
	// Network has all ports of the node.
	Network network.Network
	// SinceBoot returns an id of the computer's last start, and the uptime since then.
	SinceBoot func() (boot string, uptime time.Duration)
	// Usage returns how much the node uses of the disk, of the memory and of its file descriptors.
	Usage func() (disk, memory, files vitals.Use)
	// Compute is called again and again while a large write is evaluated. A simulation lets time
	// pass in it, because its clock stands still while a goroutine computes.
	Compute func()
	// Evaluated is called each time that the node evaluates a command, with the command's name. Tests
	// count the calls.
	Evaluated func(command string)
	// Drain is called before the node is removed from its cluster, and finishes the work that needs
	// a member. The removal may still fail. It is nil if there is never such work.
	Drain func(ctx context.Context)
}

// Votes is a small file of keys and values. Set returns when the value is durable. For a missing
// key, Get returns nil or raft-boltdb's ErrKeyNotFound.
type Votes interface {
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
	Close() error
}

// Space returns the use of the volume that has dir. The limit is 0 if it is unknown.
func (h *Host) Space(dir string) vitals.Use {
	if h.Usage != nil {
		disk, _, _ := h.Usage()
		return disk
	}
	space := machine.SpaceOf(dir)
	return vitals.Use{Used: int64(space.Size - space.Free), Limit: int64(space.Size)}
}

// Disk returns FS, or the real file system.
func (h *Host) Disk() vfs.FS { return vfs.OrOS(h.FS) }
