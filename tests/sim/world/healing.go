package world

// These faults need no operator: the cluster must heal the node by itself. Only twoBadDisks
// spoils a second disk, but all other faults go on meanwhile.

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// spoil returns a fault that calls do, and then waits until the node is whole. It begins only in a
// cluster that can heal, and can lose a node, and only if possible is nil or agrees. If the node
// never becomes whole, the wait for world.membership fails the run.
func spoil(do func(*machine), possible func(*machine) bool) func(m *machine) func() {
	return func(m *machine) func() {
		w := m.w
		if possible != nil && !possible(m) || !try(w.membership) {
			return nil
		}
		var status cluster.ClusterStatus
		if w.canLoseOne() != nil || w.askJSON(m, &status, "RAFTCASK", "STATUS") != nil || status.Level < keyspace.KnownLevel {
			<-w.membership
			return nil
		}
		awaitWhole := m.beginSpoiling()
		go func() {
			do(m)
			awaitWhole()
			<-w.membership
		}()
		return func() {}
	}
}

// beginSpoiling tells the checkers that the disk is not sound, until the result has returned.
func (m *machine) beginSpoiling() (awaitWhole func()) {
	unmark := m.mark(fault{})
	m.drive.spoiled.Store(true)
	m.locked(func() { m.spoiled = m.id })
	return func() {
		for sure := 0; sure < 3; time.Sleep(time.Second) {
			if sure++; m.whole() != nil {
				sure = 0
			}
		}
		m.drive.spoiled.Store(false)
		unmark()
	}
}

// whole returns nil if the node is a ready member, and has deleted its old files.
func (m *machine) whole() error {
	var members cluster.Members
	if err := m.w.askJSON(m, &members, "RAFTCASK", "MEMBERS"); err != nil {
		return err
	}
	for _, st := range members.Members {
		if d := st.Disk; d.Troubled() && m.w.objects(namesACommand, d.Stage == cluster.StageManual && d.Advice == "", false) {
			m.w.violate(namesACommand, "", "%s needs a person, and does not say what for: %s", st.ID, st.Problem)
		}
		if st.ID == m.name && (st.Disk.Troubled() || st.RaftID != m.nodeID()) {
			return fmt.Errorf("%s: %s", st.RaftID, st.Problem)
		}
		if st.ID == m.name && st.Disk != nil && time.Since(st.Disk.Since) < time.Minute {
			m.w.reach(healed)
		}
	}
	surplus := m.w.overVoted.Load() && members.Voters > m.w.plan.voters
	if members.Voters < 3 || members.Voters%2 == 0 && !surplus {
		return fmt.Errorf("%d voters", members.Voters)
	}
	return m.w.ready([]*machine{m})
}

// rollBack copies the disk of a running node, and puts the copy back later. It keeps to the
// guarantee: the other nodes have saved a watermark from after the copy.
func rollBack(m *machine) {
	var copied *simdisk.Mem
	m.locked(func() { copied = m.disk.CrashClone(rand.New(rand.NewPCG(rand.Uint64(), 0))) })
	var own cluster.ClusterStatus
	if m.w.askJSON(m, &own, "RAFTCASK", "STATUS") != nil {
		return
	}
	id, i := m.nodeID(), slices.IndexFunc(own.Nodes, func(st cluster.Status) bool { return st.ID == m.name })
	beyond := datadir.Watermark{Term: own.Nodes[i].Term, Index: own.Nodes[i].Applied + 10} // a few entries may be in flight
	err := poll(20*time.Second, func() (err error) {
		for _, other := range m.w.machines {
			var disk *simdisk.Mem
			other.locked(func() { disk = other.disk.CrashClone(rand.New(rand.NewPCG(1, 0))) })
			if marks, _ := datadir.ReadWatermarks(disk, dataDir); other != m && marks.Of[id].Compare(beyond) <= 0 { // no file, no watermark
				err = errors.New("it would not notice")
			}
		}
		return err
	})
	if err != nil {
		return
	}
	time.Sleep(upTo(5 * time.Second))
	m.putBack(copied)
}

// putBack restarts the node from a copy of its disk.
func (m *machine) putBack(copied *simdisk.Mem) {
	m.w.note("", "%s is set back", m.name)
	m.w.reach(wasRolledBack)
	m.w.samples.began.Add(1)
	up := m.down(false)
	m.locked(func() { m.replaceDiskLocked(copied) })
	time.Sleep(upTo(2 * time.Second))
	up()
}

// mayBeDamaged reports whether the node would heal once more.
func (m *machine) mayBeDamaged() bool { return m.drive.damages.Load() < datadir.MostDamages }

// damageFile flips a bit, and perhaps kills the node. If nobody meets the damage, the bit flips
// back, so that a majority is never damaged at once.
func damageFile(m *machine) {
	m.drive.damages.Add(1)
	path, offsets := m.chooseBytes()
	time.Sleep(3 * time.Second) // damage at the very end of the log looks like a torn write
	m.w.note("", "%s has damage in %s at %d", m.name, path, offsets)
	m.w.samples.began.Add(1)
	was := m.flip(path, offsets, nil)
	if rand.IntN(2) == 0 {
		m.down(false)()
	}
	time.Sleep(8 * time.Second)
	if filepath.Ext(path) != ".db" && was != nil && m.whole() == nil {
		m.flip(path, offsets, was)
	}
	m.down(false)() // the node reads its votes only when it starts
	// The node may have been unready for another reason. The scrub must not find the damage later.
	for ; filepath.Ext(path) != ".db" && was != nil && m.stillHas(path, was); time.Sleep(time.Second) {
		if m.whole() == nil && m.flip(path, offsets, was) != nil {
			m.down(false)()
		}
	}
}

func (m *machine) chooseBytes() (path string, offsets []int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	group := datadir.Group(dataDir)
	if rand.IntN(6) == 0 {
		return filepath.Join(group, "raft.db"), []int64{10, pageBytes + 10}
	}
	names, _ := m.disk.List(filepath.Join(group, "cask")) // without a store, there is nothing to damage
	names = slices.DeleteFunc(names, func(name string) bool {
		return name != "MANIFEST" && !strings.HasSuffix(name, ".seg") && !strings.HasSuffix(name, ".hint")
	})
	if len(names) == 0 {
		return "", nil
	}
	path = filepath.Join(group, "cask", names[rand.IntN(len(names))])
	data, _ := vfs.ReadFile(m.disk, path) // it was just listed
	return path, []int64{rand.Int64N(int64(max(len(bytes.TrimRight(data, "\x00")), 1)))}
}

// flip flips bits, and returns the file's beginning up to the last of them. If only is not nil, the
// file must still begin with that: a new store has files of the same names.
func (m *machine) flip(path string, offsets []int64, only []byte) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, err := vfs.ReadFile(m.disk, path)
	if err != nil || int64(len(data)) <= slices.Max(offsets) || !bytes.HasPrefix(data, only) {
		return nil
	}
	file, err := m.disk.Open(path)
	for _, at := range offsets {
		if data[at] ^= 1; err == nil {
			_, err = file.WriteAt(data[at:at+1], at)
		}
	}
	if err != nil || errors.Join(file.Sync(), file.Close()) != nil {
		return nil
	}
	return data[:slices.Max(offsets)+1]
}

func (m *machine) isSoonReplaced() bool { return m.w.plan.replaceAfter <= 20*time.Second }

// emptyDisk gives the machine an empty disk. Sometimes the old one was only late.
func emptyDisk(m *machine) {
	up := m.down(false)
	var old *simdisk.Mem
	m.locked(func() { old = m.disk })
	m.wipe()
	up()
	if rand.IntN(2) == 0 {
		return
	}
	time.Sleep(upTo(2 * m.w.plan.replaceAfter))
	// The node that has run meanwhile may have a vote. Its disk is lost now.
	if poll(20*time.Second, m.w.canLoseOne) != nil {
		return
	}
	m.w.note("", "the volume of %s appears", m.name)
	m.w.samples.began.Add(1)
	up = m.down(false)
	m.locked(func() {
		m.replaceDiskLocked(old)
		m.id, m.voters = "", nil
	})
	up()
}
