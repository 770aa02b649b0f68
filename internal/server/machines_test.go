package server

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// rack is a cluster of whole nodes on simulated machines, in virtual time.
type rack struct {
	t        *testing.T
	net      *simnet.Net
	client   *simnet.Process
	machines []*rackMachine
	log      syncBuffer
	running  sync.WaitGroup
}

// defaultLeaderWait is the default of --leader-wait.
const defaultLeaderWait = 15 * time.Second

const (
	rackDir   = "/raftcask-test/data"
	rackStore = rackDir + "/groups/0000/cask"
	rackVotes = rackDir + "/groups/0000/raft.db"
)

type rackMachine struct {
	rack   *rack
	name   string
	ip     netip.Addr
	change func(cfg *Config)
	disk   *simdisk.Mem
	hook   func(op simdisk.Op) *simdisk.Fault // for the next process
	free   atomic.Int64                       // what the disk reports
	*rackProcess
}

type rackProcess struct {
	stopping atomic.Bool // the test stops the server
	socket   *simnet.Process
	mount    *mountPoint
	cancel   context.CancelFunc
	server   atomic.Pointer[Server] // nil while Start has not returned
	end      atomic.Pointer[error]  // the error of Start or Wait
}

// rackSample names the tests with a rack that make test-all repeats with the race detector: one or
// two for each part of a node. Such a test takes eight times as long there.
var rackSample = []string{
	"TestDistantNodesNameTheirLeader",
	"TestSecretOfDistantNodesChangesWithoutATrace",
	"TestNodeThatWasKilledInItsFirstStartKeepsItsWritesAfterAPowerCut",
	"TestDamageReachesNoClient",
	"TestReadErrorReachesNoClient",
	"TestTwoDamagedNodesOfFiveHealOneAfterTheOther",
	"TestHealingWaitsForRoom",
	"TestRemovedNodeStaysRemoved",
	"TestEmptyNodeTakesItsOldPlaceWhileLeadersChange",
	"TestRenewalAtALeaderWhoseDiskBecomesSlowGoesToTheNextLeader",
	"TestRefusedWriteMayBeSentAgainWithItsNumber",
	"TestStaleReadsTellTheirAge",
	"TestUnknownWriteIsNotAppliedLater",
	"TestGracefulStopHandsLeadershipOver",
	"TestNewUserLogsInAtANodeThatLags",
	"TestNodeThatWasRolledBackLosesNoWrite",
	"TestSnapshotsOfAllVolumesComeBackWithTheNewest",
	"TestLastCopyIsKeptAndRaisesTheAlarm",
	"TestJobThatItsClientHasDoesNotReturn",
}

// withRack runs a test on a cluster that has its feature level, and a key "first".
func withRack(t *testing.T, nodes int, change func(cfg *Config), test func(r *rack)) {
	name, _, _ := strings.Cut(t.Name(), "/")
	if os.Getenv("RAFTCASK_SAMPLE") != "" && !slices.Contains(rackSample, name) {
		t.Skip("not in rackSample; make test runs it")
	}
	outer := t // most tests report to this one
	vtime.Test(t, func(t *testing.T) {
		r := &rack{t: t, net: simnet.New(1)}
		r.client = r.net.Start(netip.MustParseAddr("10.0.1.1"))
		for i := range nodes {
			m := &rackMachine{rack: r, name: fmt.Sprint("n", i+1), ip: netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), change: change, disk: simdisk.NewMem()}
			m.free.Store(1 << 40)
			r.machines = append(r.machines, m)
		}
		defer func() {
			r.kill(r.machines...)
			r.client.Kill()
			r.running.Wait()
			time.Sleep(time.Hour) // for the timers of memberlist and raft
			if t.Failed() || outer.Failed() {
				t.Log(r.log.String())
			}
		}()
		r.start(r.machines...)
		r.awaitWhole()
		r.await("the level has risen", func() bool {
			return r.leader().node().Group().Level() == r.leader().node().Status(t.Context()).MaxLevel
		})
		r.set("first", "1")
		time.Sleep(3 * time.Second)
		test(r)
	})
}

// testPolicy does not depend on the memory of this machine.
func testPolicy() policy.Values {
	values := policy.Defaults(64 << 20)
	values.LeaderWait = defaultLeaderWait
	return values
}

func (r *rack) start(machines ...*rackMachine) {
	for _, m := range machines {
		m.start()
	}
}

func (m *rackMachine) start() {
	r := m.rack
	ctx, cancel := context.WithCancel(context.Background())
	p := &rackProcess{socket: r.net.Start(m.ip), mount: &mountPoint{}, cancel: cancel}
	p.mount.use(m.disk)
	var fs vfs.FS = p.mount
	if m.hook != nil {
		fs, m.hook = simdisk.NewFaulty(fs, m.hook), nil
	}
	m.rackProcess = p
	at := func(port int) Address { return Address{Bind: fmt.Sprintf("%s:%d", m.ip, port)} }
	cfg := Config{
		ID: m.name, DataDir: rackDir, Resp: at(7379), HTTP: at(8379), Peer: at(9379), Gossip: at(10379), HTTPAPI: "off",
		Access: Access{AlsoOpen: true}, MaxClients: 100, ClientMemory: 64 << 20, Policy: testPolicy(),
		Config: cluster.Config{
			BootstrapExpect: len(r.machines), MaxLevel: keyspace.KnownLevel,
			Engine: engine.Options{MaxValueBytes: 1 << 20, SegmentBytes: 64 << 10}, Logger: slog.New(slog.NewTextHandler(&r.log, nil)),
			Host: host.Host{
				FS: fs, Network: p.socket, OpenVotes: func(path string) (host.Votes, error) { return openFileVotes(fs, path) },
				SinceBoot: func() (string, time.Duration) { return "boot", time.Since(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)) },
				Usage: func() (disk, memory, files vitals.Use) {
					return vitals.Use{Used: 1<<40 - m.free.Load(), Limit: 1 << 40}, memory, files
				},
			},
		},
	}
	for _, other := range r.machines {
		cfg.Join = append(cfg.Join, other.ip.String()+":10379")
	}
	cfg.Policy.ReplaceAfter = 20 * time.Second
	if m.change != nil {
		m.change(&cfg)
	}
	r.running.Go(func() {
		s, err := Start(ctx, cfg)
		if err == nil {
			p.server.Store(s)
			if err = s.Wait(ctx); err != nil {
				p.socket.Kill() // the process exits
			}
			if !p.stopping.Load() {
				defer func() { _ = s.Stop(ctx) }() // only to end its goroutines
			}
		}
		if err != nil {
			p.end.Store(&err)
		}
	})
}

// kill ends processes as kill -9 does. What they write afterwards goes to a disk that nobody reads.
func (r *rack) kill(machines ...*rackMachine) {
	for _, m := range machines {
		if m.rackProcess != nil {
			m.socket.Kill()
			m.disk = m.disk.KillClone()
			m.cancel()
			m.rackProcess = nil
		}
	}
}

// stop ends the process as SIGTERM does.
func (m *rackMachine) stop() {
	m.rack.t.Helper()
	m.stopping.Store(true)
	if err := m.server.Load().Stop(m.rack.t.Context()); err != nil {
		m.rack.t.Errorf("stop %s: %v", m.name, err)
	}
	m.rack.kill(m)
}

// node returns nil if no node runs.
func (m *rackMachine) node() *cluster.Node {
	if m.rackProcess == nil || m.server.Load() == nil || m.end.Load() != nil {
		return nil
	}
	return m.server.Load().Node()
}

func (m *rackMachine) ready() bool {
	return m.node() != nil && m.server.Load().supervisor.current.Load().ready(context.Background()) == nil
}

// awaitEnd waits until the process exits with an error that has all these texts.
func (m *rackMachine) awaitEnd(texts ...string) {
	m.rack.t.Helper()
	m.rack.await(m.name+" exits", func() bool { return m.end.Load() != nil })
	for _, text := range texts {
		if err := *m.end.Load(); !strings.Contains(err.Error(), text) {
			m.rack.t.Errorf("%s exits without %q: %v", m.name, text, err)
		}
	}
}

func (r *rack) await(what string, holds func() bool) {
	r.t.Helper()
	for deadline := time.Now().Add(90 * time.Second); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatalf("never: %s", what)
		}
	}
}

// awaitWhole waits until all machines are ready voters, and no old files are left.
func (r *rack) awaitWhole() {
	r.t.Helper()
	r.await("all nodes are whole", func() bool {
		if slices.ContainsFunc(r.machines, func(m *rackMachine) bool { return !m.ready() || m.hasSetAside() }) {
			return false
		}
		members := r.machines[0].node().Members(r.t.Context())
		return members.Voters == len(r.machines) && members.CanLose == len(r.machines)/2 &&
			!slices.ContainsFunc(members.Members, func(st cluster.Status) bool { return st.Disk.Troubled() })
	})
}

func (m *rackMachine) hasSetAside() bool {
	names, _ := m.disk.List(rackStore)
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "set-aside") })
}

func (r *rack) leader() (leader *rackMachine) {
	r.t.Helper()
	r.await("a node leads", func() bool {
		for _, m := range r.machines {
			if n := m.node(); n != nil && n.Group().IsLeader() {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// roles returns the leader first.
func (r *rack) roles() []*rackMachine {
	leader := r.leader()
	return append([]*rackMachine{leader}, slices.DeleteFunc(slices.Clone(r.machines), func(m *rackMachine) bool { return m == leader })...)
}

// awaitDisk waits until a machine's status, as another one shows it, has a problem with this text.
func (r *rack) awaitDisk(asked, of *rackMachine, text string) {
	r.t.Helper()
	r.await(fmt.Sprintf("the status of %s says %q", of.name, text), func() bool {
		return asked.node() != nil && slices.ContainsFunc(asked.node().ClusterStatus(r.t.Context()).Nodes, func(st cluster.Status) bool {
			return st.ID == of.name && st.Disk.Troubled() && strings.Contains(st.Problem, text)
		})
	})
}

// do sends one inline command. The result is the reply's last element, or "closed".
func (m *rackMachine) do(line string) string {
	conn, err := m.rack.client.Dial(context.Background(), m.ip.String()+":7379")
	if err != nil {
		return "closed"
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, line+"\r\n"); err != nil {
		return "closed"
	}
	reply, err := rig.ReadReply(bufio.NewReader(conn))
	if err != nil {
		return "closed"
	}
	for len(reply.Elements) > 0 {
		reply = reply.Elements[len(reply.Elements)-1]
	}
	if reply.IsString() {
		return strings.TrimSpace(reply.Text)
	}
	return reply.Line
}

func (r *rack) set(key, value string) {
	r.t.Helper()
	r.await("SET "+key, func() bool { return r.leader().do("SET "+key+" "+value) == "+OK" })
}

// work writes for some seconds, and gives the nodes time to save their watermarks.
func (r *rack) work() {
	r.t.Helper()
	for i := range 5 {
		r.set("tick", fmt.Sprint(i))
		time.Sleep(time.Second)
	}
}

// mustHave checks each machine's own data.
func (r *rack) mustHave(key, want string) {
	r.t.Helper()
	for _, m := range r.machines {
		if err := m.node().CatchUp(r.t.Context()); err != nil {
			r.t.Errorf("%s: %v", m.name, err)
		}
		if got, _, _, err := m.node().Group().ReadTx().Get([]byte(key)); string(got) != want {
			r.t.Errorf("the acknowledged key %s is %q on %s, %v", key, got, m.name, err)
		}
	}
}

// flip changes the first byte of a text in the first file of the store that has it.
func (m *rackMachine) flip(text string) {
	m.rack.t.Helper()
	names, _ := m.disk.List(rackStore)
	for _, name := range names {
		if filepath.Ext(name) != ".seg" {
			continue
		}
		data, _ := vfs.ReadFile(m.disk, filepath.Join(rackStore, name))
		if at := bytes.Index(data, []byte(text)); at >= 0 {
			m.flipAt(filepath.Join(rackStore, name), int64(at))
			return
		}
	}
	m.rack.t.Fatalf("no segment of %s has %q", m.name, text)
}

func (m *rackMachine) flipAt(path string, at int64) {
	m.rack.t.Helper()
	f, err := m.disk.Open(path)
	if err != nil {
		m.rack.t.Fatal(err)
	}
	b := make([]byte, 1)
	_, readErr := f.ReadAt(b, at)
	_, writeErr := f.WriteAt([]byte{b[0] ^ 1}, at)
	if err := errors.Join(readErr, writeErr, f.Sync(), f.Close()); err != nil {
		m.rack.t.Fatal(err)
	}
}

// mountPoint is a file system on which another one can be mounted. Open files stay where they are.
type mountPoint struct {
	on    atomic.Pointer[simdisk.Mem]
	below atomic.Pointer[volumeAt]
}

type volumeAt struct {
	dir  string
	disk *simdisk.Mem
}

func (p *mountPoint) use(disk *simdisk.Mem) { p.on.Store(disk) }

// useBelow mounts the same directory of another disk on dir.
func (p *mountPoint) useBelow(dir string, disk *simdisk.Mem) { p.below.Store(&volumeAt{dir, disk}) }

func (p *mountPoint) of(name string) *simdisk.Mem {
	if v := p.below.Load(); v != nil && strings.HasPrefix(name, v.dir) {
		return v.disk
	}
	return p.on.Load()
}

func (p *mountPoint) Create(name string) (vfs.File, error)   { return p.of(name).Create(name) }
func (p *mountPoint) Open(name string) (vfs.File, error)     { return p.of(name).Open(name) }
func (p *mountPoint) OpenRead(name string) (vfs.File, error) { return p.of(name).OpenRead(name) }
func (p *mountPoint) Remove(name string) error               { return p.of(name).Remove(name) }
func (p *mountPoint) Rename(from, to string) error           { return p.of(from).Rename(from, to) }
func (p *mountPoint) List(dir string) ([]string, error)      { return p.of(dir).List(dir) }
func (p *mountPoint) MkdirAll(dir string) error              { return p.of(dir).MkdirAll(dir) }
func (p *mountPoint) SyncDir(dir string) error               { return p.of(dir).SyncDir(dir) }
func (p *mountPoint) Lock(name, holder string) (io.Closer, error) {
	return p.of(name).Lock(name, holder)
}

// fileVotes stands in for BoltDB, which needs a real file. Each change is a line at the file's end.
type fileVotes struct {
	file   vfs.File
	size   int64
	values map[string][]byte
}

func openFileVotes(fs vfs.FS, path string) (host.Votes, error) {
	v := &fileVotes{values: map[string][]byte{}}
	data, err := vfs.ReadFile(fs, path)
	if errors.Is(err, iofs.ErrNotExist) {
		v.file, err = fs.Create(path)
		return v, err
	}
	for line := range bytes.Lines(data) {
		if !bytes.HasSuffix(line, []byte("\n")) || bytes.Contains(line, []byte{0}) {
			break // a power cut has torn it
		}
		if err := json.Unmarshal(line, &v.values); err != nil {
			return nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
		}
		v.size += int64(len(line))
	}
	if err == nil {
		v.file, err = fs.Open(path)
	}
	if err == nil {
		err = v.file.Truncate(v.size)
	}
	return v, err
}

func (v *fileVotes) Set(key, value []byte) error {
	line, err := json.Marshal(map[string][]byte{string(key): value})
	if err != nil {
		return err
	}
	n, err := v.file.WriteAt(append(line, '\n'), v.size)
	v.values[string(key)], v.size = value, v.size+int64(n)
	return errors.Join(err, v.file.Sync())
}

func (v *fileVotes) Get(key []byte) ([]byte, error) { return v.values[string(key)], nil }
func (v *fileVotes) Close() error                   { return v.file.Close() }

type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
