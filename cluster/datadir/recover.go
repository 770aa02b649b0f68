package datadir

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"time"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/cluster/internal/votes"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Recovery describes a directory whose cluster has lost its quorum.
type Recovery struct {
	Dir       string `json:"dir"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"` // id of the lost cluster; after Recover, of the new one
	// Applied is the last entry that is known to be committed here, and Last is the last one that
	// is stored. Clients may or may not have got an OK for the entries in between.
	Applied     uint64 `json:"applied"`
	AppliedTerm uint64 `json:"applied_term"`
	First       uint64 `json:"first"`
	Last        uint64 `json:"last"`
	LastTerm    uint64 `json:"last_term"`
	Snapshot    uint64 `json:"snapshot"`
	Term        uint64 `json:"term"`
	Keys        int    `json:"keys"` // those that clients can read
	// Voters and NonVoters are the members in the last configuration on this node.
	Voters    []string `json:"voters"`
	NonVoters []string `json:"non_voters"`
	// RaftID and VoterIDs distinguish nodes that had the same name one after the other.
	RaftID   string   `json:"raft_id"`
	VoterIDs []string `json:"voter_ids"`
	Removed  bool     `json:"removed"` // an operator removed the node, so its data lacks all later writes
	// Quarantined: the node was set back, or has a last copy, so a majority cannot count on its
	// vote.
	Quarantined bool `json:"sidelined"`
	// Interrupted: a recovery of this directory was started and not finished.
	Interrupted bool `json:"interrupted"`
}

// NewerThan reports whether the log in this directory is later than the one in the other directory,
// by Raft's comparison.
func (r *Recovery) NewerThan(other *Recovery) bool {
	if r.LastTerm != other.LastTerm {
		return r.LastTerm > other.LastTerm
	}
	return r.Last > other.Last
}

// Computer has the directories that are inspected, recovered or restored. The zero value is this
// machine. The simulation has others.
type Computer struct{ Host host.Host }

// isReal reports whether data directories are on this machine's disks. A file system that only adds
// a backup in a bucket to them has the method OnMachine.
func (c Computer) isReal() bool {
	_, overlay := c.Host.FS.(interface{ OnMachine() })
	return c.Host.FS == nil || overlay
}

// Inspect reads the directory of a stopped node. It changes only what every start changes; for
// example, it cuts off a torn tail.
func (c Computer) Inspect(dir string) (*Recovery, error) {
	o, err := c.openOffline(dir, Lock)
	if err != nil {
		return nil, err
	}
	r, err := o.inspect()
	return r, errors.Join(err, o.close())
}

// Recover makes a stopped node the only member of a new cluster. It keeps all stored entries,
// whether they were acknowledged or not. Data that only the lost nodes had is lost. The new cluster
// has a new id, so it refuses the nodes of the old one. If Recover is interrupted, the node does
// not serve, and Recover can be repeated.
//
// The new cluster begins with a snapshot of this data. Its log begins at a much higher index (see
// firstIndex), so no new write gets the revision of a lost one.
func (c Computer) Recover(dir string) (*Recovery, error) {
	o, err := c.openOffline(dir, Lock)
	if err != nil {
		return nil, err
	}
	r, err := o.inspect()
	if err == nil {
		err = o.foundCluster(r)
	}
	return r, errors.Join(err, o.close())
}

// offline holds the open files of a group while raft does not run.
type offline struct {
	fs       vfs.FS
	real     bool // fs is that of this machine, where files have owners
	onlyRead bool // see host.Host.RestoresToRead
	dir      string
	identity *IdentityStore
	lock     io.Closer
	store    *engine.Store
	stable   *votes.Store
	logs     *fsm.LogStore
	fatal    error
}

func (c Computer) openOffline(dir string, lock func(fs vfs.FS, dir string) (io.Closer, error)) (_ *offline, err error) {
	fs := c.Host.Disk()
	o := &offline{fs: fs, real: c.isReal(), onlyRead: c.Host.RestoresToRead, dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, o.close())
		}
	}()
	if err := refuseStore(fs, dir); err != nil {
		return nil, err
	}
	if _, err := vfs.ReadFile(fs, filepath.Join(dir, IdentityFile)); errors.Is(err, iofs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s has no %s: it is not the data directory of a node", ErrRefused, dir, IdentityFile)
	}
	if o.lock, err = lock(fs, dir); err != nil {
		return nil, err
	}
	if o.identity, err = OpenIdentity(fs, dir, ""); err != nil {
		return nil, err
	}
	if err := o.identity.SetAside(); err != nil {
		return nil, err
	}
	id := o.identity.Get()
	if id.ClusterID == "" {
		return nil, fmt.Errorf("%w: node %s was in no cluster yet: there is nothing to recover in %s", ErrRefused, id.Name, dir)
	}
	group := Group(dir)
	names, err := vfs.Contents(fs, storeDir(dir))
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%w: %s has no data in %s", ErrRefused, dir, group)
	}
	stop := func(err error) { o.fatal = err }
	if o.store, err = engine.Open(storeDir(dir), &engine.Options{FS: fs, Replicated: true, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return nil, fmt.Errorf("open the data: %w", err)
	}
	if o.stable, err = votes.Open(&c.Host, filepath.Join(group, "raft.db"), saferaft.NewDiskWatch(time.Minute, stop), stop); err != nil {
		return nil, fmt.Errorf("open raft's term and vote: %w", err)
	}
	if !id.Recovering { // an unfinished recovery may have left the old store's id in raft.db (see renewStore)
		if err := ClaimLog(o.stable, group, o.store); err != nil {
			return nil, err
		}
	}
	o.logs = fsm.NewLogStore(o.store)
	o.logs.OnFatal = stop
	return o, nil
}

func (o *offline) close() error {
	var errs []error
	if o.stable != nil {
		errs = append(errs, o.stable.Close())
	}
	if o.store != nil {
		errs = append(errs, o.store.Close())
	}
	if o.lock != nil && o.real {
		_ = giveBack(o.dir) // if this is not allowed, the node says which file it cannot read
	}
	if o.lock != nil {
		errs = append(errs, o.lock.Close())
	}
	return errors.Join(errs...)
}

func (o *offline) inspect() (*Recovery, error) {
	id := o.identity.Get()
	if id.Recovering && !id.Started {
		return nil, id.refuseUnfinished(o.dir) // an interrupted restore of a backup
	}
	if h := id.Healing; h != nil && h.Old != "" && h.Ended.IsZero() {
		return nil, fmt.Errorf("%w: %s was being healed, so its store may have only a part of the data, and its old store is in %s; recover from another node, "+
			"or copy both stores with \"raftcask cask salvage\", and give the one with the later entry to \"raftcask recover --backup\"", ErrRefused, o.dir, h.OldStore(o.dir))
	}
	st, err := readStartState(o.store, o.stable, o.logs)
	if err != nil {
		return nil, err
	}
	st.started = id.Started
	if err := st.check(); err != nil && !id.Recovering {
		return nil, err
	}
	if !st.hasData() {
		return nil, fmt.Errorf("%w: %s holds no entry", ErrRefused, o.dir)
	}
	r := &Recovery{
		Dir: o.dir, NodeID: id.Name, RaftID: id.ID, ClusterID: id.ClusterID, Applied: st.applied, AppliedTerm: st.appliedTerm,
		First: st.first, Last: st.last, LastTerm: st.lastTerm, Snapshot: st.snapshot, Term: st.term,
		Keys: o.store.CountKeys().Visible, Removed: id.Removed, Interrupted: id.Recovering,
		Quarantined: id.RolledBack != "" || id.LastCopy || id.Readmission != nil && st.appliedTerm < id.Readmission.Term,
	}
	if r.Last < r.Snapshot {
		r.Last = r.Snapshot
	}
	if r.LastTerm == 0 {
		r.LastTerm = r.AppliedTerm
	}
	members, _, err := o.logs.LastConfiguration(math.MaxUint64)
	if err != nil {
		return nil, fmt.Errorf("find out who the members are: %w", err)
	}
	for _, s := range members.Servers {
		if s.Suffrage == raft.Voter {
			r.Voters = append(r.Voters, NameOf(string(s.ID)))
			r.VoterIDs = append(r.VoterIDs, string(s.ID))
		} else {
			r.NonVoters = append(r.NonVoters, NameOf(string(s.ID)))
		}
	}
	return r, nil
}

// foundCluster makes the node the only member of a new cluster. It changes the identity first: from
// then on none of its old peers accepts the node, and the node does not start before everything is
// done.
func (o *offline) foundCluster(r *Recovery) error {
	r.ClusterID = uuid.New().String()
	err := o.identity.Update(func(id *Identity) error {
		if id.Recovering {
			r.ClusterID = id.ClusterID
		}
		id.ClusterID, id.Prepared, id.Recovering, id.Started = r.ClusterID, nil, true, true
		id.Removed, id.Joined = false, false
		id.RolledBack, id.KnownMembers, id.Readmission, id.LastCopy, id.Healing = "", nil, nil, false, nil // files that were set aside stay
		return nil
	})
	if err != nil {
		return err
	}
	if err := o.fs.Remove(filepath.Join(o.dir, PeersFile)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("forget the old peers: %w", err)
	}
	if err := o.fs.Remove(filepath.Join(o.dir, lastbackup.File)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return fmt.Errorf("forget the old cluster's last backup: %w", err)
	}
	if err := o.renewStore(); err != nil {
		return err
	}
	if err := errors.Join(o.store.Sync(), o.store.Commit(r.Last)); err != nil {
		return fmt.Errorf("keep all stored entries: %w", err)
	}
	if err := o.beginWithSnapshot(); err != nil {
		return err
	}
	if o.fatal != nil {
		return o.fatal
	}
	return o.identity.Update(func(id *Identity) error { id.Recovering = false; return nil })
}

// renewStore gives the store of a new cluster an id of its own. Otherwise a backup of this store
// could replace a newer backup of the old cluster. If renewStore is interrupted, raft.db may name
// the old store until the recovery is repeated.
func (o *offline) renewStore() error {
	if err := o.store.Renew(); err != nil {
		return fmt.Errorf("give the data another id: %w", err)
	}
	return o.stable.Note(noteStore, o.store.ID())
}
