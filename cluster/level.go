package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// The feature level says which kinds of records and messages a cluster may use. It is a hidden key,
// so it has a place in the log, and it never falls. The leader raises it in three steps:
//
//  1. It asks all members for the highest level that they support, standbys and read replicas too.
//     A release without levels says nothing, which means 0.
//  2. Each member promises the level: it writes the number into its identity, as the format of its
//     directory. From then on, a version that lacks the level refuses to start there.
//  3. The leader commits the level.
//
// A leader that has promised a level adds only nodes that promise it too. So when a level is in the
// log, every present and future member has promised it (I13). A crash between the steps leaves some
// promises and no level, and the next leader begins again.

// Level returns the feature level in this node's data.
func (g *Group) Level() int { return datadir.LevelOf(g.store) }

// maxLevel returns the highest level that this node supports. A promise outweighs Config.MaxLevel,
// because the cluster may use that level already.
func (n *Node) maxLevel() int { return max(n.cfg.MaxLevel, n.identity.Get().Format) }

// checkLevel runs when the node starts. Data from a backup may have a level that the directory has
// not promised yet.
func (n *Node) checkLevel() error {
	if err := n.identity.Promise(n.group.Level()); err != nil {
		return err
	}
	if promised := n.identity.Get().Format; promised > n.cfg.MaxLevel {
		n.log.Warn("--max-level has no effect: this node has agreed to a higher feature level already, and a level never falls",
			"max_level", n.cfg.MaxLevel, "level", promised)
	}
	return nil
}

// promise answers the leader's request to promise a level.
func (n *Node) promise(level int, a *controlAnswer) error {
	if level > n.maxLevel() {
		a.refuse("it supports only level %d", n.maxLevel())
		return nil
	}
	return n.identity.Promise(level)
}

// levelObstacle is why a leader has not raised the level.
type levelObstacle struct {
	term   uint64
	reason string
}

// raiseLevel raises the level as far as all members allow, if this node leads. Only the membership
// loop calls it.
func (n *Node) raiseLevel(ctx context.Context) {
	s := n.group.session()
	if s == nil || n.group.Level() >= n.maxLevel() {
		return
	}
	term, ok := s.leading()
	if !ok {
		return
	}
	n.changing.Lock()
	defer n.changing.Unlock()
	err := n.tryLevel(ctx, s, term)
	if err == nil {
		n.obstacle.Store(nil)
		n.log.Info("raised the feature level: versions that lack it can no longer run in this cluster", "level", n.group.Level())
		return
	}
	now := &levelObstacle{term, err.Error()}
	if before := n.obstacle.Swap(now); ctx.Err() == nil && (before == nil || *before != *now) {
		n.log.Info("the feature level waits", "level", n.group.Level(), "reason", err)
	}
}

// tryLevel takes the three steps. The caller must hold n.changing.
func (n *Node) tryLevel(ctx context.Context, s *session, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*changeTimeout)
	defer cancel()
	if err := s.changing.Acquire(ctx, 1); err != nil { // a change whose caller has given up may still add a node
		return errors.New("the membership is changing")
	}
	defer s.changing.Release(1)
	members, level, err := n.commonLevel(n.examine(ctx, s))
	if err != nil {
		return err
	}
	if err := n.noStray(); err != nil {
		return err
	}
	for a := range askAll(ctx, n.ask, members, controlRequest{Op: opPromise, Level: level}) {
		if a.err != nil {
			return fmt.Errorf("%s has not saved the level: %s", datadir.NameOf(a.id), shortReason(a.err))
		}
		if !a.OK {
			return fmt.Errorf("%s has not saved the level: %s", datadir.NameOf(a.id), a.Reason)
		}
	}
	return n.commitLevel(ctx, s, term, level)
}

// commonLevel returns the members, and the highest level that all of them support. If that is the
// present level, the error names the members that hold it there.
func (n *Node) commonLevel(c *census) (members []string, level int, err error) {
	present, level := n.group.Level(), n.maxLevel()
	var reasons []string
	for _, server := range c.servers {
		id := string(server.ID)
		members = append(members, id)
		a, answers := c.answers[id]
		switch {
		case !answers:
			reasons = append(reasons, datadir.NameOf(id)+" does not answer")
		case a.MaxLevel <= present:
			reasons = append(reasons, holdsLevel(datadir.NameOf(id), a.MaxLevel))
		}
		level = min(level, a.MaxLevel)
	}
	if len(reasons) > 0 {
		slices.Sort(reasons)
		return nil, 0, errors.New(strings.Join(reasons, "; "))
	}
	return members, level, nil
}

func holdsLevel(name string, level int) string {
	return fmt.Sprintf("%s supports only level %d (an older version, or --max-level)", name, level)
}

// commitLevel writes the level. Clients may have stored a stray meanwhile, and in another term the
// cluster may have other members. So it checks both where no write can come in between.
func (n *Node) commitLevel(ctx context.Context, s *session, term uint64, level int) error {
	var refusal error
	errs := n.group.Propose(ctx, 1, 0, func(tx *Tx, _ int) {
		if now, _ := s.leading(); now != term {
			refusal = errors.New("the leader has changed")
		} else if tx.CountKeys().Strays > 0 {
			refusal = errors.New("a client has just stored a key with the reserved prefix")
		} else {
			_ = tx.Put(keyspace.Level, keyspace.FormatLevel(level), 0) // a failure is the operation's outcome
		}
	})
	if errs != nil {
		return fmt.Errorf("the level cannot be written: %w", errs[0])
	}
	return refusal
}

// noStray returns an error that names a stray, if there is one (package keyspace). Finding one
// takes a walk through all keys, so noStray remembers it.
func (n *Node) noStray() error {
	store := n.group.store
	strays := store.CountKeys().Strays
	if strays == 0 {
		return nil
	}
	if _, found := store.Lookup(n.stray); !found {
		n.stray = nil
	}
	for cursor, more := uint64(0), true; more && n.stray == nil; more = cursor != 0 {
		cursor = store.ScanKeys(cursor, 1024, func(key []byte, _ bitcask.Item) {
			if keyspace.Reserved(key) && !keyspace.IsSetting(key) {
				n.stray = slices.Clone(key)
			}
		})
	}
	return fmt.Errorf("the key %.200q begins with the reserved prefix %q: rename or delete it (such keys: %d)", n.stray, keyspace.Prefix, strays)
}

// levelWaits returns why this node, if it leads, keeps the level below the highest that it knows.
// The result is empty if nothing stands in the way, or if the node has not found that out yet.
func (n *Node) levelWaits() string {
	term, level := n.group.LeaderTerm(), n.group.Level()
	if term == 0 || level >= keyspace.KnownLevel {
		return ""
	}
	if level >= n.maxLevel() {
		return holdsLevel(datadir.NameOf(n.ID()), n.maxLevel())
	}
	if o := n.obstacle.Load(); o != nil && o.term == term {
		return o.reason
	}
	return ""
}

// levelRefusal returns why this leader does not add a node that supports at most the given level,
// or "" if that level is enough.
func (n *Node) levelRefusal(supported int) string {
	promised := n.identity.Get().Format
	if supported >= promised {
		return ""
	}
	return fmt.Sprintf("cluster %s has agreed to feature level %d, and this node supports only level %d: "+
		"start it with a version as new as that of the other nodes, and without --max-level", n.ClusterID(), promised, supported)
}

// NeedLevel returns nil if the cluster has reached a feature level. Otherwise the error names the
// nodes or the key that hold the level back. A new cluster reaches its level within moments, and
// NeedLevel waits for that until ctx ends.
func (n *Node) NeedLevel(ctx context.Context, level int) error {
	for int(n.reached.Load()) < level {
		a := controlAnswer{Level: n.group.Level()}
		if leader, _, _, ok := n.group.Leader(); ok && a.Level < level {
			var err error
			if a, err = n.ask(ctx, leader, controlRequest{Op: opState}); err == nil && a.MaxLevel < level && a.LevelWaits == "" {
				a.LevelWaits = holdsLevel(datadir.NameOf(leader), a.MaxLevel)
			}
		}
		switch {
		case a.Level >= level:
			n.reached.Store(int32(a.Level))
		case a.LevelWaits != "":
			return errors.New(a.LevelWaits)
		case !wait.For(ctx, levelPause):
			return errors.New("no leader has answered")
		default:
			n.wake.Notify()
		}
	}
	return nil
}

// levelPause is the pause between two questions of NeedLevel.
const levelPause = 20 * time.Millisecond

// noteLevel adds the level, and what holds it back, from the answers of the nodes.
func (c *ClusterStatus) noteLevel() {
	var reasons []string
	for _, st := range c.Nodes {
		c.Level = max(c.Level, st.Level)
		c.LevelWaits += st.LevelWaits // only the leader has one
	}
	for _, st := range c.Nodes {
		if st.Role != RoleUnreachable && st.MaxLevel <= c.Level {
			reasons = append(reasons, holdsLevel(st.ID, st.MaxLevel))
		}
	}
	leaderHolds := slices.ContainsFunc(c.Nodes, func(st Status) bool { return st.Role == RoleLeader && st.MaxLevel <= c.Level })
	if c.Level >= keyspace.KnownLevel {
		c.LevelWaits = ""
	} else if leaderHolds { // such a leader does not ask the others
		c.LevelWaits = strings.Join(reasons, "; ")
	}
}
