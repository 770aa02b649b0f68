package world

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// terminal is a computer on which the operator runs the product's command line, one command at a
// time. Its own disk is at /desk.
type terminal struct {
	w     *world
	addr  netip.Addr
	disks mounts
}

func newTerminal(w *world, number byte) *terminal {
	return &terminal{w: w, addr: netip.AddrFrom4([4]byte{127, 0, 2, number}), disks: mounts{"desk": simdisk.NewMem()}}
}

// afterPowerCut returns a copy of the terminal, as a power cut would leave it.
func (t *terminal) afterPowerCut() *terminal { return &terminal{t.w, t.addr, t.disks.clone(true)} }

// job is a command line, and what happens to it.
type job struct {
	args  []string
	stdin []byte
	// cutAt is the number of the change of a file before which the process is killed or the power
	// fails; 0 for none.
	cutAt int
	// failAt is the number of the change from which on the next sync fails; 0 for none.
	failAt int
	pause  time.Duration // the longest time that it takes to create a file
}

// ended is a job that has ended.
type ended struct {
	code           int
	stdout, stderr string
	changes        int  // of files
	cut            bool // nobody has seen the exit code and the output
	failed         bool // a sync has failed
}

func (e ended) err() error {
	if e.code == 0 && !e.cut {
		return nil
	}
	return fmt.Errorf("exit code %d: %s", e.code, strings.TrimSpace(e.stderr))
}

var changesOfFiles = []simdisk.OpKind{
	simdisk.OpCreate, simdisk.OpWrite, simdisk.OpSync, simdisk.OpTruncate, simdisk.OpRename, simdisk.OpRemove, simdisk.OpSyncDir, simdisk.OpMkdir,
	simdisk.OpLink,
}

// run runs a job. The end of ctx is a SIGTERM. After a cut, the job ends on disks that nobody sees.
func (t *terminal) run(ctx context.Context, j job) (e ended) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	net := t.w.net.Start(t.addr)
	var mu sync.Mutex // guards e.changes, e.cut, e.failed and t.disks
	disk := simdisk.NewFaulty(t.disks, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpCreate && j.pause > 0 {
			time.Sleep(upTo(j.pause))
		}
		if !slices.Contains(changesOfFiles, op.Kind) {
			return nil
		}
		t.w.trace(op.Len<<8|int(op.Kind), []byte(op.Name))
		mu.Lock()
		defer mu.Unlock()
		if e.changes++; e.changes == j.cutAt {
			power := rand.IntN(4) > 0
			t.w.note("", "%q ends before %v %s; power cut: %t", j.args[0], op.Kind, op.Name, power)
			t.disks, e.cut = t.disks.clone(power), true
			net.Kill()
			cancel()
		}
		if j.failAt > 0 && e.changes >= j.failAt && !e.failed && (op.Kind == simdisk.OpSync || op.Kind == simdisk.OpSyncDir) {
			t.w.note("", "%q cannot sync %s", j.args[0], op.Name)
			on, name := t.disks.find(op.Name)
			on.FailSync(name)
			e.failed = true
			return &simdisk.Fault{Err: syscall.EIO}
		}
		return nil
	})
	nobody := &process{machine: &machine{w: t.w}}
	on := host.Host{FS: disk, Network: net, OpenVotes: func(path string) (host.Votes, error) { return openVotes(nobody, disk, path) }}
	var stdout, stderr output
	e.code = commandLine(ctx, on, t.w.security.withLogin(j.args), bytes.NewReader(j.stdin), &stdout, &stderr)
	net.Kill()
	e.stdout, e.stderr = stdout.String(), stderr.String()
	t.w.note("operator", "raftcask %s: %d %q", strings.Join(j.args, " "), e.code, e.stderr)
	return e
}

// do runs a command line that nothing disturbs.
func (t *terminal) do(args ...string) ended { return t.run(context.Background(), job{args: args}) }

// output is a standard stream, to which several goroutines may write.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// mounts is a file system of several disks. The first element of a path names the disk. Other
// paths are on the terminal's own.
type mounts map[string]*simdisk.Mem

// clone returns the disks as the next process finds them.
func (m mounts) clone(power bool) mounts {
	clones := mounts{}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		switch {
		case !power:
			clones[name] = m[name].KillClone()
		case rand.IntN(2) == 0:
			clones[name] = m[name].CrashClone(nil)
		default:
			clones[name] = m[name].CrashClone(rand.New(rand.NewPCG(rand.Uint64(), 0)))
		}
	}
	return clones
}

func (m mounts) find(path string) (disk *simdisk.Mem, rest string) {
	name, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if m[name] == nil {
		return m["desk"], path
	}
	return m[name], "/" + rest
}

func (m mounts) Create(path string) (vfs.File, error) {
	disk, rest := m.find(path)
	return disk.Create(rest)
}

func (m mounts) Open(path string) (vfs.File, error) {
	disk, rest := m.find(path)
	return disk.Open(rest)
}

func (m mounts) OpenRead(path string) (vfs.File, error) {
	disk, rest := m.find(path)
	return disk.OpenRead(rest)
}

func (m mounts) Remove(path string) error {
	disk, rest := m.find(path)
	return disk.Remove(rest)
}

func (m mounts) Rename(from, to string) error {
	disk, from := m.find(from)
	other, to := m.find(to)
	if other != disk {
		return syscall.EXDEV
	}
	return disk.Rename(from, to)
}

func (m mounts) Link(from, to string) error {
	disk, from := m.find(from)
	other, to := m.find(to)
	if other != disk {
		return syscall.EXDEV
	}
	return disk.Link(from, to)
}

func (m mounts) SameFile(a, b string) bool {
	disk, a := m.find(a)
	other, b := m.find(b)
	return other == disk && disk.SameFile(a, b)
}

func (m mounts) List(path string) ([]string, error) {
	disk, rest := m.find(path)
	return disk.List(rest)
}

func (m mounts) MkdirAll(path string) error {
	disk, rest := m.find(path)
	return disk.MkdirAll(rest)
}

func (m mounts) SyncDir(path string) error {
	disk, rest := m.find(path)
	return disk.SyncDir(rest)
}

func (m mounts) Lock(path, holder string) (io.Closer, error) {
	disk, rest := m.find(path)
	return disk.Lock(rest, holder)
}
