package cask

import (
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// asOwner returns the plain disk, because new files inherit the permissions of their directory.
func asOwner(on *cli.Computer, _ string) vfs.FS { return on.Disk() }
