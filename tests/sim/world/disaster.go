package world

// The last phase of some runs loses the cluster for good. The operator follows docs/backup.md, and
// makes a new cluster from the directories that have survived, or from a backup.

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
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// care is the part of a plan that concerns the scrub, backups and disasters. It has a generator of
// its own.
type care struct {
	scrub    time.Duration // the interval; 0 for no scrub
	follow   bool          // a continuous backup runs
	disaster string        // what the operator does in the last phase; empty if there is none
}

// The ways out of a disaster.
const (
	byRecover = "recover a cluster"
	bySalvage = "salvage a cluster"
	byRestore = "restore a cluster"
)

func newCare(seed uint64) care {
	rng := rand.New(rand.NewPCG(seed, hashOf("care")))
	return care{
		scrub: oneOf(rng, 0, 8*time.Second, 15*time.Second), follow: rng.IntN(2) == 0,
		disaster: oneOf(rng, "", "", byRecover, byRecover, byRecover, bySalvage, byRestore, byRestore),
	}
}

func (c care) String() string {
	return fmt.Sprintf("scrub %v, continuous backup %t, disaster %q", c.scrub, c.follow, c.disaster)
}

// disaster is the state of the last phase.
type disaster struct {
	*world
	on           *terminal
	old          []*simdisk.Mem // the disks of the lost cluster, by machine
	minority     bool           // one old node is no majority of the lost cluster
	index        uint64         // the last entry of the lost cluster
	etcdRevision int64          // that the lost cluster has given out; 0 if it had none

	founder *machine
	want    contents // of the new cluster
}

// founding makes the founder's directory.
type founding struct {
	way string
	job
	// repeat is what the operator does after a cut. The founder's disk is on the terminal.
	repeat func() error
}

// endWithDisaster is the last phase. All nodes must be ready, and the programs told to stop.
func (w *world) endWithDisaster() {
	w.endBackups()
	if w.plan.care.disaster == "" || w.hasFailed() {
		return
	}
	w.note("", "PHASE disaster")
	d := &disaster{world: w, on: w.backups.full, minority: !slices.ContainsFunc(w.machines, func(m *machine) bool { return m.votersSeen() < 3 })}
	d.etcdRevision, _ = d.askEtcdRevision() // below feature level 2 there is none
	var f founding
	var err error
	if survivors := d.chooseSurvivors(); w.plan.care.disaster == byRestore || len(survivors) == 0 {
		f, err = d.loseAll()
	} else {
		f, err = d.loseMajority(survivors)
	}
	if err == nil {
		err = d.found(f)
	}
	if err == nil {
		err = d.grow()
	}
	if w.verdict(newCluster, "after the disaster", err) {
		w.count(w.run.Commands, f.way, 1)
	}
}

func (r *record) hasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.run.Violations) > 0
}

func (m *machine) votersSeen() (n int) {
	m.locked(func() { n = len(m.voters) })
	return n
}

// chooseSurvivors returns less than half of the voters, and some of the other nodes. Their disks
// have no damage.
func (d *disaster) chooseSurvivors() (survivors []*machine) {
	var voters []string
	first := cmp.Or(d.leader(), d.machines[0])
	first.locked(func() { voters = first.voters })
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
	report, err := bitcask.Verify(context.Background(), storeIn(dataDir), &bitcask.Options{FS: disk})
	return err == nil && len(report.Damage) == 0
}

// scribbled are the keys that clients write until the disaster.
var scribbled = []string{"scribble/0", "scribble/1", "scribble/2", "scribble/3", "scribble/4", "scribble/5"}

// scribble writes through all nodes until stop is called.
func (d *disaster) scribble() (stop func()) {
	var stopped atomic.Bool
	for _, m := range d.machines {
		go func() {
			c := plain{net: d.desk, addr: m.at(respPort)}
			defer c.close()
			for ; !stopped.Load(); time.Sleep(upTo(150 * time.Millisecond)) {
				key, value := scribbled[rand.IntN(len(scribbled))], strconv.Itoa(rand.Int())
				args := [][]string{{"SET", key, value}, {"SET", key, value, "EX", "36000"}, {"DEL", key}}[rand.IntN(3)]
				_, _ = c.do(time.Second, args...) // the history has what was applied
			}
		}()
	}
	return func() { stopped.Store(true) }
}

// strike cuts the power of all machines while clients write. One node is cut off before, so that
// the logs differ. The machines stay down, with empty disks.
func (d *disaster) strike(stopWriters func()) {
	lagging := d.anyMachine()
	if leader := d.leader(); leader != nil && rand.IntN(2) == 0 {
		lagging = leader
	}
	time.Sleep(upTo(time.Second))
	d.note("", "FAULT %s: cut off", lagging.name)
	reconnect := lagging.isolate(true, true)
	time.Sleep(upTo(3 * time.Second))
	d.note("", "FAULT the cluster is lost")
	secret := d.presentSecret()
	for _, m := range d.machines {
		m.down(true)
		m.locked(func() {
			d.old = append(d.old, m.disk)
			m.settings.secret, m.settings.maxLevel = secret, keyspace.KnownLevel
		})
		m.insert(simdisk.NewMem())
	}
	stopWriters()
	reconnect()
	d.index = d.history.end()
	time.Sleep(2 * time.Second) // the writers give up
}

// insert gives a machine that is down another disk.
func (m *machine) insert(disk *simdisk.Mem) {
	m.locked(func() {
		m.replaceDiskLocked(disk)
		m.id, m.voters = "", nil
	})
}

// forgetElections judges the elections so far. A new cluster uses their terms again.
func (r *record) forgetElections() {
	r.mu.Lock()
	elections := r.elections
	r.elections = map[string]string{}
	r.mu.Unlock()
	terms, err := workload.LeaderPerTerm(elections)
	if r.count(r.run.Judged, oneLeader.name, terms); err != nil {
		r.violate(oneLeader, "", "%v", err)
	}
}

func (m *machine) mountedDir() string { return "/" + m.name + dataDir }

// loseAll takes a backup, or chooses a moment of the continuous one, and then loses all disks.
func (d *disaster) loseAll() (f founding, err error) {
	stopWriters := d.scribble()
	time.Sleep(upTo(time.Second))
	var b backup
	if len(d.backups.spans) > 0 && rand.IntN(3) > 0 {
		b = d.anyMoment()
	} else if err = poll(healTime, func() (err error) {
		b, err = d.takeBackup(job{}, rand.IntN(3) == 0)
		return err
	}); err != nil {
		return f, fmt.Errorf("no backup of a healthy cluster succeeds: %w", err)
	}
	d.strike(stopWriters)
	d.on, d.founder = b.on.afterPowerCut(), d.machines[rand.IntN(d.plan.voters)]
	d.want, err = d.history.at(b.index)
	return d.intoEmptyDir(byRestore, b.restore(d.founder.mountedDir(), d.founder.name)), err
}

// intoEmptyDir is for a job that fills the founder's directory. If it is killed, the operator
// empties the directory and repeats it.
func (d *disaster) intoEmptyDir(way string, j job) founding {
	d.on.disks[d.founder.name] = simdisk.NewMem()
	return founding{way, j, func() error {
		d.on.disks[d.founder.name] = simdisk.NewMem()
		return d.on.run(context.Background(), j).err()
	}}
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
	var plan struct{ Chosen struct{ Dir string } }
	e := d.on.do(append(args, "--output", "json")...)
	if err := cmp.Or(e.err(), json.Unmarshal([]byte(e.stdout), &plan)); err != nil {
		return f, fmt.Errorf("%s: %w", args, err)
	}
	if plan.Chosen.Dir != d.founder.mountedDir() {
		return f, fmt.Errorf("recover chooses %s, but %s has entry %d of term %d", plan.Chosen.Dir, d.founder.name, newest.index, newest.term)
	}
	args = append(args, "--yes")
	return founding{byRecover, job{args: args}, func() error { return d.recoverAgain(args) }}, nil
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
	store, err := bitcask.Open(storeIn(dataDir), &bitcask.Options{
		FS: d.old[m.index].KillClone(), Replicated: true, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 128 << 10,
		Merge: bitcask.MergePolicy{Disabled: true}, Scrub: bitcask.ScrubPolicy{Disabled: true},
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
			if _, marks := keyspace.ScopeOfMarker([]byte(key)); !marks && !s.touched[key] && record.ExpireAt == 0 {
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

// found runs the job that makes the first directory, and often cuts it short. It returns when the
// founder runs.
func (d *disaster) found(f founding) error {
	d.forgetElections()
	if rand.IntN(3) > 0 {
		rehearsal := d.on.afterPowerCut().run(context.Background(), f.job)
		f.cutAt = max(rehearsal.changes-rand.IntN(1+rehearsal.changes>>rand.IntN(2)), 1) // more often near the end
	}
	e := d.on.run(context.Background(), f.job)
	err := e.err()
	if e.cut {
		d.reach(foundingCut)
		if d.servesUnfinished() {
			return d.checkFounder()
		}
		err = f.repeat()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f.args, err)
	}
	d.on = d.on.afterPowerCut()
	if err := d.checkFounder(); err != nil {
		return err
	}
	d.founder.insert(d.on.disks[d.founder.name])
	d.founder.holds.Add(-1)
	return nil
}

// servesUnfinished tries a node on a copy of the unfinished directory. If the node serves, the
// operator takes the work for done.
func (d *disaster) servesUnfinished() bool {
	m := d.founder
	m.leaving.Store(true) // it may refuse to start
	defer m.leaving.Store(false)
	m.insert(d.on.disks[m.name].KillClone())
	m.holds.Add(-1)
	began, ended := time.Now(), false
	if poll(10*time.Second, func() error {
		if m.locked(func() { ended = m.endedAt.After(began) }); ended {
			return nil
		}
		return d.ready([]*machine{m})
	}) != nil || ended {
		m.down(true)
		return false
	}
	return true
}

// checkFounder compares the founder's directory on the terminal with what it must have.
func (d *disaster) checkFounder() error {
	m := d.founder
	got, err := contentsIn(d.on.disks, storeIn(m.mountedDir()))
	if err == nil {
		err = d.want.compare(got)
	}
	if err != nil {
		return fmt.Errorf("the new directory of %s: %w", m.name, err)
	}
	if got.index <= d.index {
		return fmt.Errorf("the new cluster begins after revision %d, and the old one has given out %d", got.index, d.index)
	}
	d.history.beginAnew(got)
	return nil
}

// grow starts the other nodes with empty directories. One of them may first come back with its old
// one.
func (d *disaster) grow() error {
	ghost := d.founder.other()
	if ghost == d.founder || !d.minority || rand.IntN(2) == 0 {
		ghost = nil
	}
	for _, m := range d.machines {
		if m == ghost {
			d.note("", "%s comes back with its old directory", m.name)
			m.leaving.Store(true)
			m.insert(d.old[m.index])
		}
		if m != d.founder {
			time.AfterFunc(upTo(2*time.Second), func() { m.holds.Add(-1) })
		}
	}
	if err := poll(healTime, func() error { return d.ready([]*machine{d.founder}) }); err != nil {
		return fmt.Errorf("the first node does not serve: %w", err)
	}
	if ghost != nil {
		if err := d.dismiss(ghost); err != nil {
			return err
		}
	}
	if err := poll(healTime, d.isGrown); err != nil {
		return fmt.Errorf("the cluster does not grow: %w", err)
	}
	return d.checkNewCluster()
}

// dismiss checks that a node of the old cluster serves nobody, and then empties its directory.
func (d *disaster) dismiss(ghost *machine) error {
	d.reach(oldNodeBack)
	time.Sleep(2*time.Second + upTo(3*time.Second))
	for _, args := range [][]string{{"GET", scribbled[0]}, {"SET", scribbled[0], "ghost"}} {
		reply, answered := workload.Ask(d.desk.DialContext, ghost.at(respPort), 2*time.Second, args...)
		if _, refused := reply.(harness.RedisError); answered && !refused {
			return fmt.Errorf("%s has its old directory, and answers %q with %v", ghost.name, args, reply)
		}
	}
	up := ghost.down(false)
	ghost.insert(simdisk.NewMem())
	ghost.leaving.Store(false)
	up()
	return nil
}

func (d *disaster) isGrown() error {
	var members cluster.Members
	if err := cmp.Or(d.allReady(), d.askJSON(d.founder, &members, "RAFTCASK", "MEMBERS")); err != nil {
		return err
	}
	if members.Voters != d.plan.voters || len(members.Members) != len(d.machines) {
		return errors.New(members.Summary)
	}
	return nil
}

// checkNewCluster reads and writes through each node, and compares its store with the history.
func (d *disaster) checkNewCluster() error {
	for _, m := range d.machines {
		for _, key := range append([]string{"witness/" + m.name}, scribbled...) {
			var reply any
			if err := poll(healTime, func() (err error) { reply, err = d.ask(m, "GET", key); return err }); err != nil {
				return err
			}
			value, found := reply.(string)
			if want, wanted := d.want.live(key); found != wanted || found && xxhash.Sum64String(value) != want.Hash {
				return fmt.Errorf("%s answers GET %s with %v, and the key was %+v", m.name, key, reply, want)
			}
		}
		if err := poll(healTime, func() error { _, err := d.ask(m, "SET", "new/"+m.name, "1"); return err }); err != nil {
			return err
		}
		if err := d.compareStore(m); err != nil {
			return fmt.Errorf("the store of %s: %w", m.name, err)
		}
	}
	if d.etcdRevision > 0 {
		var revision int64
		if err := poll(healTime, func() (err error) { revision, err = d.askEtcdRevision(); return err }); err != nil {
			return err
		}
		if revision <= d.etcdRevision {
			return fmt.Errorf("etcd's revision is %d, and the old cluster has given out %d", revision, d.etcdRevision)
		}
	}
	return d.checkOldBackup()
}

func (d *disaster) compareStore(m *machine) error {
	var got contents
	if err := poll(healTime, func() (err error) {
		if p := m.process.Load(); p == nil || p.node() == nil {
			return errors.New("the node does not run")
		} else if got, err = contentsOf(p.node().Group().Store()); err == nil && got.index <= d.index {
			return errors.New("the node has no data")
		}
		return err
	}); err != nil {
		return err
	}
	return d.history.check(got.index, got)
}

// askEtcdRevision returns the revision of a write to etcd's keys.
func (d *disaster) askEtcdRevision() (revision int64, err error) {
	c := newEtcd(d.desk, d.anyMachine().at(etcdPort))
	defer func() { _ = c.Close() }() // no call is under way
	err = within(5*time.Second, func(ctx context.Context) error {
		put, err := c.Put(ctx, "disaster", "")
		if err == nil {
			revision = put.Header.Revision
		}
		return err
	})
	return revision, err
}

// checkOldBackup checks that the new cluster's backup does not replace that of the old one.
func (d *disaster) checkOldBackup() error {
	if d.backups.whole == 0 {
		return nil
	}
	t := d.backups.full
	e := t.do("backup", backupDir, "--addr", d.shuffledAddrs(1))
	if spans, err := t.inspect(); err != nil || e.code == 0 || spans[0].Last.Revision > d.index {
		return fmt.Errorf("a backup into the old cluster's directory has exit code %d, and leaves %v: %w", e.code, spans, err)
	}
	return nil
}
