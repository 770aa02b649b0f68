package server

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// fill writes "precious" into a segment that is sealed and has a hint.
func (r *rack) fill() {
	r.t.Helper()
	r.set("precious", "a-precious-value")
	for i := range 10 {
		r.set(fmt.Sprint("filler", i), strings.Repeat("x", 10<<10))
	}
	time.Sleep(3 * time.Second)
}

// restartDamaged damages the manifests of stopped nodes.
func (r *rack) restartDamaged(machines ...*rackMachine) {
	r.kill(machines...)
	for _, m := range machines {
		m.flipAt(rackStore+"/MANIFEST", 40)
	}
	r.start(machines...)
}

func TestNodeHealsWhicheverFileIsDamaged(t *testing.T) {
	t.Parallel()
	remove := func(path string) func(m *rackMachine) {
		return func(m *rackMachine) {
			if err := vfs.RemoveAll(m.disk, path); err != nil {
				m.rack.t.Fatal(err)
			}
		}
	}
	for name, damage := range map[string]func(m *rackMachine){
		"segment":    func(m *rackMachine) { m.flip("a-precious-value") },
		"hint":       func(m *rackMachine) { m.flipAt(rackStore+"/00000001.hint", 70) },
		"manifest":   func(m *rackMachine) { m.flipAt(rackStore+"/MANIFEST", 40) },
		"votes":      func(m *rackMachine) { m.flipAt(rackVotes, 0) },
		"marks":      func(m *rackMachine) { m.flipAt(rackDir+"/"+datadir.WatermarksFile, 70) },
		"no segment": remove(rackStore + "/00000001.seg"),
		"no votes":   remove(rackVotes),
		"no store":   remove(rackStore),
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				r.fill()
				m := r.roles()[1]
				r.kill(m)
				damage(m)
				r.start(m)
				r.awaitWhole()
				r.mustHave("precious", "a-precious-value")
			})
		})
	}
}

func TestDamageReachesNoClient(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		damaged, asked int // by role
		line, want     string
	}{
		{0, 0, "GET precious", "a-precious-value"},
		{0, 0, "MGET first precious", "a-precious-value"},
		{0, 0, "APPEND precious !", ":17"},
		{0, 1, "APPEND precious !", ":17"},
		{0, 1, `EVAL "return redis.pcall('GET', KEYS[1])" 1 precious`, "a-precious-value"},
		{0, 0, "RAFTCASK READ ANY GET precious", "a-precious-value"},
		{1, 1, "MGET first precious", "a-precious-value"},
		{1, 1, "RAFTCASK READ ANY GET precious", "a-precious-value"},
	} {
		t.Run(fmt.Sprint(c.damaged, c.asked, c.line), func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				r.fill()
				roles := r.roles()
				roles[c.asked].do("GET first") // a follower leaves its first read to the leader
				id := roles[c.damaged].node().ID()
				roles[c.damaged].flip("a-precious-value")
				if got := roles[c.asked].do(c.line); got != c.want {
					r.t.Errorf("the client gets %q", got)
				}
				r.await("the damaged node heals", func() bool { return roles[c.damaged].node().ID() != id })
				r.awaitWhole()
			})
		})
	}
}

func TestHealingWaitsForAHealthyMajority(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.fill()
		roles := r.roles()
		leader, damaged, away := roles[0], roles[1], roles[2]
		r.kill(away)
		r.set("order", "paid")
		damaged.flip("a-precious-value")
		damaged.do("RAFTCASK READ ANY GET precious")
		r.awaitDisk(leader, damaged, "a healthy majority, which needs "+away.name)
		time.Sleep(10 * time.Second)
		if r.set("order", "shipped"); damaged.hasSetAside() {
			r.t.Error("it has given up its data without a healthy majority")
		}
		r.start(away)
		r.awaitWhole()
		r.mustHave("order", "shipped")
	})
}

func TestTwoDamagedNodesOfFiveHealOneAfterTheOther(t *testing.T) {
	t.Parallel()
	withRack(t, 5, nil, func(r *rack) {
		damaged := r.roles()[1:3]
		r.restartDamaged(damaged...)
		r.awaitWhole()
		log := r.log.String()
		if first, second := strings.Index(log, "healed: this node"), strings.LastIndex(log, "healing: the other nodes"); second < first {
			r.t.Error("both healed at the same time")
		}
	})
}

// The leader's damage shows only when it sends its snapshot to the node that heals.
func TestDamageThatOnlyTheHealingFindsIsHealedToo(t *testing.T) {
	t.Parallel()
	small := func(cfg *Config) {
		cfg.Limits = cluster.Limits{SnapshotBytes: 32 << 10, TrailingBytes: 1 << 10}
		cfg.Engine.Merge.Disabled = true // a merge would find the damage too
	}
	withRack(t, 3, small, func(r *rack) {
		r.fill()
		for range 100 { // so that the log no longer has the entry
			r.set("filler", strings.Repeat("x", 1<<10))
			time.Sleep(50 * time.Millisecond)
		}
		r.kill(r.machines...) // nor does its cache
		r.start(r.machines...)
		r.awaitWhole()
		roles := r.roles()
		roles[0].flip("a-precious-value")
		r.restartDamaged(roles[1])
		r.awaitWhole()
		if !regexp.MustCompile(`a snapshot has not arrived.*bitcask: corrupt`).MatchString(r.log.String()) {
			r.t.Error("the damage was found in another way")
		}
		r.mustHave("precious", "a-precious-value")
	})
}

func TestDamageOnAMajorityNamesTheWayOut(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		r.restartDamaged(r.machines...)
		r.machines[0].awaitEnd("MANIFEST", "was left as it is", "raftcask cask salvage")
	})
	withRack(t, 3, nil, func(r *rack) {
		damaged := r.machines[:2]
		r.restartDamaged(damaged...)
		for _, m := range damaged {
			r.awaitPerson(r.machines[2], m, "raftcask recover")
		}
		for _, m := range damaged {
			m.flipAt(rackStore+"/MANIFEST", 40) // a person puts the file right
		}
		r.awaitWhole()
		r.mustHave("first", "1")
	})
}

// awaitPerson waits until a machine's status, as another one shows it, asks for a command.
func (r *rack) awaitPerson(asked, of *rackMachine, command string) {
	r.t.Helper()
	r.await(fmt.Sprintf("the status of %s asks for %q", of.name, command), func() bool {
		return asked.node() != nil && slices.ContainsFunc(asked.node().ClusterStatus(r.t.Context()).Nodes, func(st cluster.Status) bool {
			return st.ID == of.name && st.Disk.Troubled() && st.Disk.Stage == cluster.StageManual &&
				strings.HasPrefix(st.Disk.Command, command) && strings.Contains(st.Problem, command)
		})
	})
}

// findDamage lets a running node meet a bad bit.
func (m *rackMachine) findDamage() {
	m.flip("a-precious-value")
	m.do("RAFTCASK READ ANY GET precious")
}

func TestTwoBadDisksOfThreeHealBesideAnIntactLeader(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(m *rackMachine){
		"damaged": (*rackMachine).findDamage,
		"closed":  func(m *rackMachine) { m.rack.restartDamaged(m) },
		"empty":   func(m *rackMachine) { m.disk = simdisk.NewMem(); m.start() },
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				r.fill()
				roles := r.roles()
				if name != "damaged" {
					r.kill(roles[2])
				}
				roles[1].findDamage()
				spoil(roles[2])
				r.set("order", "paid")
				if name != "damaged" && !roles[0].node().ClusterStatus(r.t.Context()).Writes {
					r.t.Error("the status says that the cluster takes no writes")
				}
				r.awaitWhole()
				r.mustHave("precious", "a-precious-value")
				r.mustHave("order", "paid")
			})
		})
	}
}

func TestLostVoterCanBeRemovedBesideADamagedOne(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.fill()
		roles := r.roles()
		r.kill(roles[2])
		roles[1].findDamage()
		remove := func(m *rackMachine) error {
			_, err := roles[0].node().Administer(r.t.Context(), cluster.AdminRequest{Op: cluster.AdminRemove, Node: m.name})
			return err
		}
		if remove(roles[1]) == nil {
			r.t.Fatal("the damaged voter is removed, although the majority needs it")
		}
		if err := remove(roles[2]); err != nil {
			r.t.Fatal(err)
		}
		r.awaitPerson(roles[0], roles[1], "raftcask cluster remove "+roles[1].name)
		if err := remove(roles[1]); err != nil {
			r.t.Fatal(err)
		}
		r.set("order", "paid")
	})
}

func TestNoNodeGivesUpItsDataWhenAllAreDamaged(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.fill()
		for _, m := range r.machines {
			m.flip("a-precious-value")
		}
		for _, m := range r.machines {
			_, _, _, _ = m.node().Group().ReadTx().Get([]byte("precious"))
		}
		for _, m := range r.machines {
			r.awaitPerson(r.machines[0], m, "raftcask cask salvage")
		}
		if r.set("order", "paid"); slices.ContainsFunc(r.machines, (*rackMachine).hasSetAside) {
			r.t.Error("a node has given up its data")
		}
	})
}

func TestVolumeThatComesLateBelowTheDataDirectoryEndsTheWait(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{rackDir + "/groups", rackDir + "/groups/0000", rackStore} {
		for _, late := range []time.Duration{5 * time.Second, 40 * time.Second} {
			t.Run(fmt.Sprint(dir, late), func(t *testing.T) {
				withRack(t, 3, nil, func(r *rack) {
					m := r.roles()[1]
					id := m.node().ID()
					r.kill(m)
					volume := m.disk.KillClone()
					if err := vfs.RemoveAll(m.disk, dir); err != nil {
						r.t.Fatal(err)
					}
					r.start(m)
					time.Sleep(late)
					r.set("meanwhile", "1")
					m.mount.useBelow(dir, volume)
					r.work()
					r.awaitWhole()
					r.mustHave("meanwhile", "1")
					if kept := m.node().ID() == id; kept != (late < 20*time.Second) {
						r.t.Errorf("it has kept its id: %v", kept)
					}
				})
			})
		}
	}
}

func TestDiskThatIsDamagedAgainAndAgainIsLeftToItsOperator(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		for range datadir.MostDamages {
			r.restartDamaged(m)
			r.awaitWhole()
		}
		r.restartDamaged(m)
		m.awaitEnd("is damaged")
	})
}

func TestHealingWaitsForRoom(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.fill()
		roles := r.roles()
		roles[1].free.Store(50 << 10)
		r.restartDamaged(roles[1])
		r.awaitDisk(roles[0], roles[1], "no room for a second copy")
		roles[1].free.Store(1 << 30)
		r.awaitWhole()
	})
}

// To a client of Consul's API, 404 means that the key does not exist.
func TestNodeThatWaitsToHealDeniesNoKey(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		r.kill(roles[2])
		r.restartDamaged(roles[1])
		r.awaitDisk(roles[0], roles[1], "the healing waits")
		web := http.Client{Transport: &http.Transport{DialContext: r.client.DialContext, DisableKeepAlives: true}}
		for path, want := range map[string]int{"/v1/kv/first": 503, "/readyz": 503, "/livez": 200} {
			answer, err := web.Get("http://" + roles[1].ip.String() + ":8379" + path)
			if err != nil {
				r.t.Fatal(err)
			}
			if _ = answer.Body.Close(); answer.StatusCode != want {
				r.t.Errorf("%s answers %d", path, answer.StatusCode)
			}
		}
	})
}

func TestRemovedNodeStaysRemoved(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		m := roles[1]
		snapshot := m.disk.KillClone()
		r.work()
		r.kill(m)
		if _, err := roles[0].node().Administer(r.t.Context(), cluster.AdminRequest{Op: cluster.AdminRemove, Node: m.name}); err != nil {
			r.t.Fatal(err)
		}
		r.restartDamaged(m)
		m.awaitEnd("is damaged")
		r.kill(m)
		m.disk = snapshot
		r.start(m)
		r.await("the old copy learns of its removal", func() bool { return m.node() != nil && m.node().Removed() })
	})
}

func TestManualRepairLeavesAllToTheOperator(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.ManualRepair = true }, func(r *rack) {
		roles := r.roles()
		m := roles[1]
		snapshot := m.disk.KillClone()
		r.work()
		r.restartDamaged(m)
		m.awaitEnd("is damaged")
		r.kill(m)
		m.disk = snapshot
		r.start(m)
		r.awaitDisk(roles[0], m, "--manual-repair")
		r.kill(m)
		m.disk = simdisk.NewMem()
		r.start(m)
		if time.Sleep(40 * time.Second); m.node().ClusterID() != "" {
			r.t.Error("the empty node has joined")
		}
	})
}

func TestEmptyNodeTakesItsOldPlaceAfterTheWait(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		m := roles[1]
		r.kill(m)
		time.Sleep(30 * time.Second) // this does not count
		m.disk = simdisk.NewMem()
		began := time.Now()
		r.start(m)
		r.awaitDisk(roles[0], m, "--replace-after")
		if r.awaitWhole(); time.Since(began) < 20*time.Second {
			r.t.Errorf("its volume got only %s to appear", time.Since(began))
		}
		r.mustHave("first", "1")
	})
}

func TestNodeWithANewVolumeTakesItsOldPlaceAtOnce(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Policy.ReplaceAfter = 10 * time.Minute }, func(r *rack) {
		m := r.roles()[1]
		r.kill(m)
		m.disk, m.change = simdisk.NewMem(), func(cfg *Config) { cfg.Host.NewVolume = true }
		began := time.Now()
		r.start(m)
		if r.awaitWhole(); time.Since(began) > 30*time.Second {
			r.t.Errorf("it has waited for %s", time.Since(began))
		}
		r.mustHave("first", "1")
	})
}

// passLeadership moves the leadership every five seconds, among the given machines, until done holds.
func (r *rack) passLeadership(among []*rackMachine, done func() bool) (took time.Duration) {
	r.t.Helper()
	began := time.Now()
	for !done() {
		if time.Since(began) > 2*time.Minute {
			r.t.Fatal("the wait begins again with each leader")
		}
		leader := r.leader()
		next := among[(slices.Index(among, leader)+1)%len(among)]
		leader.do("RAFTCASK TRANSFER " + datadir.NameOf(next.node().ID()))
		time.Sleep(5 * time.Second)
	}
	return time.Since(began)
}

func TestEmptyNodeTakesItsOldPlaceWhileLeadersChange(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		m := roles[2]
		r.kill(m)
		m.disk = simdisk.NewMem()
		r.start(m)
		if took := r.passLeadership(roles[:2], m.ready); took < 20*time.Second {
			r.t.Errorf("its volume got only %s to appear", took)
		}
		r.awaitWhole()
	})
}

func TestStandbyReplacesALostVoterWhileLeadersChange(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles, standby := r.roles(), r.add()
		r.await("the standby is ready", standby.ready)
		r.kill(roles[2])
		if took := r.passLeadership(roles[:2], func() bool { return r.votes(standby) }); took < 20*time.Second {
			r.t.Errorf("the voter got only %s to come back", took)
		}
	})
}

func TestLateVolumeDoesNoHarm(t *testing.T) {
	t.Parallel()
	for _, late := range []time.Duration{5 * time.Second, 40 * time.Second} {
		for _, running := range []bool{false, true} {
			t.Run(fmt.Sprint(late, running), func(t *testing.T) {
				withRack(t, 3, nil, func(r *rack) {
					m := r.roles()[1]
					id := m.node().ID()
					r.kill(m)
					volume := m.disk
					m.disk = simdisk.NewMem()
					r.start(m)
					time.Sleep(late)
					r.set("meanwhile", "1")
					if running {
						m.disk = volume
						m.mount.use(volume)
						r.work()
					} else {
						r.kill(m)
						m.disk = volume
						r.start(m)
					}
					r.awaitWhole()
					r.mustHave("meanwhile", "1")
					if kept := m.node().ID() == id; kept != (late < 20*time.Second) {
						r.t.Errorf("it has kept its id: %v", kept)
					}
				})
			})
		}
	}
}

func TestVolumeThatIsMountedUnderARunningNodeIsNotWritten(t *testing.T) {
	volume, below := simdisk.NewMem(), simdisk.NewMem()
	mount := &mountPoint{}
	for _, disk := range []*simdisk.Mem{volume, below} {
		mount.use(disk)
		if _, err := datadir.Lock(mount, rackDir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Microsecond)
	}
	guard := datadir.NewGuard(mount, rackDir)
	mount.use(volume)
	if err := vfs.WriteFileAtomic(guard, rackDir, datadir.IdentityFile, nil); err == nil {
		t.Error("the volume's identity was overwritten")
	}
}

// Each round cuts the power a few operations later than the last, until the healing is over first.
func TestHealingSurvivesAPowerCutAtEachStep(t *testing.T) {
	t.Parallel()
	stride := int32(1)
	if vtime.HasRaceDetector() { // it makes a round twenty times as long; make test has all rounds
		stride = 9
	}
	for step, over := int32(1), false; !over && !t.Failed(); step += stride {
		withRack(t, 3, nil, func(r *rack) {
			m := r.roles()[1]
			r.kill(m)
			m.flipAt(rackStore+"/MANIFEST", 40)
			var steps atomic.Int32
			var cut atomic.Pointer[simdisk.Mem]
			disk := m.disk
			m.hook = func(op simdisk.Op) *simdisk.Fault {
				changes := op.Kind == simdisk.OpRename || op.Kind == simdisk.OpRemove || op.Kind == simdisk.OpSyncDir
				if changes && steps.Add(1) == step {
					cut.Store(disk.CrashClone(rand.New(rand.NewPCG(uint64(step), 0))))
				}
				if cut.Load() != nil && op.Name != rackVotes { // raft panics if it cannot store its term
					return &simdisk.Fault{}
				}
				return nil
			}
			r.start(m)
			r.await("the power is cut, or the node is whole", func() bool { return cut.Load() != nil || m.ready() && !m.hasSetAside() })
			if over = cut.Load() == nil; over {
				return
			}
			r.kill(m)
			m.disk = cut.Load()
			r.start(m)
			r.awaitWhole()
			r.mustHave("first", "1")
		})
	}
}

func TestSizesFollowASmallVolume(t *testing.T) {
	for _, c := range []struct {
		volume, given, want int64 // MiB
		warns               bool
	}{{96, 256, 6, false}, {1024, 256, 64, false}, {8192, 256, 256, false}, {96, 64, 64, true}, {24, 256, 1, true}} {
		s, log := serverOnVolume(c.volume<<20, c.given<<20)
		s.fitVolume()
		limits := s.cfg.Limits
		if s.cfg.Engine.SegmentBytes != c.want<<20 || limits.SnapshotBytes > c.volume<<20/16 || limits.TrailingBytes > limits.SnapshotBytes/2 {
			t.Errorf("%+v: segments of %d bytes, %+v", c, s.cfg.Engine.SegmentBytes, limits)
		}
		if warns := strings.Contains(log.String(), "too small"); warns != c.warns {
			t.Errorf("%+v: the log has %q", c, log.String())
		}
	}
}

func serverOnVolume(volume, segment int64) (*Server, *syncBuffer) {
	log := new(syncBuffer)
	s := &Server{log: slog.New(slog.NewTextHandler(log, nil))}
	s.cfg.Engine.SegmentBytes, s.cfg.Engine.MaxValueBytes = segment, 8<<20
	s.cfg.Limits = cluster.Limits{SnapshotBytes: DefaultSnapshotBytes, TrailingBytes: DefaultSnapshotBytes / 2}
	s.cfg.Host.Usage = func() (disk, memory, files vitals.Use) { return vitals.Use{Limit: volume}, memory, files }
	return s, log
}

func TestRepeatingTheAdviceKeepsTheRepairedNode(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		lost, advice := roles[2], ""
		r.kill(lost)
		lost.disk = simdisk.NewMem()
		lost.start()
		r.await("the status has a command", func() bool {
			for _, st := range roles[0].node().ClusterStatus(r.t.Context()).Nodes {
				if st.Disk != nil {
					advice = strings.Replace(st.Disk.Command, "raftcask cluster", "RAFTCASK", 1)
				}
			}
			return advice != ""
		})
		if got := roles[0].do(advice); !strings.Contains(got, "was removed") {
			r.t.Fatalf("%s: %s", advice, got)
		}
		r.awaitWhole()
		time.Sleep(2 * time.Minute)
		if got := roles[0].do(advice); !strings.Contains(got, "no such member") {
			r.t.Errorf("%s, again: %s", advice, got)
		}
	})
}
