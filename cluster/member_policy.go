package cluster

import (
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// memberPolicy replaces Config.Voters and Timing.Replace.
type memberPolicy struct {
	voters  int
	replace time.Duration
}

// SetPolicy changes Config.Voters and Timing.Replace while the node runs.
func (g *Group) SetPolicy(voters int, replace time.Duration) {
	g.policy.Store(&memberPolicy{voters, replace})
}

func (g *Group) maxVoters() int {
	if p := g.policy.Load(); p != nil {
		return p.voters
	}
	return g.cfg.Voters
}

func (g *Group) replaceAfter() time.Duration {
	if p := g.policy.Load(); p != nil {
		return p.replace
	}
	return g.cfg.Timing.Replace
}

// putLevel writes a feature level. The first entry of a new cluster also gets Config.FirstPolicy,
// so no client sees the cluster without it. A cluster that is held at the floor is as that release
// would have made it. A failure is the operation's outcome.
func (g *Group) putLevel(tx *Tx, level int) {
	_ = tx.Put(keyspace.Level, keyspace.FormatLevel(level), 0)
	own := g.identity.Get().Upgrade
	if g.cfg.FirstPolicy != nil && g.store.Len() == 0 && own.Born && own.Level >= keyspace.LevelPolicy {
		_ = tx.Put(keyspace.Policy, g.cfg.FirstPolicy, 0)
	}
}
