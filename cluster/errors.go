package cluster

import (
	"errors"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/cluster/propose"
)

// These errors say why an operation failed. After ErrUnknown (I10), the operation may or may not
// have been applied. After every other error, nothing was applied, and the operation can be sent
// again.
var (
	ErrNotLeader  = propose.ErrNotLeader
	ErrNoLeader   = errors.New("cluster: no leader is known")
	ErrOverloaded = propose.ErrOverloaded
	ErrNotApplied = propose.ErrNotApplied
	ErrUnknown    = propose.ErrUnknown
	ErrNoMemory   = propose.ErrNoMemory
	ErrBelowFloor = propose.ErrBelowFloor

	ErrNotConfirmed = confirm.ErrNotConfirmed
	ErrClosed       = confirm.ErrClosed
	ErrStalled      = disklog.ErrStalled
	ErrIdentity     = datadir.ErrRefused
	ErrConfig       = datadir.ErrConfig
)

// Definite reports whether err says that an operation was certainly not applied.
func Definite(err error) bool { return propose.Definite(err) }
