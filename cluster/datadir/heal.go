package datadir

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// A directory is healed in four steps (package cluster says when). A crash after any of them leaves
// a directory from which the next start goes on.
//
//  1. One write of the identity gives the node a new id, and sets Healing.Moving. The old id never
//     runs again.
//  2. The old files are set aside. They stay on their volumes, because groups and cask may be
//     volumes of their own. Then Moving is cleared.
//  3. The node gets the data as a new node does.
//  4. The old files are deleted, unless Healing.Keep is set, and then Healing.Ended is set.

// Fault says why the cluster cannot rely on a data directory.
type Fault string

// The faults.
const (
	Damaged    Fault = "damaged"  // a checksum is wrong, or a file is missing
	RolledBack Fault = "set-back" // the directory is older than its own past
	Empty      Fault = "empty"    // the directory of a member has no data
	// LastCopy is never healed: the directory has committed entries that the cluster lacks.
	LastCopy Fault = "last-copy"
)

// Healing describes how a node came back under a new id.
type Healing struct {
	Fault  Fault  `json:"fault"`
	Detail string `json:"detail,omitempty"` // for a person
	// Old is the id that the directory had. It is empty if the directory had none.
	Old string `json:"old,omitempty"`
	// Replaces is the id of the member whose place the node takes.
	Replaces string `json:"replaces"`
	// Bytes is about how much the node has to fetch.
	Bytes  int64     `json:"bytes,omitempty"`
	Moving bool      `json:"moving,omitempty"`
	Began  time.Time `json:"began"`
	Ended  time.Time `json:"ended,omitzero"`
	// Keep: the old log may have more than the cluster's, so only a person deletes it.
	Keep bool `json:"keep,omitempty"`
	// Had is the last entry that the old log was known to have committed.
	Had Committed `json:"had,omitzero"`
}

// Committed describes an entry of a log, so that another log can be compared with it.
type Committed struct {
	Index uint64    `json:"index"`
	Point fsm.Point `json:"point"`
}

// aside returns the name of the subdirectories for the old files.
func (h *Healing) aside() string {
	if h.Keep {
		return keptPrefix + h.Old
	}
	return asidePrefix + h.Old
}

// OldStore returns where the old store is in a data directory.
func (h *Healing) OldStore(dir string) string { return filepath.Join(storeDir(dir), h.aside()) }

const (
	// MostDamages is how often damage is healed within DamageMemory. After that, the disk is left to
	// its operator.
	MostDamages = 3
	// DamageMemory is how long a healing counts towards MostDamages.
	DamageMemory = 24 * time.Hour

	// asidePrefix begins the name of a directory with old files. The old id follows.
	asidePrefix = "set-aside-"
	keptPrefix  = "kept-" // in its place, for files that are never deleted
	votesFile   = "raft.db"
)

// RecentDamages returns when damage was healed within DamageMemory.
func (id *Identity) RecentDamages() []time.Time {
	return slices.DeleteFunc(slices.Clone(id.Damages), func(at time.Time) bool { return time.Since(at).Abs() > DamageMemory })
}

// faultError is an ErrRefused about a directory that has lost a part of itself.
type faultError struct {
	error
	fault Fault
}

func (e faultError) Unwrap() error { return e.error }

// FaultOf returns the fault that has kept a node from starting, or "" if the error has another
// cause.
func FaultOf(err error) Fault {
	if known, ok := errors.AsType[faultError](err); ok {
		return known.fault
	}
	if errors.Is(err, engine.ErrCorrupt) && !errors.Is(err, engine.ErrPoisoned) {
		return Damaged
	}
	return ""
}

// BeginHealing takes step 1. The caller must hold the lock, and no node may run from dir. If dir is
// no longer the directory that h is about, nothing changes.
func BeginHealing(fs vfs.FS, dir string, h Healing) error {
	s, err := readIdentity(fs, dir, "")
	if err != nil || s.cur.ID != h.Old || s.cur.Removed {
		return err
	}
	return s.Update(func(id *Identity) error {
		h.Moving, h.Began = true, time.Now().UTC()
		damages := id.RecentDamages()
		if h.Fault == Damaged {
			damages = append(damages, h.Began)
		}
		// The cluster id stays, so that the node never founds another cluster.
		*id = Identity{Format: id.Format, Name: id.Name, ID: newID(id.Name), ClusterID: id.ClusterID, Healing: &h, Damages: damages}
		return nil
	})
}

// SetAside takes step 2, if it is due.
func (s *IdentityStore) SetAside() error {
	h := s.Get().Healing
	if h == nil || !h.Moving {
		return nil
	}
	err := s.moveAside(storeDir(s.dir), h.aside(), func(name string) bool {
		return name == "MANIFEST" || filepath.Ext(name) == ".seg" || filepath.Ext(name) == ".hint"
	})
	if err == nil {
		err = s.moveAside(Group(s.dir), h.aside(), func(name string) bool { return name == votesFile })
	}
	if err != nil {
		return fmt.Errorf("set the old files aside: %w", err)
	}
	return s.updateHealing(func(h *Healing) { h.Moving = false })
}

// moveAside moves some of the files in dir into a subdirectory.
func (s *IdentityStore) moveAside(dir, subdir string, wanted func(name string) bool) error {
	aside := filepath.Join(dir, subdir)
	if err := vfs.MakeDir(s.fs, aside); err != nil {
		return err
	}
	if err := s.fs.SyncDir(dir); err != nil { // a killed process may have made the subdirectory
		return err
	}
	names, err := vfs.Contents(s.fs, dir)
	if err != nil {
		return err
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool {
		return !wanted(name) || strings.HasPrefix(name, asidePrefix) || strings.HasPrefix(name, keptPrefix)
	}) {
		from := filepath.Join(dir, name)
		if err := s.fs.Rename(from, filepath.Join(aside, name)); err != nil {
			return err
		}
		// After a power loss a file may have both names, and a rename then leaves both.
		if err := s.fs.Remove(from); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return err
		}
	}
	if err := s.fs.SyncDir(aside); err != nil {
		return err
	}
	return s.fs.SyncDir(dir)
}

// KeepOldFiles sets Healing.Keep after step 2.
func (s *IdentityStore) KeepOldFiles() error {
	old := s.Get().Healing.Old
	for _, dir := range []string{storeDir(s.dir), Group(s.dir)} {
		if err := s.fs.Rename(filepath.Join(dir, asidePrefix+old), filepath.Join(dir, keptPrefix+old)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return fmt.Errorf("keep the old files: %w", err)
		}
	}
	return s.updateHealing(func(h *Healing) { h.Keep = true }) // EndHealing syncs the new names
}

// EndHealing takes step 4. It also deletes what an earlier healing that never ended has set aside.
func (s *IdentityStore) EndHealing() error {
	for _, dir := range []string{storeDir(s.dir), Group(s.dir)} {
		names, err := s.fs.List(dir)
		for _, name := range names {
			if err == nil && strings.HasPrefix(name, asidePrefix) {
				err = vfs.RemoveAll(s.fs, filepath.Join(dir, name))
			}
		}
		if err == nil {
			err = s.fs.SyncDir(dir)
		}
		if err != nil {
			return fmt.Errorf("delete the old files: %w", err)
		}
	}
	return s.updateHealing(func(h *Healing) { h.Ended = time.Now().UTC() })
}

func (s *IdentityStore) updateHealing(change func(h *Healing)) error {
	return s.Update(func(id *Identity) error {
		id.Healing = new(*id.Healing) // callers of Get share the old value
		change(id.Healing)
		return nil
	})
}

// AsideDir returns the directory that has the old store while a node heals, unless Healing.Keep is
// set.
func AsideDir(dir, oldID string) string { return filepath.Join(storeDir(dir), asidePrefix+oldID) }
