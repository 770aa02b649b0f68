package fsm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// follower is a real raft over a real store; the test plays its leaders.
type follower struct {
	*node
	t       *testing.T
	raft    *raft.Raft
	leader  *raft.InmemTransport
	commit  uint64         // the commit index that the leader sends
	waits   atomic.Bool    // raft waits to be restarted
	noticed *DivergedError // what the node reported when the logs differed
	down    chan struct{}
	stop    func()
}

// withLeader runs a test with a leader that has applied entries up to last and has taken a snapshot
// of them.
func withLeader(t *testing.T, last uint64, test func(t *testing.T, leader *node)) {
	t.Helper()
	vtime.Test(t, func(t *testing.T) {
		leader := open(t, t.TempDir())
		leader.fill(t, 1, last)
		leader.takeSnapshot(t, last)
		test(t, leader)
	})
}

// startFollower starts raft over what is on disk.
func startFollower(t *testing.T, disk vfs.FS) *follower {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open("db", &engine.Options{FS: disk, Replicated: true, Logger: quiet, Scrub: engine.ScrubPolicy{Disabled: true}})
	must(t, err)
	logs := NewLogStore(store)
	f := &follower{node: &node{store, logs, New(store, quiet), NewSnapshotStore(logs)}, t: t, down: make(chan struct{})}
	f.stop = sync.OnceFunc(func() {
		stopped := f.raft.Shutdown()
		close(f.down)
		must(t, stopped.Error())
		must(t, store.Close())
	})
	t.Cleanup(f.stop)
	logs.OnCut = func(error) {
		f.waits.Store(true)
		<-f.down
	}
	logs.OnDiverged = func(err *DivergedError) { f.noticed = err }
	c := raft.DefaultConfig()
	c.LocalID, c.NoSnapshotRestoreOnStart, c.LogOutput = "f", true, io.Discard
	c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour
	addr, trans := raft.NewInmemTransportWithTimeout("f", time.Minute)
	f.raft, err = raft.NewRaft(c, f.fsm, f.log, raft.NewInmemStore(), f.snapshots, trans)
	must(t, err)
	_, f.leader = raft.NewInmemTransportWithTimeout("leader", time.Minute)
	f.leader.Connect(addr, trans)
	return f
}

// take sends entries of one term one by one, beginning with entry 1. It fails the test if an entry
// is refused.
func (f *follower) take(term, last uint64) {
	f.t.Helper()
	for i := uint64(1); i <= last; i++ {
		if !f.append(term, i-1, term*min(i-1, 1), command(i, term, term, "k", "v")) {
			f.t.Fatalf("entry %d was refused", i)
		}
	}
}

// mustHold checks the first and the last index of the log.
func (f *follower) mustHold(why string, first, last uint64) {
	f.t.Helper()
	if from, to := f.store.FirstIndex(), f.store.LastIndex(); from != first || to != last {
		f.t.Errorf("%s: the log has entries %d to %d, should have %d to %d", why, from, to, first, last)
	}
}

var fromLeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}

// append sends entries that follow prev, and tells whether they were acknowledged.
func (f *follower) append(term, prev, prevTerm uint64, entries ...*raft.Log) bool {
	f.t.Helper()
	req := &raft.AppendEntriesRequest{RPCHeader: fromLeader, Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries, LeaderCommitIndex: f.commit}
	if f.log.SkipSnapshot(req) != nil { // as the transport does
		return false
	}
	var resp raft.AppendEntriesResponse
	return f.leader.AppendEntries("f", "f", req, &resp) == nil && resp.Success
}

// install sends the newest snapshot of a node.
func (f *follower) install(term uint64, from *node) error {
	f.t.Helper()
	meta, src, err := from.snapshots.Open(from.newestID(f.t))
	must(f.t, err)
	defer func() { must(f.t, src.Close()) }()
	req := &raft.InstallSnapshotRequest{
		RPCHeader: fromLeader, SnapshotVersion: meta.Version, Term: term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
	}
	return f.leader.InstallSnapshot("f", "f", req, new(raft.InstallSnapshotResponse), src)
}

// A follower stored the first entries after a snapshot, but its answer was lost, and the leader
// sent them again. Before this was fixed, the follower refused them. It also refused the snapshot,
// because it had applied more. So it got no new entries until the leader had a newer snapshot.
func TestFollowerGoesOnWhenAnAnswerAfterASnapshotIsLost(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		disk := simdisk.NewMem()
		f := startFollower(t, disk)
		must(t, f.install(1, leader))
		f.commit = 12
		for _, when := range []string{"first", "again", "after a restart"} {
			if when == "after a restart" {
				f.stop()
				f = startFollower(t, disk)
			}
			if !f.append(1, 10, 1, command(11, 1, 1, "a", "11"), command(12, 1, 1, "b", "12")) {
				t.Errorf("%s: the entries after the snapshot were refused", when)
			}
			synctest.Wait()
		}
	})
}

// The follower's disk was full right after a snapshot. Another leader, whose log still began at
// entry 1, sent all of it again. Before this was fixed, the follower stopped, or refused the log
// for as long as that leader led.
func TestFollowerOfASnapshotTakesAWholeLog(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		var whole []*raft.Log
		for i := uint64(1); i <= 16; i++ {
			whole = append(whole, command(i, 1, 1, fmt.Sprint("k", i%10), fmt.Sprint("v", i)))
		}
		for name, stored := range map[string][]*raft.Log{"nothing": nil, "one entry": whole[10:11]} {
			f := startFollower(t, simdisk.NewMem())
			must(t, f.install(1, leader))
			if f.append(1, 0, 0, whole[:4]...) {
				t.Errorf("with %s after the snapshot: it acknowledged entries to a leader that may lack what it has", name)
			}
			f.commit = 10
			if !f.append(1, 10, 1, stored...) || !f.append(1, 0, 0, whole[:4]...) || !f.append(1, 4, 1, whole[4:]...) {
				t.Errorf("with %s after the snapshot: the log was refused from its beginning", name)
			}
			f.mustHold(name, 11, 16)
		}
	})
}

// A snapshot has replaced the log, but raft still believes that the last entries of the log exist.
// Before this was fixed, the follower then refused all entries after the snapshot, for good.
func TestFollowerGoesOnAfterASnapshotThatEndsBeforeItsLog(t *testing.T) {
	withLeader(t, 12, func(t *testing.T, leader *node) {
		for _, deposed := range [][]*raft.Log{{command(12, 2, 2, "a", "")}, {command(12, 2, 2, "a", ""), command(13, 2, 2, "a", "")}} {
			disk := simdisk.NewMem()
			f := startFollower(t, disk)
			f.take(1, 11)
			f.append(2, 11, 1, deposed...)
			if err := f.install(3, leader); err != nil {
				if !f.waits.Load() {
					t.Errorf("raft still counts entries that have given way to the snapshot: %v", err)
				}
				f.stop()
				f = startFollower(t, disk)
				must(t, f.install(3, leader))
			}
			if !f.append(3, 12, 1, command(13, 3, 3, "a", "")) {
				t.Errorf("with %d entries of a deposed leader: the entry after the snapshot was refused", len(deposed))
			}
		}
	})
}

// The disk was full when a new entry was to replace an old one. The old entry was removed first.
// Before this was fixed, raft still counted it. So the node could win an election because of an
// entry that it no longer had, and it acknowledged entries after the missing one.
func TestNothingIsMissingAfterAFullDisk(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		disk, full := breakable(syscall.ENOSPC, simdisk.OpPreallocate) // small entries still find room
		f := startFollower(t, disk)
		must(t, f.install(1, leader))
		f.append(1, 10, 1, command(11, 1, 1, "a", ""))
		full.Store(true)
		if f.append(2, 10, 1, command(11, 2, 2, "a", "")) {
			t.Fatal("an entry was stored on a full disk")
		}
		full.Store(false)
		if f.append(3, 11, 1, command(12, 3, 3, "a", "")) {
			t.Error("entry 12 was acknowledged without entry 11")
		}
		if !f.waits.Load() && f.raft.LastIndex() > 10 {
			t.Error("the node may be elected for an entry that it has lost")
		}
	})
}

// The leader's disk was full when it was to store a new configuration. Before this was fixed, raft
// still used that configuration: it counted votes and acknowledgments by a membership that is in no
// log, and based the next change on it.
func TestConfigurationThatWasNotStoredIsForgotten(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		disk, full := breakable(syscall.ENOSPC, simdisk.OpWrite)
		f := startFollower(t, disk)
		must(t, f.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "f", Address: "f"}}}).Error())
		time.Sleep(3 * time.Hour) // the node elects itself
		must(t, f.raft.Barrier(0).Error())
		full.Store(true)
		change := f.raft.AddNonvoter("other", "other", 0, 0)
		synctest.Wait()
		full.Store(false)
		if f.waits.Load() {
			f.stop()
			f = startFollower(t, disk)
		} else if change.Error() == nil {
			t.Fatal("a configuration was stored on a full disk")
		}
		f.mustKnow(1)
	})
}

// TestEntryIsToldBeforeItIsVisible: raft passes on the payload itself, not a copy. The proposer
// recognizes its entries by that.
func TestEntryIsToldBeforeItIsVisible(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := startFollower(t, simdisk.NewMem())
		data, told := command(0, 0, 0, "k", "v").Data, false
		f.fsm.OnCommit = func(logs []*raft.Log) {
			for _, log := range logs {
				told = told || &log.Data[0] == &data[0] && log.Index == f.store.LastIndex() && f.store.Len() == 0
			}
		}
		must(t, f.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "f", Address: "f"}}}).Error())
		time.Sleep(3 * time.Hour) // the node elects itself
		must(t, f.raft.Apply(data, 0).Error())
		if !told || f.store.Len() != 1 {
			t.Errorf("told of the entry in time: %v; %d keys", told, f.store.Len())
		}
	})
}

// mustKnow checks the number of members in raft's configuration.
func (f *follower) mustKnow(members int) {
	f.t.Helper()
	conf := f.raft.GetConfiguration()
	must(f.t, conf.Error())
	if got := conf.Configuration().Servers; len(got) != members {
		f.t.Errorf("the log has %d members, and raft believes in %v", members, got)
	}
}

// A restarted leader knows of no committed entry until the first entry of its own term is
// committed. A follower with a full disk refused that entry right after a snapshot, so the leader
// sent older entries too. Before this was fixed, the follower refused these for good. If the leader
// needed this follower for a majority, it could commit nothing any more.
func TestFollowerOfASnapshotTakesTheLogOfARestartedLeader(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		var whole []*raft.Log
		for i := uint64(1); i <= 11; i++ {
			whole = append(whole, command(i, 1+i/11, 1+i/11, "k", "v")) // entry 11 is from the leader's own term
		}
		for _, back := range []uint64{9, 3} {
			f := startFollower(t, simdisk.NewMem())
			must(t, f.install(1, leader))
			for prev := back; prev < 11; prev += 4 {
				if !f.append(2, prev, 1, whole[prev:min(prev+4, 11)]...) {
					t.Errorf("from entry %d on: the entries after %d were refused", back+1, prev)
				}
			}
			f.mustHold(fmt.Sprint("from ", back+1), 11, 11)
		}
		// A leader that lacks entry 10 must not be told that this node has the leader's entries.
		f := startFollower(t, simdisk.NewMem())
		must(t, f.install(1, leader))
		if f.append(2, 8, 1, command(9, 2, 2, "k", "other")) || f.append(2, 8, 1, whole[8], command(10, 2, 2, "k", "other")) {
			t.Error("it acknowledged entries to a leader that lacks what it has")
		}
	})
}

// The logs of both nodes began after the same snapshot, and the follower had taken a later one
// since. After a full disk, the leader sent all of its log again. Before this was fixed, the
// follower refused these entries for good, because it did not know the entry before them.
func TestFollowerTakesTheLogFromItsFirstEntryAfterALaterSnapshot(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		f := startFollower(t, simdisk.NewMem())
		must(t, f.install(1, leader))
		var log []*raft.Log
		for i := uint64(11); i <= 15; i++ {
			log = append(log, command(i, 1, 1, "k", "v"))
		}
		f.commit = 14
		if !f.append(1, 10, 1, log[:4]...) {
			t.Fatal("the entries after the snapshot were refused")
		}
		synctest.Wait()
		if taken, err := f.snapshots.Take(false); err != nil || !taken {
			t.Fatalf("no snapshot: %v", err)
		}
		if !f.append(1, 10, 1, log...) {
			t.Error("the log was refused from where it begins")
		}
		f.mustHold("in the end", 11, 15)
	})
}

// If any sync fails, the store refuses all further writes. The node notices this when it stores the
// next entry, and stops. Before this was fixed, a node that needed a snapshot instead did not stop,
// and refused the snapshot for ever. A restart would have helped.
func TestNodeWhoseSyncFailedStopsOverASnapshot(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		disk, broken := breakable(syscall.EIO, simdisk.OpSync)
		f := startFollower(t, disk)
		var fatal error
		f.log.OnFatal = func(err error) { fatal = err }
		f.commit = 1
		f.take(1, 1)
		broken.Store(true)
		time.Sleep(time.Second) // the store notes what is committed
		broken.Store(false)
		if f.install(1, leader) == nil {
			t.Error("the snapshot was taken")
		}
		if !errors.Is(fatal, engine.ErrPoisoned) {
			t.Errorf("the node stops with: %v", fatal)
		}
	})
}

// TestNoConfigurationIsMissedAfterAFullDisk: the disk was full after two of three entries, and raft
// counted none of the three as stored. But it accepted the next leader's entry, which followed the
// second of them. Before this was fixed, raft missed the configuration in the two stored entries.
// So the node could win an election with two of three votes, although there were five voters.
func TestNoConfigurationIsMissedAfterAFullDisk(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		members := func(index uint64, ids ...raft.ServerID) *raft.Log {
			var c raft.Configuration
			for _, id := range ids {
				c.Servers = append(c.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
			}
			return &raft.Log{Index: index, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
		}
		disk, full := breakable(syscall.ENOSPC, simdisk.OpPreallocate)
		f := startFollower(t, disk)
		if !f.append(1, 0, 0, members(1, "a", "b", "f")) {
			t.Fatal("the first entry was refused")
		}
		full.Store(true)
		large := command(4, 1, 1, "k", string(make([]byte, 20<<20))) // more than is preallocated
		if f.append(1, 1, 1, command(2, 1, 1, "k", "v"), members(3, "a", "b", "c", "d", "f"), large) {
			t.Fatal("an entry was stored on a full disk")
		}
		full.Store(false)
		if f.waits.Load() {
			f.stop()
			f = startFollower(t, disk)
		}
		if !f.append(2, 3, 1, command(4, 2, 2, "k", "v")) { // the next leader has entries 2 and 3
			t.Error("the next leader's entry was refused")
		}
		f.mustKnow(5)
	})
}

// A follower whose disk was full for a while refused entries. raft took each refusal to mean that
// an earlier entry was missing. So the leader went back as far as its snapshot, which ends before
// what the follower has acknowledged. Before this was fixed, the follower took the snapshot and
// dropped the later entries. When the leader failed, the last copy of them was gone.
func TestSnapshotTakesNothingBackThatWasAcknowledged(t *testing.T) {
	withLeader(t, 12, func(t *testing.T, leader *node) {
		disk := simdisk.NewMem()
		f := startFollower(t, disk)
		f.take(1, 20)
		if f.install(1, leader) == nil {
			t.Error("a snapshot was taken that brings nothing")
		}
		for range 2 {
			if last := f.raft.LastIndex(); last != 20 || f.store.LastIndex() != 20 {
				t.Fatalf("its log ends at entry %d, raft believes at %d; entries up to 20 were acknowledged", f.store.LastIndex(), last)
			}
			f.stop()
			f = startFollower(t, disk)
		}
		f.commit = 21
		if !f.append(1, 20, 1, command(21, 1, 1, "k", "v21")) {
			t.Error("the follower does not go on")
		}
		synctest.Wait()
		if applied, _ := f.store.Applied(); applied != 21 {
			t.Errorf("entry %d is applied, 21 is committed", applied)
		}
	})
}

// The follower cannot read its own copy of the snapshot's last entry. Before this was fixed, it
// mistook that entry for a different one, and dropped all later entries, which it had acknowledged.
func TestSnapshotTakesNothingBackOverAnUnreadableEntry(t *testing.T) {
	withLeader(t, 12, func(t *testing.T, leader *node) {
		disk, bad := breakable(syscall.EIO, simdisk.OpRead)
		f := startFollower(t, disk)
		f.take(1, 20)
		f.stop()
		f = startFollower(t, disk) // entries are read from the disk now
		bad.Store(true)
		if f.install(1, leader) == nil {
			t.Error("the snapshot was taken")
		}
		bad.Store(false)
		f.mustHold("entries up to 20 were acknowledged", 1, 20)
	})
}

// Most nodes came back with old copies of their directories, and elected a leader that lacked
// committed entries. This node still had them. Before this was fixed, it dropped its log and
// stopped. At the next start, it advised to delete its directory.
func TestLeaderWithoutCommittedEntriesIsNoticed(t *testing.T) {
	withLeader(t, 12, func(t *testing.T, leader *node) {
		for name, overrule := range map[string]func(f *follower){
			"by an entry":    func(f *follower) { f.append(3, 14, 2, command(15, 3, 3, "k", "other")) },
			"by a snapshot":  func(f *follower) { _ = f.install(3, leader) },
			"by old entries": func(f *follower) { f.append(3, 0, 0, command(1, 2, 2, "k", "v"), command(2, 1, 1, "k", "other")) },
		} {
			f := startFollower(t, simdisk.NewMem())
			f.commit = 20
			f.take(2, 20)
			synctest.Wait()
			overrule(f)
			if f.noticed == nil || f.noticed.Term != 2 {
				t.Errorf("%s: it noticed %v", name, f.noticed)
			}
			f.mustHold(name, 1, 20)
		}
	})
}

// The new leader lacks the first entry after a snapshot, where this node's log begins. So raft
// deletes the log from there on. Before this was fixed, the node mistook this for a compaction, and
// forgot committed entries, which could not be recovered.
func TestLeaderWithoutTheFirstEntryAfterASnapshotIsNoticed(t *testing.T) {
	withLeader(t, 10, func(t *testing.T, leader *node) {
		f := startFollower(t, simdisk.NewMem())
		must(t, f.install(1, leader))
		f.commit = 12
		if !f.append(2, 10, 1, command(11, 2, 2, "k", "v"), command(12, 2, 2, "k", "v")) {
			t.Fatal("the entries after the snapshot were refused")
		}
		synctest.Wait()
		f.append(3, 10, 1, command(11, 3, 3, "k", "other"))
		if f.noticed == nil || f.noticed.Index != 11 {
			t.Errorf("it noticed %v", f.noticed)
		}
		f.mustHold("in the end", 11, 12)
	})
}
