package world

// The last phase of some runs loses the cluster for good. The operator follows docs/backup.md, and
// makes a new cluster from the directories that have survived, or from a backup.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// care is the part of a plan that concerns a cluster's beginning and end, its scrub and its
// backups. It has a generator of its own.
type care struct {
	roughStart bool          // founders are late, die, or lose their disks
	scrub      time.Duration // the interval; 0 for no scrub
	follow     bool          // a continuous backup runs
	firstSteps bool          // see chores.go
	brokenFile bool          // a node finds a file damaged or missing when it starts
	chores     bool          // see chores.go
	disaster   string        // what the operator does in the last phase; empty if there is none
}

// The ways out of a disaster.
const (
	byRecover = "recover a cluster"
	bySalvage = "salvage a cluster"
	byRestore = "restore a cluster"
	byVolumes = "put snapshots of all volumes back"
)

func newCare(seed uint64) care {
	rng := rand.New(rand.NewPCG(seed, hashOf("care")))
	return care{
		scrub: oneOf(rng, 0, 8*time.Second, 15*time.Second), follow: rng.IntN(2) == 0,
		disaster:   oneOf(rng, "", "", byRecover, byRecover, byRecover, bySalvage, byRestore, byRestore, byVolumes, byVolumes),
		roughStart: rng.IntN(2) == 0, chores: rng.IntN(4) == 0, firstSteps: rng.IntN(2) == 0, brokenFile: rng.IntN(3) == 0,
	}
}

func (c care) String() string {
	return fmt.Sprintf("rough start %t, first steps %t, scrub %v, broken file %t, continuous backup %t, chores %t, disaster %q",
		c.roughStart, c.firstSteps, c.scrub, c.brokenFile, c.follow, c.chores, c.disaster)
}

// disaster is the state of the last phase.
type disaster struct {
	*world
	on           *terminal
	old          []*simdisk.Mem // the disks of the lost cluster, by machine
	minority     bool           // one old node is no majority of the lost cluster
	voters       []string       // the ids that chooseSurvivors saw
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
	if w.plan.care.chores && !w.doChores() || !w.workOffBacklog() {
		return
	}
	w.endBackups()
	w.compareWithHistory()
	if w.hasFailed() {
		return
	}
	if w.plan.care.disaster == "" {
		w.endWithRollback()
		return
	}
	w.note("", "PHASE disaster")
	d := &disaster{world: w, on: w.backups.full, minority: !slices.ContainsFunc(w.machines, func(m *machine) bool { return m.votersSeen() < 3 })}
	if w.plan.care.disaster == byVolumes && d.mayPutVolumesBack() {
		if w.verdict(newCluster, "after the snapshots of all volumes were put back", d.putVolumesBack()) {
			w.count(w.run.Commands, byVolumes, 1)
		}
		return
	}
	d.etcdRevision, _ = d.askEtcdRevision() // 0 if no node answers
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
	d.stopAll(stopWriters)
	reconnect()
}

func (d *disaster) stopAll(stopWriters func()) {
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

// forgetElections checks the elections so far. A new cluster uses their terms again.
func (r *record) forgetElections() {
	r.mu.Lock()
	elections := r.elections
	r.elections = map[string]string{}
	r.mu.Unlock()
	if len(elections) == 0 {
		return
	}
	terms, err := workload.LeaderPerTerm(elections)
	if r.count(r.run.Checked, oneLeader.name, terms); err != nil {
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
		b = d.anyRecoveryPoint()
	} else if err = poll(healTime, func() (err error) {
		b, err = d.takeBackup(job{}, d.shuffledAddrs(1), rand.IntN(3) == 0)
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

// found runs the job that makes the first directory, and often cuts it short. It returns when the
// founder runs.
func (d *disaster) found(f founding) error {
	if rand.IntN(3) > 0 {
		dryRun := d.on.afterPowerCut().run(context.Background(), f.job)
		f.cutAt = max(dryRun.changes-rand.IntN(1+dryRun.changes>>rand.IntN(2)), 1) // more often near the end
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
	d.startFounder(d.on.disks[d.founder.name])
	return nil
}

func (d *disaster) startFounder(disk *simdisk.Mem) {
	d.forgetElections()
	d.founder.insert(disk)
	d.founder.holds.Add(-1)
}

// servesUnfinished tries a node on a copy of the unfinished directory. If the node serves, the
// operator takes the work for done.
func (d *disaster) servesUnfinished() bool {
	m := d.founder
	m.leaving.Store(true) // it may refuse to start
	defer m.leaving.Store(false)
	d.startFounder(d.on.disks[m.name].KillClone())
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
	return errors.Join(d.checkNodes(), d.checkEtcdRevision(), d.checkOldBackup())
}

// dismiss checks that a node of the old cluster serves nobody, and then empties its directory.
func (d *disaster) dismiss(ghost *machine) error {
	d.reach(oldNodeBack)
	time.Sleep(2*time.Second + upTo(3*time.Second))
	for _, args := range [][]string{{"GET", scribbled[0]}, {"SET", scribbled[0], "ghost"}} {
		reply, answered := d.desk.ask(ghost, 2*time.Second, args...)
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
	if err := errors.Join(d.allReady(), d.askJSON(d.founder, &members, "RAFTCASK", "MEMBERS")); err != nil {
		return err
	}
	if members.Voters != d.plan.voters && members.Voters != d.plan.fewestVoters() || len(members.Members) != len(d.machines) {
		return errors.New(members.Summary)
	}
	return nil
}

// checkNodes reads and writes through each node, and compares its store with the history.
func (d *disaster) checkNodes() error {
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
		if err := m.checkStore(d.index); err != nil {
			return fmt.Errorf("the store of %s: %w", m.name, err)
		}
	}
	return nil
}

func (d *disaster) checkEtcdRevision() error {
	if d.etcdRevision == 0 {
		return nil
	}
	var revision int64
	err := poll(healTime, func() (err error) { revision, err = d.askEtcdRevision(); return err })
	if err == nil && revision <= d.etcdRevision {
		return fmt.Errorf("etcd's revision is %d, and the old cluster has given out %d", revision, d.etcdRevision)
	}
	return err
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
	if spans, err := t.inspect(); err != nil || e.code == 0 || spans[len(spans)-1].Last.Revision > d.index {
		return fmt.Errorf("a backup into the old cluster's directory has exit code %d, and leaves %v: %w", e.code, spans, err)
	}
	return nil
}
