package policy

import (
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"errors"
	"log/slog"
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
	// Ready is the check behind /readyz, which fails while the node lags.
	Ready func(ctx context.Context) error
	// Apply puts the settings into effect. Its calls do not overlap.
	Apply      func(Values)
	Log, Audit *slog.Logger
}

const (
	// flagsFile is in the data directory. It has the flags of the last start, as a JSON object.
	// After an edit, it changes only when the cluster has stored that.
	flagsFile = "last-flags.json"
	// lookEvery is how late a node learns of a change that it was not told of.
	lookEvery = time.Second
	// learnPause replaces lookEvery until a node that has started has heard from a leader.
	learnPause = 30 * time.Millisecond
)

// Keeper keeps a node's settings those of its cluster.
type Keeper struct {
	cfg    Config
	given  flags
	values atomic.Pointer[Values]

	storing wait.Mutex // held while this node changes the record

	mu        sync.Mutex // guards what follows
	record    record
	version   uint64 // of the record; 0 if the cluster has none
	unlearned bool   // the node has no data, and no leader has answered yet
	pending   edits  // in effect at this node, but not stored yet
}

// New returns a Keeper, and applies the settings as far as the node's own data tells.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, given: flags{}, unlearned: true}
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
	return k.unlearned || version > k.version
}

// adopt applies a record unless the node knows a later one.
func (k *Keeper) adopt(text []byte, version uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.unlearned && version <= k.version {
		return false
	}
	next, err := parseRecord(text)
	if err != nil {
		k.cfg.Log.Error("the stored settings cannot be read, so this node keeps the ones that it had", "error", err)
		next = k.record
	}
	k.record, k.version, k.unlearned = next, version, false
	k.applyLocked()
	return true
}

func (k *Keeper) applyLocked() {
	values, err := k.record.with(k.pending, k.cfg.Node.ClusterID()).values(k.cfg.Own, k.cfg.Defaults)
	if err != nil {
		k.cfg.Log.Error("this node ignores a stored setting that it cannot read", "error", err)
	}
	if k.unlearned {
		values.RedisMode = k.cfg.Own.RedisMode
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
	readCall      = command.Call{Spec: getRevSpec, Args: [][]byte{[]byte("getrev"), keyspace.Policy}}
)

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
	k.rememberFirstStart()
	for node.ClusterID() == "" || !k.hasLearned(ctx) {
		if node.Removed() || !wait.For(ctx, learnPause) {
			return
		}
	}
	for {
		k.Refresh()
		if k.cfg.Ready(ctx) != nil && !node.Removed() { // a node that lags still serves through the leader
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

// Difference is a setting in which this node's flag, or the cluster, differs from what is in
// effect.
type Difference struct {
	Name, Value string
	Flag        string // the value of the flag, which has no effect; unless OnlyHere
	OnlyHere    bool   // see SetHere
}

// Differences returns the settings of which an operator may expect another value.
func (k *Keeper) Differences() (all []Difference) {
	values, here := k.Values(), k.pendingEdits().early
	for _, s := range values.Settings() {
		flag, given := k.given[s.Name]
		if _, onlyHere := here[s.Name]; onlyHere || given && flag != s.String() {
			all = append(all, Difference{Name: s.Name, Value: s.String(), Flag: flag, OnlyHere: onlyHere})
		}
	}
	return all
}
