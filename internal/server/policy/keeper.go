package policy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Config has what a Keeper needs of its node. All fields are required.
type Config struct {
	Own, Defaults Values
	Given         []string // the names of the flags that the node was given

	Node *cluster.Node
	FS   vfs.FS
	Dir  string // the data directory
	// Exec does what Executor.Exec does.
	Exec func(ctx context.Context, calls []command.Call) []command.Reply
	// Tell passes a message to Keeper.Hear of the other nodes, and waits a short time for them.
	Tell func(ctx context.Context, message []byte)
	// Apply puts the settings into effect. Its calls do not overlap.
	Apply      func(Values)
	Log, Audit *slog.Logger
}

const (
	// flagsFile is in the data directory. It has the flags of the last start whose edits are stored,
	// as a JSON object.
	flagsFile = "last-flags.json"
	// lookEvery is how late a node learns of a change that it was not told of.
	lookEvery = time.Second
	// learnPause replaces lookEvery until a node that has started has heard from a leader.
	learnPause = 30 * time.Millisecond
	// changeTries limits the attempts at a change. One fails if somebody else makes a change meanwhile.
	changeTries = 10
)

// Keeper keeps a node's settings those of its cluster.
type Keeper struct {
	cfg    Config
	given  flags
	values atomic.Pointer[Values]

	storing wait.Mutex // held while this node changes the record

	mu      sync.Mutex // guards what follows
	record  record
	version uint64 // of the record; 0 if the cluster has none
	guessed bool   // the node has no data, and no leader has answered yet
	pending edits  // in effect at this node, but not stored yet
}

// New returns a Keeper, and applies the settings as far as the node's own data tells.
func New(cfg Config) *Keeper {
	// Programs often connect while their new cluster is being created, so that is the better guess.
	k := &Keeper{cfg: cfg, given: flags{}, record: record{FirstMode: Sentinel}, guessed: true}
	for _, s := range cfg.Own.Settings() {
		if slices.Contains(cfg.Given, s.Name) {
			k.given[s.Name] = s.String()
		}
	}
	k.pending.now = k.given
	text, _ := vfs.ReadFile(cfg.FS, filepath.Join(cfg.Dir, flagsFile))
	if json.Unmarshal(text, &k.pending.last) != nil { // the node counts as new
		k.pending.last = nil
	}
	if !k.Refresh() {
		k.applyLocked()
	}
	return k
}

// Values returns the settings in effect.
func (k *Keeper) Values() Values { return *k.values.Load() }

// Refresh applies the record in this node's data, and reports whether that was news. It does not
// wait, and reads the disk only after a change.
func (k *Keeper) Refresh() bool {
	group := k.cfg.Node.Group()
	hasData := group.Store().Len() > 0 // read first: a new cluster's first entry has the record
	item, found := group.Store().Lookup(keyspace.Policy)
	if !found {
		return hasData && k.adopt(nil, 0)
	}
	if !k.isNews(item.Version) {
		return false
	}
	text, meta, _, err := group.ReadTx().Get(keyspace.Policy)
	return err == nil && k.adopt(text, meta.Version) // the group reports damage
}

func (k *Keeper) isNews(version uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.guessed || version > k.version
}

// adopt applies a record unless the node knows a later one.
func (k *Keeper) adopt(text []byte, version uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.guessed && version <= k.version {
		return false
	}
	next, err := parseRecord(text)
	if err != nil {
		k.cfg.Log.Error("the stored settings cannot be read, so this node keeps the ones that it had", "error", err)
		next = k.record
	}
	k.record, k.version, k.guessed = next, version, false
	k.applyLocked()
	return true
}

func (k *Keeper) applyLocked() {
	values, err := k.record.with(k.pending, k.cfg.Node.ClusterID()).values(k.cfg.Own, k.cfg.Defaults)
	if err != nil {
		k.cfg.Log.Error("this node ignores a stored setting that it cannot read", "error", err)
	}
	k.cfg.Apply(values)
	k.values.Store(&values)
}

// Hear applies the record that another node has just stored.
func (k *Keeper) Hear(message []byte) error {
	version, n := binary.Uvarint(message)
	if n <= 0 {
		return errors.New("the message about settings has no version")
	}
	k.adopt(message[n:], version)
	return nil
}

var (
	getRevSpec, _ = command.Find([]byte("getrev"))
	setSpec, _    = command.Find([]byte("set"))
	readCall      = command.Call{Spec: getRevSpec, Args: [][]byte{[]byte("getrev"), keyspace.Policy}}
)

// SetCall returns the call that stores a hidden key.
func SetCall(key, value []byte) command.Call {
	return command.Call{Spec: setSpec, Args: [][]byte{[]byte("set"), key, value}}
}

// learn applies the leader's record, and returns it as a message for Hear.
func (k *Keeper) learn(ctx context.Context) (message []byte, ok bool) {
	reply := k.cfg.Exec(ctx, []command.Call{readCall})[0]
	if reply.Kind() != command.KindArray {
		return nil, false
	}
	text, version := reply.Elems()[0].Bytes(), uint64(reply.Elems()[1].Int())
	k.adopt(text, version)
	return append(binary.AppendUvarint(nil, version), text...), true
}

// Run follows the stored settings, and stores this node's edits, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	node := k.cfg.Node
	for node.ClusterID() == "" || !k.hasLearned(ctx) {
		if node.Removed() || !wait.For(ctx, learnPause) {
			return
		}
	}
	for {
		k.Refresh()
		if node.Ready() != nil && !node.Removed() { // a node that lags still serves through the leader
			k.learn(ctx)
		}
		if err := k.storePending(ctx); err != nil {
			k.cfg.Log.Debug("this node's settings are not stored yet", "error", err)
		}
		if !wait.Tick(ctx, lookEvery) {
			return
		}
	}
}

func (k *Keeper) hasLearned(ctx context.Context) bool {
	k.Refresh()
	_, ok := k.learn(ctx)
	return ok
}

// storePending never raises the feature level, so that a restart leaves the downgrade window open.
func (k *Keeper) storePending(ctx context.Context) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	e := k.pendingEdits()
	switch {
	case e.now == nil && e.commands == nil:
		return nil
	case len(e.now)+len(e.last)+len(e.commands) == 0:
		k.done(e)
		return nil
	case k.cfg.Node.Group().Level() < keyspace.LevelPolicy:
		return nil
	}
	return k.store(ctx, e, nil)
}

func (k *Keeper) pendingEdits() edits {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pending
}

// Set stores checked values for all nodes, together with other writes. The cluster must have
// keyspace.LevelPolicy. The text of the error is a reply.
func (k *Keeper) Set(ctx context.Context, values map[string]string, also ...command.Call) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	e := k.pendingEdits() // they are older, and must not undo this change later
	e.commands = merged(e.commands, values)
	return k.store(ctx, e, also)
}

// SetHere is Set for a cluster that cannot store settings yet. The values hold at this node, which
// stores them if it still runs when the feature level rises.
func (k *Keeper) SetHere(values map[string]string) {
	k.storing.Lock()
	defer k.storing.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending.commands = merged(k.pending.commands, values)
	k.applyLocked()
}

func merged(older, newer flags) flags {
	all := flags{}
	maps.Copy(all, older)
	maps.Copy(all, newer)
	return all
}

// store changes the record, and tells the other nodes. The caller must hold k.storing.
func (k *Keeper) store(ctx context.Context, e edits, also []command.Call) error {
	for range changeTries {
		wrote, lost, err := k.tryStore(ctx, e, also)
		if err != nil {
			return err
		}
		if lost {
			continue
		}
		message, learned := k.learn(ctx) // if it fails, Run catches up
		k.done(e)
		if wrote && learned {
			k.cfg.Tell(ctx, message)
		}
		return nil
	}
	return errors.New("TRYAGAIN not applied: others change the settings at the same time")
}

// tryStore reports lost if somebody else has changed the record in between.
func (k *Keeper) tryStore(ctx context.Context, e edits, also []command.Call) (wrote, lost bool, err error) {
	keys := [][]byte{keyspace.Policy}
	replies := k.cfg.Exec(ctx, []command.Call{command.WatchCall(keys), readCall})
	watched, ok := command.ParseWatched(keys, &replies[0])
	if !ok {
		return false, false, errors.New(replies[0].Text())
	}
	if replies[1].IsErr() {
		return false, false, errors.New(replies[1].Text())
	}
	before, err := parseRecord(replies[1].Elems()[0].Bytes())
	if err != nil {
		return false, false, errors.New("ERR the stored settings cannot be read: " + err.Error())
	}
	after := before.with(e, k.cfg.Node.ClusterID())
	if bytes.Equal(after.text(), before.text()) && len(also) == 0 {
		return false, false, nil
	}
	writes := append([]command.Call{SetCall(keyspace.Policy, after.text())}, also...)
	reply := k.cfg.Exec(ctx, []command.Call{command.TransactionCall(watched, writes)})[0]
	if reply.Kind() == command.KindNilArray {
		return false, true, nil
	}
	for _, r := range append([]command.Reply{reply}, reply.Elems()...) {
		if r.IsErr() {
			return false, false, errors.New(r.Text())
		}
	}
	k.audit(before, after)
	return true, false, nil
}

func (k *Keeper) audit(before, after record) {
	for _, name := range slices.Sorted(maps.Keys(after.Settings)) {
		e, standard := after.Settings[name], new("(default)")
		value, by := *cmp.Or(e.Value, standard), "this node's settings"
		if e.ByCommand {
			by = "CONFIG SET"
		}
		if old := *cmp.Or(before.Settings[name].Value, standard); value != old {
			k.cfg.Audit.Info("audit", "event", "setting", "setting", name, "value", value, "before", old, "by", by)
		}
	}
}

// done notes that the edits are stored. The caller must hold k.storing.
func (k *Keeper) done(e edits) {
	if e.now != nil && (e.last == nil || !maps.Equal(e.last, e.now)) {
		text, _ := json.Marshal(e.now, json.Deterministic(true)) // see record.text
		if err := vfs.WriteFileAtomic(k.cfg.FS, k.cfg.Dir, flagsFile, text); err != nil {
			k.cfg.Log.Warn("cannot note which settings the node was given", "error", err)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending = edits{}
	k.applyLocked()
}

// Difference is a setting in which this node's flag, or the cluster, differs from what is in effect.
type Difference struct {
	Name, Value string
	Flag        string // the value of the flag, which has no effect; unless OnlyHere
	OnlyHere    bool   // see SetHere
}

// Differences returns the settings of which an operator may expect another value.
func (k *Keeper) Differences() (all []Difference) {
	values, here := k.Values(), k.pendingEdits().commands
	for _, s := range values.Settings() {
		flag, given := k.given[s.Name]
		if _, onlyHere := here[s.Name]; onlyHere || given && flag != s.String() {
			all = append(all, Difference{Name: s.Name, Value: s.String(), Flag: flag, OnlyHere: onlyHere})
		}
	}
	return all
}
