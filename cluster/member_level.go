package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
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

// levels raises the feature level while this node leads, and answers for this node's own level.
type levels struct {
	group    *Group
	log      *slog.Logger
	changing *wait.Mutex // membership.changing: no node joins while the level rises
	wake     wait.Signal // wakes the membership loop, which calls raise

	stray    []byte                        // the stray that noStray found last; owned by the membership loop
	obstacle atomic.Pointer[levelObstacle] // why this node did not raise the level when it last tried
	reached  atomic.Int32                  // a level that the cluster is known to have
}

// Level returns the feature level in this node's data. If the record is damaged, it returns the
// level that it has read last, so that no client is told of a lower one.
func (g *Group) Level() int {
	value, err := g.store.Get(keyspace.Level)
	if errors.Is(err, bitcask.ErrCorrupt) {
		g.damage.note(err)
		return int(g.lastLevel.Load())
	}
	level := keyspace.ParseLevel(value)
	g.lastLevel.Store(int32(level))
	return level
}

// supported returns the highest level that this node supports. A promise outweighs Config.MaxLevel,
// because the cluster may use that level already.
func (l *levels) supported() int { return max(l.group.cfg.MaxLevel, l.group.identity.Get().Format) }

// check runs when the node starts. Data from a backup may have a level that the directory has
// not promised yet.
func (l *levels) check() error {
	if err := l.group.identity.Promise(l.group.Level()); err != nil {
		return err
	}
	if promised := l.group.identity.Get().Format; promised > l.group.cfg.MaxLevel {
		l.log.Warn("--max-level has no effect: this node has agreed to a higher feature level already, and a level never falls",
			"max_level", l.group.cfg.MaxLevel, "level", promised)
	}
	return nil
}

// promise answers the leader's request to promise a level.
func (l *levels) promise(level int, a *answerHead) error {
	if level > l.supported() {
		a.refuse("it supports only level %d", l.supported())
		return nil
	}
	return l.group.identity.Promise(level)
}

// levelObstacle is why a leader has not raised the level.
type levelObstacle struct {
	term   uint64
	reason string
}

// raise raises the level as far as all members allow, if this node leads. Only the membership
// loop calls it.
func (l *levels) raise(ctx context.Context) {
	s := l.group.instance()
	if s == nil || l.group.Level() >= l.supported() {
		return
	}
	term, ok := s.leading()
	if !ok {
		return
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	err := l.try(ctx, s, term)
	if err == nil {
		l.obstacle.Store(nil)
		l.log.Info("raised the feature level: versions that lack it can no longer run in this cluster", "level", l.group.Level())
		return
	}
	now := &levelObstacle{term, err.Error()}
	if before := l.obstacle.Swap(now); ctx.Err() == nil && (before == nil || *before != *now) {
		l.log.Info("the feature level waits: it rises once every member answers and supports it", "level", l.group.Level(), "reason", err)
	}
}

// try takes the three steps. The caller must hold l.changing.
func (l *levels) try(ctx context.Context, s *raftInstance, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*changeTimeout)
	defer cancel()
	if err := s.changing.Acquire(ctx, 1); err != nil { // a change whose caller has given up may still add a node
		return errors.New("the membership is changing")
	}
	defer s.changing.Release(1)
	members, level, err := l.common(s.examine(ctx))
	if err != nil {
		return err
	}
	if err := l.noStray(); err != nil {
		return err
	}
	for r := range askAll(ctx, l.group.send, members, promiseRequest{Level: level}) {
		if r.err != nil {
			return fmt.Errorf("%s has not saved the level: %s", datadir.NameOf(r.id), shortReason(r.err))
		}
		if !r.answer.OK {
			return fmt.Errorf("%s has not saved the level: %s", datadir.NameOf(r.id), r.answer.Reason)
		}
	}
	return l.commit(ctx, s, term, level)
}

// common returns the members, and the highest level that all of them support. If that is the
// present level, the error names the members that hold it there.
func (l *levels) common(c *census) (members []string, level int, err error) {
	present, level := l.group.Level(), l.supported()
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

// commit writes the level. Clients may have stored a stray meanwhile, and in another term the
// cluster may have other members. So it checks both where no write can come in between.
func (l *levels) commit(ctx context.Context, s *raftInstance, term uint64, level int) error {
	var refusal error
	errs := l.group.Propose(ctx, 1, 0, func(tx *Tx, _ int) {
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
func (l *levels) noStray() error {
	store := l.group.store
	strays := store.CountKeys().Strays
	if strays == 0 {
		return nil
	}
	if _, found := store.Lookup(l.stray); !found {
		l.stray = nil
	}
	for cursor, more := uint64(0), true; more && l.stray == nil; more = cursor != 0 {
		cursor = store.ScanKeys(cursor, 1024, func(key []byte, _ bitcask.Item) {
			if keyspace.Reserved(key) && !keyspace.IsSetting(key) {
				l.stray = slices.Clone(key)
			}
		})
	}
	return fmt.Errorf("the key %.200q begins with the reserved prefix %q: rename or delete it (such keys: %d)", l.stray, keyspace.Prefix, strays)
}

// waitsFor returns why this node, if it leads, keeps the level below the highest that it knows.
// The result is empty if nothing stands in the way, or if the node has not found that out yet.
func (l *levels) waitsFor() string {
	term, level := l.group.LeaderTerm(), l.group.Level()
	if term == 0 || level >= keyspace.KnownLevel {
		return ""
	}
	if level >= l.supported() {
		return holdsLevel(datadir.NameOf(l.group.nodeID), l.supported())
	}
	if o := l.obstacle.Load(); o != nil && o.term == term {
		return o.reason
	}
	return ""
}

// refusal returns why this leader does not add a node that supports at most the given level,
// or "" if that level is enough.
func (l *levels) refusal(supported int) string {
	promised := l.group.identity.Get().Format
	if supported >= promised {
		return ""
	}
	return fmt.Sprintf("cluster %s has agreed to feature level %d, and this node supports only level %d: "+
		"start it with a version as new as that of the other nodes, and without --max-level", l.group.clusterID(), promised, supported)
}

// NeedLevel returns nil if the cluster has reached a feature level. Otherwise the error names the
// nodes or the key that hold the level back. A new cluster reaches its level within moments, and
// NeedLevel waits for that until ctx ends.
func (n *Node) NeedLevel(ctx context.Context, level int) error { return n.levels.await(ctx, level) }

func (l *levels) await(ctx context.Context, level int) error {
	for int(l.reached.Load()) < level {
		a := stateAnswer{Level: l.group.Level()}
		if leader, _, _, ok := l.group.Leader(); ok && a.Level < level {
			var err error
			if a, err = ask(ctx, l.group.send, leader, stateRequest{}); err == nil && a.MaxLevel < level && a.LevelWaits == "" {
				a.LevelWaits = holdsLevel(datadir.NameOf(leader), a.MaxLevel)
			}
		}
		switch {
		case a.Level >= level:
			l.reached.Store(int32(a.Level))
		case a.LevelWaits != "":
			return errors.New(a.LevelWaits)
		case !wait.For(ctx, levelPause):
			return errors.New("no leader has answered")
		default:
			l.wake.Notify()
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
