// Package downgrade decides when the downgrade window closes. The feature level never falls, and
// once it has risen, the earlier version cannot open the data. So the level waits for one of these:
//
//   - A command needs it (need.go). A new form that only saves time is no need.
//   - An operator finalizes the upgrade.
//   - Time has passed since the last member was upgraded.
//
// A new cluster has no earlier version to go back to, and does not wait. Nor does a level below
// keyspace.FloorLevel, at which a cluster takes no writes. Package cluster raises the level
// (member_level.go).
package downgrade

import (
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Time is how long the downgrade window stays open by itself.
const Time = 7 * 24 * time.Hour

// Finalize is the cluster.AdminOp that closes the downgrade window.
const Finalize = "finalize"

// Upgrade is what a node remembers while it supports a higher level than its cluster has. It is a
// part of the node's identity, where earlier versions overlook it.
//
// It is not in the log, because FLUSHALL under the earlier release would delete a new hidden key.
type Upgrade struct {
	// Level is the highest level that the node supports.
	Level int `json:"level"`
	// Since is when the node began to wait, in ms of the cluster's clock, which nobody can set. It is
	// 0 until the node knows the time, and while it leads a member that holds the level back.
	Since int64 `json:"since,omitempty"`
	// Term is the node's last term of Raft.
	Term uint64 `json:"term,omitempty"`
	// Born says that the node supported Level before it was in a cluster.
	Born bool `json:"born,omitempty"`
}

// Resume returns the record of a node that starts with a term on its disk. If that is not the term
// of the record, an earlier version has run meanwhile, and the wait begins again. Without an
// election, the leader has seen that version, and its own wait begins again.
func (u Upgrade) Resume(supported int, term uint64, inCluster bool) Upgrade {
	if u.Level != supported {
		return Upgrade{Level: supported, Born: !inCluster}
	}
	if u.Term != term {
		u.Since = 0
	}
	return u
}

// Member is what the leader knows of a member that supports a higher level than the present one.
type Member struct {
	// Upgrade is nil if the member cannot read its data, or has applied a higher level already.
	Upgrade *Upgrade
	// Promised is the level that its directory has agreed to.
	Promised        int
	BootstrapMember bool
}

// Why the level rises without anybody asking for it.
const (
	belowFloor  = "this version writes nothing below that level"
	newCluster  = "the cluster is new"
	interrupted = "an earlier attempt was interrupted"
	timeIsUp    = "seven days have passed since the last node was upgraded"
)

// Decide returns why the level must rise now. If it must not, Decide returns when it will. Times are
// in ms of the cluster's clock.
func Decide(level int, members []Member, now int64) (cause string, until int64) {
	if level < keyspace.FloorLevel {
		return belowFloor, 0
	}
	born, founded, since := true, false, int64(0)
	for _, m := range members {
		if m.Promised > level { // the earlier version refuses that directory already
			return interrupted, 0
		}
		founded = founded || m.BootstrapMember
		born = born && m.Upgrade != nil && m.Upgrade.Born
		if m.Upgrade == nil {
			continue
		}
		if since = max(since, m.Upgrade.Since); m.Upgrade.Since == 0 {
			since = max(since, now)
		}
	}
	switch until = since + Time.Milliseconds(); {
	case born && founded: // without a founder, new nodes have replaced those of an earlier version
		return newCluster, 0
	case now >= until:
		return timeIsUp, 0
	}
	return "", until
}
