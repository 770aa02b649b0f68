package world

// This file has the disasters that some disks survive.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// chooseSurvivors returns less than half of the voters, and some of the other nodes. Their disks
// have no damage.
func (d *disaster) chooseSurvivors() (survivors []*machine) {
	var voters []string
	first := cmp.Or(d.leader(), d.machines[0])
	first.locked(func() { voters = first.voters })
	d.voters = voters
	room := (len(voters) - 1) / 2
	for _, i := range rand.Perm(len(d.machines)) {
		switch m := d.machines[i]; {
		case !m.isSound() && !m.isIntact():
		case !slices.Contains(voters, m.nodeID()):
			if len(survivors) == 0 || rand.IntN(2) == 0 {
				survivors = append(survivors, m)
			}
		case room > 0:
			survivors, room = append(survivors, m), room-1
		}
	}
	return survivors
}

func (m *machine) isIntact() bool {
	var disk *simdisk.Mem
	m.locked(func() { disk = m.disk.KillClone() })
	report, err := engine.Verify(context.Background(), storeIn(dataDir), &engine.Options{FS: disk})
	return err == nil && len(report.Damage) == 0
}

// loseMajority loses all disks but those of the survivors, and brings these to the terminal.
func (d *disaster) loseMajority(survivors []*machine) (f founding, err error) {
	stopWriters, mark := d.scribble(), ""
	if d.plan.care.disaster == bySalvage {
		mark = fmt.Sprintf("to be damaged %x", rand.Uint64())
		d.send(d.anyMachine(), "SET", markKey, mark)
		time.Sleep(3 * time.Second) // damage at the very end of the log looks like a torn write
	}
	d.strike(stopWriters)
	var newest survivor
	args := []string{"recover"}
	for _, m := range survivors {
		s, err := d.examine(m)
		if err != nil {
			return f, fmt.Errorf("the disk of %s: %w", m.name, err)
		}
		if d.founder == nil || cmp.Or(cmp.Compare(s.term, newest.term), cmp.Compare(s.index, newest.index)) > 0 {
			d.founder, newest = m, s
		}
		d.on.disks[m.name] = d.old[m.index].KillClone()
		args = append(args, m.mountedDir())
	}
	d.want = newest.contents
	if mark != "" && d.damageMark(mark, newest) {
		return d.salvage(newest)
	}
	if len(survivors) > 1 && d.votersHaveChanged() { // the survivors may be a majority now
		args = []string{"recover", d.founder.mountedDir()}
	}
	var plan struct{ Chosen struct{ Dir string } }
	e := d.on.do(append(args, "--output", "json")...)
	if err := errors.Join(e.err(), json.Unmarshal([]byte(e.stdout), &plan)); err != nil {
		return f, fmt.Errorf("%s: %w", args, err)
	}
	if plan.Chosen.Dir != d.founder.mountedDir() {
		return f, fmt.Errorf("recover chooses %s, but %s has entry %d of term %d", plan.Chosen.Dir, d.founder.name, newest.index, newest.term)
	}
	args = append(args, "--yes")
	return founding{byRecover, job{args: args}, func() error { return d.recoverAgain(args) }}, nil
}

// votersHaveChanged reports whether the founder's log has other voters than chooseSurvivors saw.
func (d *disaster) votersHaveChanged() bool {
	var plan struct{ Chosen struct{ Voters []string } }
	if json.Unmarshal([]byte(d.on.do("recover", d.founder.mountedDir(), "--output", "json").stdout), &plan) != nil {
		return false
	}
	return len(plan.Chosen.Voters) != len(d.voters) ||
		slices.ContainsFunc(d.voters, func(id string) bool { return !slices.Contains(plan.Chosen.Voters, datadir.NameOf(id)) })
}

// recoverAgain repeats an interrupted recovery, and follows the command's advice.
func (d *disaster) recoverAgain(args []string) error {
	switch e := d.on.do(args...); {
	case strings.Contains(e.stderr, `finish that with "raftcask recover --yes `+d.founder.mountedDir()):
		return d.on.do("recover", "--yes", d.founder.mountedDir()).err()
	case strings.Contains(e.stderr, "start it: nothing else is needed"), strings.Contains(e.stderr, "1 of the 1 voters are here"):
		return nil
	default:
		return e.err()
	}
}

// survivor is what a disk has: its data, with all entries of its log.
type survivor struct {
	contents
	term    uint64          // of the last entry
	first   uint64          // the first entry of the log
	applied uint64          // the last entry that is known to be committed
	touched map[string]bool // the keys that later entries change
}

func (d *disaster) examine(m *machine) (s survivor, err error) {
	store, err := engine.Open(storeIn(dataDir), &engine.Options{
		FS: d.old[m.index].KillClone(), Replicated: true, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 128 << 10,
		Merge: engine.MergePolicy{Disabled: true}, Scrub: engine.ScrubPolicy{Disabled: true},
	})
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	s.applied, s.term = store.Applied()
	s.first, s.touched = store.FirstIndex(), map[string]bool{}
	d.history.read(store, s.applied)
	if s.contents, err = d.history.at(s.applied); err != nil {
		return s, err
	}
	for s.index < store.LastIndex() {
		e, err := readEntry(store, s.index+1)
		if err != nil {
			return s, err
		}
		s.apply(e)
		for _, change := range e.changes {
			s.touched[change.key] = true
		}
		s.term = must(store.Entry(s.index)).Term
	}
	return s, nil
}

// markKey is the key whose entry is damaged before a salvage.
const markKey = "mark"

// damageMark flips a bit of the mark in the founder's log, and adds the keys of its entry to those
// that a salvage may get wrong. It does nothing if the entry has more than plain keys.
func (d *disaster) damageMark(mark string, s survivor) bool {
	version := s.keys[markKey].Version
	if s.first == 0 || version < s.first || version >= s.applied {
		return false
	}
	var keys []string
	for _, change := range d.history.entry(version).changes {
		if keys = append(keys, change.key); change.key != markKey && !strings.HasPrefix(change.key, "scribble/") && !keyspace.IsReceipt(change.key) {
			return false
		}
	}
	disk := d.on.disks[d.founder.name]
	names, _ := disk.List(storeIn(dataDir)) // the store has been opened
	for _, name := range names {
		path := filepath.Join(storeIn(dataDir), name)
		if filepath.Ext(name) != ".seg" {
			continue
		}
		if at := bytes.Index(must(vfs.ReadFile(disk, path)), []byte(mark)); at >= 0 {
			d.note("", "%s has damage in %s at %d", d.founder.name, path, at)
			for _, key := range keys {
				s.touched[key] = true
			}
			return (&machine{disk: disk}).flip(path, []int64{int64(at)}, nil) != nil
		}
	}
	return false
}

// salvage rescues the founder's damaged directory.
func (d *disaster) salvage(s survivor) (f founding, err error) {
	const saved = "/desk/saved"
	dir := d.founder.mountedDir()
	if e := d.on.do("recover", "--yes", dir); e.code != 1 || !strings.Contains(e.stderr, "raftcask cask salvage") {
		return f, fmt.Errorf("recover does not refuse a damaged directory: exit code %d: %s", e.code, e.stderr)
	}
	if e := d.on.do("cask", "salvage", dir, saved); e.code != 1 || !strings.Contains(e.stdout, "damage: ") {
		return f, fmt.Errorf("salvage does not report the damage: exit code %d: %s%s", e.code, e.stdout, e.stderr)
	}
	d.on = d.on.afterPowerCut()
	if d.want, err = contentsIn(d.on.disks, saved); err != nil {
		return f, fmt.Errorf("the salvaged store: %w", err)
	}
	// The copy has versions of its own and no markers of flushes, and may lack what has expired.
	sure := func(c contents) contents {
		keys := map[string]stored{}
		for key, record := range c.keys {
			if _, isMarker := keyspace.ScopeOfMarker([]byte(key)); !isMarker && !s.touched[key] && record.ExpireAt == 0 {
				keys[key] = stored{Hash: record.Hash, Kind: record.Kind}
			}
		}
		return contents{index: c.index, keys: keys}
	}
	want := sure(s.contents)
	if err := want.compare(sure(d.want)); err != nil {
		return f, fmt.Errorf("the salvaged store: %w", err)
	}
	return d.intoEmptyDir(bySalvage, job{args: []string{"recover", "--backup", saved, dir, "--id", d.founder.name, "--output", "json"}}), nil
}

// mayPutVolumesBack reports whether the nodes are sure to notice which of them were set back.
func (d *disaster) mayPutVolumesBack() bool {
	return d.minority && d.plan.hiccups == 0 && d.leader() != nil &&
		!slices.ContainsFunc(d.machines, func(m *machine) bool { return !m.isSound() && !m.isIntact() })
}

// errOtherVoters means that the voters have changed between two snapshots.
var errOtherVoters = fmt.Errorf("%w: the voters have changed between the snapshots", errExcused)

// putVolumesBack restores the cluster from snapshots of its volumes, without declaring it. They
// are of different moments. That of one voter is the newest by some seconds, and its node starts
// first, but may load its keys for longer than the others.
func (d *disaster) putVolumesBack() error {
	stopWriters := d.scribble()
	var snapshots []*simdisk.Mem
	var voters []string
	ids := map[*machine]string{}
	d.founder = cmp.Or(d.leader(), d.machines[0])
	d.founder.locked(func() { voters = d.founder.voters })
	for _, m := range d.machines {
		ids[m] = m.nodeID()
		time.Sleep(upTo(500 * time.Millisecond))
		snapshots = append(snapshots, m.crash().disk)
		if slices.Contains(voters, m.nodeID()) && rand.IntN(3) == 0 {
			d.founder = m
		}
	}
	time.Sleep(4 * time.Second)
	d.founder.locked(func() {
		if !slices.Equal(voters, d.founder.voters) {
			snapshots = nil
		}
	})
	d.stopAll(stopWriters)
	if snapshots == nil {
		return errOtherVoters
	}
	newest, err := d.examine(d.founder)
	if err != nil {
		return err
	}
	d.want, d.index, snapshots[d.founder.index] = newest.contents, newest.index, d.old[d.founder.index]
	d.history.beginAnew(must(d.history.at(newest.applied)))
	for _, m := range d.machines {
		m.insert(snapshots[m.index])
	}
	var damaged *machine
	if rand.IntN(2) == 0 {
		damaged = d.damageOlderSnapshot(voters, ids)
	}
	for _, m := range d.machines {
		if m == d.founder {
			m.startSlowly(pick(0, upTo(10*time.Second)))
		} else {
			time.AfterFunc(time.Second+upTo(2*time.Second), func() { m.holds.Add(-1) })
		}
	}
	if damaged != nil {
		return d.followAdvice(damaged)
	}
	if err := poll(healTime, d.allReady); err != nil {
		return fmt.Errorf("not all nodes serve: %w", err)
	}
	return d.checkNodes()
}
