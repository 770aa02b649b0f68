package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// The feature level says which kinds of records and messages a cluster may use. It is a hidden key,
// so it has a place in the log, and it never falls. Package downgrade says when it may rise. The
// leader raises it in three steps:
//
//  1. It asks all members for the highest level that they support, standbys and read replicas too.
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
	wake     wait.Signal // wakes the membership loop, which calls reconcile

	stray   []byte                         // the stray that noStray found last; changing guards it
	outlook atomic.Pointer[levelOutlook]   // what this node found when it last tried to raise the level
	need    atomic.Pointer[downgrade.Need] // for the next try
	reached atomic.Int32                   // a level that the cluster is known to have
	adding  atomic.Bool                    // membership.welcome adds a node, perhaps since an earlier term
}

// Level returns the feature level in this node's data. If the record is damaged, it returns the
// level that it has read last, so that no client is told of a lower one.
func (g *Group) Level() int {
	value, err := g.store.Get(keyspace.Level)
	if errors.Is(err, engine.ErrCorrupt) {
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
	supported, inCluster := l.supported(), l.group.clusterID() != ""
	l.remember(func(u *downgrade.Upgrade) { *u = u.Resume(supported, l.group.firstTerm, inCluster) })
	return nil
}

// remember changes this node's record of its upgrade, which it has only while the level waits.
func (l *levels) remember(change func(u *downgrade.Upgrade)) {
	waits := l.group.Level() < l.supported()
	err := l.group.identity.Update(func(id *datadir.Identity) error {
		if change(&id.Upgrade); !waits {
			id.Upgrade = downgrade.Upgrade{}
		}
		return nil
	})
	if err != nil {
		l.log.Debug("cannot save since when this node is upgraded: the downgrade window may stay open longer", "error", err)
	}
}

// noteLastTerm is called when the group is closed. A handover has raised the term since the last
// call of reconcile.
func (l *levels) noteLastTerm() {
	_ = l.group.identity.Update(func(id *datadir.Identity) error { // at worst, the wait begins again
		if id.Upgrade.Level != 0 {
			id.Upgrade.Term = l.group.stable.Term()
		}
		return nil
	})
}

// now returns the time of the cluster's clock in ms, or 0 if this node does not know it.
func (l *levels) now() int64 { return time.Duration(l.group.clock.Read().Cluster).Milliseconds() }

// promise answers the leader's request to promise a level. A former leader refuses while it still
// adds a node at the old level, because it may lead again when that node answers.
func (l *levels) promise(level int, a *answerHead) error {
	if level > l.supported() {
		a.refuse("it supports only level %d", l.supported())
		return nil
	}
	err := l.group.identity.Promise(level)
	if l.adding.Load() { // after the write, so that a later welcome reads the promise
		a.refuse("it is still adding a node")
	}
	return err
}

// levelOutlook is why a leader has not raised the level.
type levelOutlook struct {
	term    uint64
	present int    // the level then
	highest int    // the level that could be reached; present if something stands in the way
	reason  string // what stands in the way of a higher level than that
	held    bool   // a member supports only the present level
	until   int64  // when the downgrade window closes, in ms of the cluster's clock; 0 if there is no such time
}

// reconcile raises the level if this node leads and the downgrade window closes. Only the
// membership loop calls it.
func (l *levels) reconcile(ctx context.Context) {
	need := l.need.Swap(nil) // a command that is refused now must not close the downgrade window later
	if s := l.group.instance(); s != nil && l.group.Level() < l.supported() {
		_ = l.raise(ctx, s, need) // the outlook has the reason
	}
	term, now := l.group.term(), l.now()
	held := l.latest().held
	l.remember(func(u *downgrade.Upgrade) {
		switch {
		case held:
			u.Since = 0
		case u.Since == 0:
			u.Since = now
		}
		u.Term = term
	})
}

// raise raises the level as far as all members allow, if the downgrade window closes. need may be
// nil.
func (l *levels) raise(ctx context.Context, s *raftInstance, need *downgrade.Need) error {
	term, ok := s.leading()
	if !ok {
		return l.group.notLeader()
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	before, now := l.latest(), levelOutlook{term: term, present: l.group.Level()}
	cause, err := l.try(ctx, s, need, &now)
	if err != nil {
		now.highest, now.reason, now.until = now.present, err.Error(), 0
	}
	if ctx.Err() == nil {
		l.outlook.Store(&now)
	}
	switch {
	case err == nil && cause != "":
		l.log.Info("raised the feature level: the downgrade window is closed, and versions that lack the level can no longer run in this cluster",
			"level", l.group.Level(), "because", cause)
		l.wake.Notify() // a new cluster goes on from the floor
	case err == nil && before.until == 0:
		l.log.Info("a downgrade is still possible: the feature level rises when a command needs it, with \"raftcask cluster finalize\", or at this time",
			"level", now.present, "until", l.downgradeUntil().Format(time.RFC3339))
	case err == nil || ctx.Err() != nil || before.reason == now.reason:
	case now.present < keyspace.FloorLevel:
		l.log.Warn("the cluster takes no writes until it has upgraded its data", "level", now.present, "reason", err)
	default:
		l.log.Info("the feature level waits: it can rise once every member answers and supports it", "level", now.present, "reason", err)
	}
	return err
}

// try fills the outlook in. If the downgrade window closes, it takes the three steps and returns
// why. The caller must hold l.changing.
func (l *levels) try(ctx context.Context, s *raftInstance, need *downgrade.Need, o *levelOutlook) (cause string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*changeTimeout)
	defer cancel()
	if err := s.changing.Acquire(ctx, 1); err != nil { // a change whose caller has given up may still add a node
		return "", errors.New("the membership is changing")
	}
	defer s.changing.Release(1)
	c := s.examine(ctx)
	members := l.survey(c, o)
	if o.present < keyspace.FloorLevel {
		if o.highest < keyspace.FloorLevel {
			return "", errors.New(o.reason + memberSteps)
		}
		o.highest = keyspace.FloorLevel // so that the last release can still run
	}
	if o.highest <= o.present {
		return "", errors.New(o.reason)
	}
	if err := l.noStray(); err != nil {
		return "", err
	}
	cause, o.until = downgrade.Decide(o.present, members, l.group.clock.Now().UnixMilli())
	if need != nil && o.present < need.Level && need.Level <= o.highest {
		cause = need.By + " needs it"
	}
	if cause == "" {
		return "", nil
	}
	for r := range askAll(ctx, l.group.send, slices.Sorted(maps.Keys(c.answers)), promiseRequest{Level: o.highest}) {
		if r.err != nil {
			r.answer.Reason = shortReason(r.err)
		}
		if !r.answer.OK {
			return "", fmt.Errorf("%s has not saved the level: %s; \"raftcask cluster status\" shows what it needs", datadir.NameOf(r.id), r.answer.Reason)
		}
	}
	return cause, l.commit(ctx, s, o.term, o.highest)
}

// memberSteps follows the members that keep the level below the floor.
const memberSteps = `: start each such member with this version, or remove it with "raftcask cluster remove NAME"`

// survey returns the members, and notes the highest level that all of them support, and who holds
// the level there.
func (l *levels) survey(c *memberStates, o *levelOutlook) (members []downgrade.Member) {
	o.highest = l.supported()
	for _, server := range c.servers {
		o.highest = max(o.present, min(o.highest, c.answers[string(server.ID)].MaxLevel))
	}
	var reasons []string
	for _, server := range c.servers {
		name := datadir.NameOf(string(server.ID))
		a, answers := c.answers[string(server.ID)]
		switch {
		case !answers:
			reasons = append(reasons, name+" does not answer")
		case a.MaxLevel <= o.highest:
			reasons, o.held = append(reasons, holdsLevel(name, a.MaxLevel)), o.held || a.MaxLevel <= o.present
		}
		founder := a.Prepared != nil && a.Prepared.ClusterID == a.ClusterID
		members = append(members, downgrade.Member{Upgrade: a.Upgrade, Promised: a.Promised, BootstrapMember: founder})
	}
	slices.Sort(reasons)
	o.reason = strings.Join(reasons, "; ")
	return members
}

func holdsLevel(name string, level int) string {
	return fmt.Sprintf("%s supports only level %d (an older version, or --max-level)", name, level)
}

// finalize closes the downgrade window for an operator.
func (l *levels) finalize(ctx context.Context, s *raftInstance) (AdminResult, error) {
	for level := l.group.Level(); level < keyspace.KnownLevel; level = l.group.Level() { // the floor is a step of its own
		err := l.raise(ctx, s, &downgrade.Need{Level: level + 1, By: `"raftcask cluster finalize"`})
		if l.group.Level() == level && (errors.Is(err, ErrNotLeader) || errors.Is(err, ErrNoLeader)) {
			return AdminResult{}, err
		}
		if l.group.Level() == level {
			return AdminResult{}, fmt.Errorf("%w: the feature level stays at %d: %w", ErrNotApplied, level, err)
		}
	}
	return AdminResult{Done: true, Message: fmt.Sprintf("the feature level is %d, and a downgrade to an earlier version is not possible", l.group.Level())}, nil
}

// commit writes the level. In another term the cluster may have other members, so it checks the
// term where no write can come in between.
func (l *levels) commit(ctx context.Context, s *raftInstance, term uint64, level int) error {
	var refusal error
	errs := l.group.Propose(ctx, 1, 0, func(tx *Tx, _ int) {
		if now, _ := s.leading(); now != term {
			refusal = errors.New("the leader has changed")
		} else {
			l.group.putLevel(tx, level)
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
		cursor = store.ScanKeys(cursor, 1024, func(key []byte, _ engine.Item) {
			if keyspace.Reserved(key) && !keyspace.IsSetting(key) {
				l.stray = slices.Clone(key)
			}
		})
	}
	return fmt.Errorf("the key %.200q begins with the reserved prefix %q: save its value, and delete it with DEL (such keys: %d)", l.stray, keyspace.Prefix, strays)
}

// latest returns the outlook if this node leads and has one for the present level, and otherwise the
// zero value.
func (l *levels) latest() levelOutlook {
	if o := l.outlook.Load(); o != nil && o.term == l.group.LeaderTerm() && o.present == l.group.Level() {
		return *o
	}
	return levelOutlook{}
}

// waitsFor returns why this node, if it leads, cannot reach a level. The result is empty if nothing
// stands in the way, or if the node has not found that out yet.
func (l *levels) waitsFor(level int) string {
	if l.group.LeaderTerm() == 0 || level > keyspace.KnownLevel || level <= l.group.Level() {
		return ""
	}
	if level > l.supported() {
		return holdsLevel(datadir.NameOf(l.group.nodeID), l.supported())
	}
	if o := l.latest(); level > o.highest {
		return o.reason
	}
	return ""
}

// downgradeUntil returns the time of day at which this node, if it leads, will raise the level. That
// is the zero value while something stands in the way.
func (l *levels) downgradeUntil() time.Time {
	until := l.latest().until
	if until == 0 {
		return time.Time{}
	}
	return time.UnixMilli(until).Add(l.group.ClockCorrection()).UTC().Truncate(time.Second)
}

// ask returns why this node, if it leads, will not have a level in a moment, or "". If a command
// needs the level and nothing stands in the way, the level rises.
func (l *levels) ask(need downgrade.Need) (refusal string) {
	if l.group.LeaderTerm() == 0 || need.Level <= l.group.Level() {
		return ""
	}
	if refusal = l.waitsFor(need.Level); refusal != "" {
		return refusal
	}
	if need.By != "" {
		l.need.Store(&need)
		l.wake.Notify()
	} else if l.latest().until != 0 {
		return `a downgrade is still possible; "raftcask cluster finalize" ends that`
	}
	return ""
}

// WantLevel reports whether a command that has found the level too low should wait for it.
func (s awakeStore) WantLevel(need downgrade.Need) bool {
	l := s.instance.group.levels.Load()
	return l != nil && need.Level <= keyspace.KnownLevel && l.ask(need) == ""
}

// refusal returns why this leader does not add a node that supports at most the given level,
// or "" if that level is enough.
func (l *levels) refusal(supported int) string {
	promised := max(l.group.identity.Get().Format, keyspace.FloorLevel)
	if supported >= promised {
		return ""
	}
	return fmt.Sprintf("cluster %s has agreed to feature level %d, and this node supports only level %d: "+
		"start it with a version as new as that of the other nodes, and without --max-level", l.group.clusterID(), promised, supported)
}

// NeedLevel returns nil if the cluster has reached a feature level. Otherwise the error names the
// nodes or the key that hold the level back. A new cluster reaches its level within moments, and so
// does an upgraded one for a command (downgrade.For). NeedLevel waits for that until ctx ends.
func (n *Node) NeedLevel(ctx context.Context, level int) error { return n.levels.await(ctx, level) }

func (l *levels) await(ctx context.Context, level int) error {
	for int(l.reached.Load()) < level {
		need := downgrade.Need{Level: level, By: downgrade.By(ctx)}
		a := stateAnswer{Level: l.group.Level()}
		if leader, _, _, ok := l.group.Leader(); ok && a.Level < level {
			var err error
			if a, err = ask(ctx, l.group.send, leader, stateRequest{Need: &need}); err == nil && a.MaxLevel < level && a.LevelWaits == "" {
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

// levelPause is the pause between two requests of NeedLevel.
const levelPause = 20 * time.Millisecond

// noteLevel adds the level, and what holds it back, from the answers of the nodes.
func (c *ClusterStatus) noteLevel() {
	var reasons []string
	for _, st := range c.Nodes {
		c.Level = max(c.Level, st.Level)
		c.LevelWaits += st.LevelWaits // only the leader has one
		if st.DowngradeUntil.After(c.DowngradeUntil) {
			c.DowngradeUntil = st.DowngradeUntil
		}
	}
	for _, st := range c.Nodes {
		if st.Role != RoleUnreachable && st.MaxLevel <= c.Level {
			reasons = append(reasons, holdsLevel(st.ID, st.MaxLevel))
		}
	}
	leaderHolds := slices.ContainsFunc(c.Nodes, func(st Status) bool { return st.Role == RoleLeader && st.MaxLevel <= c.Level })
	if c.Level >= keyspace.KnownLevel {
		c.LevelWaits, c.DowngradeUntil = "", time.Time{}
	} else if leaderHolds { // such a leader does not ask the others
		c.LevelWaits = strings.Join(reasons, "; ")
	}
}
