package world

// This file has the rollbacks that no watermark need reveal: those that the operator declares, and
// those that go unnoticed. Runs without a disaster may end with one.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// The rollbacks with which a run may end.
const (
	declaredRollback  = "declare a restore of volumes"
	unnoticedRollback = "restore volumes unnoticed"
	lateGossip        = "restore a volume with late gossip"
)

// slowStart kills a node, which then loads its keys until the fault ends.
func slowStart(m *machine) (loaded func()) {
	m.drive.loading.Add(1)
	m.down(false)()
	return func() { m.drive.loading.Add(-1) }
}

// awaitLoading holds a slow start back, with its ports open.
func (p *process) awaitLoading(op simdisk.Op) {
	for p.drive.loading.Load() > 0 && p.server.Load() == nil && filepath.Base(op.Name) == "MANIFEST" {
		time.Sleep(tickTime)
	}
}

// startSlowly lets a machine that is down start, and load its keys for so long.
func (m *machine) startSlowly(loading time.Duration) {
	time.AfterFunc(loading, slowStart(m))
	m.holds.Add(-1)
}

// markRestored runs the command on a snapshot. The first try may be cut short.
func (m *machine) markRestored(snapshot *simdisk.Mem) *simdisk.Mem {
	on := newTerminal(m.w, 100)
	on.disks[m.name] = snapshot
	args := []string{"cask", "mark-restored", m.mountedDir()}
	on.run(context.Background(), job{args: args, cutAt: rand.IntN(12)})
	m.w.verdict(keepsNewest, "mark-restored", on.do(args...).err())
	return on.afterPowerCut().disks[m.name]
}

// restoreDeclared is rollBack for an operator who declares it, so nobody has to notice.
func restoreDeclared(m *machine) {
	snapshot := m.markRestored(m.crash().disk)
	time.Sleep(upTo(5 * time.Second))
	m.putBack(snapshot)
}

// rollback is a stopped cluster. The disk of newest has the lock, and no snapshot has.
type rollback struct {
	*disaster
	snapshots []*simdisk.Mem
	newest    *machine
	voters    nodes
	revision  int64 // of the lock
}

const lockKey = "rollback/lock"

// endWithRollback is the last phase in place of a disaster.
func (w *world) endWithRollback() {
	way := oneOf(rand.New(rand.NewPCG(w.plan.seed, hashOf("rollback"))), "", declaredRollback, unnoticedRollback)
	damaged := func(m *machine) bool { return !m.isSound() && !m.isIntact() }
	if slices.ContainsFunc(w.machines, damaged) {
		return
	}
	if way == "" {
		w.endWithLateGossip()
		return
	}
	w.note("", "PHASE rollback")
	r := &rollback{disaster: &disaster{world: w}}
	err := r.takeSnapshots()
	promise, restore := keepsNewest, r.restoreDeclared
	if way == unnoticedRollback && err == nil && len(r.otherVoters()) >= 2 {
		promise, restore = outlastsFork, r.restoreUnnoticed
	} else {
		way = declaredRollback
	}
	if err == nil {
		err = restore()
	}
	if w.verdict(promise, way, err) {
		w.count(w.run.Commands, way, 1)
	}
}

// takeSnapshots also lets the leader change and the lock be taken afterwards, and stops all nodes.
func (r *rollback) takeSnapshots() error {
	leader := r.leader()
	if r.plan.voters > 1 { // otherwise no vote can move
		leader = r.awaitRest("a rollback")
	}
	if leader == nil {
		return errExcused
	}
	r.voters = r.votersOf(leader)
	stopWriters := r.scribble()
	defer stopWriters()
	for _, m := range r.machines {
		r.snapshots = append(r.snapshots, m.crash().disk)
	}
	for range rand.IntN(4) {
		r.transfer()
		time.Sleep(time.Second)
	}
	if err := r.awaitReply(r.anyMachine(), "OK", "SET", lockKey, "ada"); err != nil {
		return err
	}
	if err := poll(healTime, func() (err error) { r.revision, err = r.revisionOf(lockKey); return err }); err != nil {
		return err
	}
	time.Sleep(upTo(5 * time.Second))
	r.newest = r.leader()
	if r.newest == nil || r.votersOf(r.newest) != r.voters {
		return errOtherVoters
	}
	r.stopAll(stopWriters)
	r.forgetElections()
	r.history.beginAnew(contents{index: math.MaxInt64}) // entries are made a second time, so only the clients' answers are checked
	return nil
}

func (r *rollback) revisionOf(key string) (int64, error) {
	reply, err := r.ask(r.anyMachine(), "GETREV", key)
	if pair, _ := reply.([]any); len(pair) == 2 {
		if revision, _ := pair[1].(int64); revision > 0 {
			return revision, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("GETREV says %v", reply), err)
}

func (r *rollback) otherVoters() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m == r.newest || r.voters&m.only() == 0 })
}

// restoreDeclared starts the nodes in any order and at any speed, and cuts the power of some again.
// In half of the runs, all disks go back, and the lock is lost.
func (r *rollback) restoreDeclared() error {
	const longest = 10 * time.Second
	goesBack := oneIn(2)
	r.forked.Store(goesBack)
	for _, m := range r.machines {
		switch keeps := r.voters&m.only() != 0 && rand.IntN(4) == 0; {
		case goesBack:
			m.insert(m.markRestored(r.snapshots[m.index]))
		case keeps:
			m.insert(r.old[m.index])
		case m == r.newest:
			m.insert(m.markRestored(r.old[m.index]))
		default:
			m.insert(m.markRestored(r.snapshots[m.index]))
		}
		time.AfterFunc(upTo(longest), func() { m.startSlowly(pick(0, upTo(longest))) })
		if rand.IntN(3) == 0 {
			time.AfterFunc(upTo(2*longest), func() { m.down(true)() })
		}
	}
	time.Sleep(2 * longest)
	if goesBack {
		r.verdict(numbersRise, declaredRollback, r.checkNumbers())
	}
	for _, m := range r.machines {
		if err := r.awaitReply(m, "ada", "GET", lockKey); err != nil {
			return err
		}
	}
	return poll(healTime, r.allReady)
}

// checkNumbers writes the lost lock again, and compares its revisions. Tokens follow them.
func (r *rollback) checkNumbers() error {
	if err := r.awaitReply(r.anyMachine(), "OK", "SET", lockKey, "ada"); err != nil {
		return err
	}
	var revision int64
	if err := poll(healTime, func() (err error) { revision, err = r.revisionOf(lockKey); return err }); err != nil {
		return err
	}
	if revision < r.revision+1000 { // so that a log which has merely grown does not pass
		return fmt.Errorf("revision %d follows the lost revision %d", revision, r.revision)
	}
	return poll(healTime, func() error {
		reply, err := r.ask(r.anyMachine(), "CHANGES", "AFTER", strconv.FormatInt(r.revision, 10))
		if err == nil || !strings.Contains(err.Error(), "TOOOLD") {
			return errors.Join(fmt.Errorf("a lost cursor gets %.100v", reply), err)
		}
		return nil
	})
}

// restoreUnnoticed lets the others go on without the lock. Then the node with the lock returns.
func (r *rollback) restoreUnnoticed() error {
	r.forked.Store(true)
	for _, m := range r.machines {
		if m != r.newest {
			m.insert(r.snapshots[m.index])
			m.holds.Add(-1)
		}
	}
	majority := r.otherVoters()
	if err := r.awaitReply(majority[0], "OK", "SET", lockKey, "bob"); err != nil {
		return err
	}
	time.Sleep(2*time.Second + upTo(3*time.Second))
	r.note("", "%s returns with another history", r.newest.name)
	r.newest.insert(r.old[r.newest.index])
	r.newest.startSlowly(pick(0, upTo(10*time.Second)))
	for i := range 15 {
		time.Sleep(time.Second)
		m := pick(majority...)
		if fault := m.ownFault(); fault != "" {
			return fmt.Errorf("%s has served, and is in quarantine now: %s", m.name, fault)
		}
		if err := errors.Join(r.awaitReply(m, "OK", "SET", "rollback/tick", strconv.Itoa(i)), r.awaitReply(m, "bob", "GET", lockKey)); err != nil {
			return err
		}
	}
	if reply, _ := r.ask(r.newest, "GET", lockKey); reply == "ada" {
		return fmt.Errorf("%s serves its own history", r.newest.name)
	}
	return poll(healTime, func() error {
		// After a power cut, it may not know that any of its last entries were committed.
		if r.newest.ownFault() != datadir.LastCopy && r.ready([]*machine{r.newest}) != nil {
			return fmt.Errorf("%s neither serves nor says that it is the last copy", r.newest.name)
		}
		return nil
	})
}

// endWithLateGossip needs three voters that are close together, because a node that has just
// started waits only briefly for the answers of the others.
func (w *world) endWithLateGossip() {
	if w.plan.voters != 3 || w.plan.trip > 0 {
		return
	}
	w.note("", "PHASE rollback")
	r := &rollback{disaster: &disaster{world: w}}
	err := r.restoreWithLateGossip()
	if w.verdict(longestWins, lateGossip, err) {
		w.count(w.run.Commands, lateGossip, 1)
	}
}

// restoreWithLateGossip lets one voter miss the lock, and sets another back to a snapshot without
// the addresses of today. The first asks the second for its vote before gossip works.
func (r *rollback) restoreWithLateGossip() error {
	r.newest = r.awaitRest("a rollback")
	if r.newest == nil {
		return errExcused
	}
	r.voters = r.votersOf(r.newest)
	others := r.otherVoters()
	if len(others) != 2 {
		return errOtherVoters
	}
	late, restored := others[0], others[1]
	snapshot := restored.crash().disk
	if err := snapshot.Remove(filepath.Join(dataDir, datadir.PeersFile)); err != nil {
		return err
	}
	reconnect := late.isolate(true, true)
	if err := r.awaitReply(r.newest, "OK", "SET", lockKey, "ada"); err != nil {
		return err
	}
	r.stopAll(func() {}) // at once, so that probably no saved watermark reveals the rollback
	reconnect()
	r.forgetElections()
	r.history.beginAnew(contents{index: math.MaxInt64})

	block := func(from, to *machine, port uint16) func() {
		return r.net.Block(from.addr, netip.AddrPortFrom(to.addr, port))
	}
	noGossip := restored.toOthers(func(m *machine) func() { return all(block(restored, m, gossipPort), block(m, restored, gossipPort)) })
	noCalls := r.newest.toOthers(func(m *machine) func() { return block(r.newest, m, peerPort) })
	noCheck := block(late, r.newest, peerPort) // otherwise the candidate itself would find the longer log
	r.newest.insert(r.old[r.newest.index])
	r.newest.holds.Add(-1)
	time.Sleep(5 * time.Second) // it loads its keys
	r.old[restored.index] = snapshot
	for _, m := range r.machines {
		if m != r.newest {
			m.insert(r.old[m.index])
			m.holds.Add(-1)
		}
	}
	time.AfterFunc(time.Second+upTo(2*time.Second), all(noGossip, noCalls, noCheck))
	return r.awaitReply(late, "ada", "GET", lockKey)
}

// awaitReply repeats a command until it gets no error. That reply must be the wanted one.
func (w *world) awaitReply(m *machine, want string, args ...string) error {
	var reply any
	err := poll(healTime, func() (err error) {
		reply, err = w.ask(m, args...)
		return err
	})
	if err != nil || reply != want {
		return errors.Join(fmt.Errorf("%s answers %q with %v, not with %s", m.name, args, reply, want), err)
	}
	return nil
}

// ownFault returns the fault of its directory that a node reports, or "".
func (m *machine) ownFault() datadir.Fault {
	var status cluster.ClusterStatus
	_ = m.w.askJSON(m, &status, "RAFTCASK", "STATUS") // a node that does not answer reports none
	for _, st := range status.Nodes {
		if st.ID == m.name && st.Disk.Troubled() {
			return st.Disk.Fault
		}
	}
	return ""
}
