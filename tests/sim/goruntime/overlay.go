package goruntime

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// edit replaces every occurrence of a text in the files of Go that match a pattern.
type edit struct{ files, from, to string }

func after(files, text, more string) edit { return edit{files, text, text + more} }

// The edits add no lines, so that stack traces fit the installed Go.
var edits = []edit{
	// Random numbers.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); globalRand.state.Init(*seed)"},
	after("runtime/rand.go", "func rand() uint64 {", " if getg().bubble != nil { return simRand() };"),
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(simRand() % uint64(norder+1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simNext())"},
	{"os/exec.go", "return syscall.Getpid()", "return 1"},   // a node writes its pid to the disk
	{"os/sys.go", "return hostname()", `return "sim", nil`}, // and its host, as the holder of a lock does

	// Addresses differ from run to run, so they must not decide the order of a map.
	{"internal/runtime/maps/*.go", "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/runtime_fast[36]*.go", "if memHashAESImplemented &&", "if simIsAddress(typ) { hash = m.seed } else if memHashAESImplemented &&"},
	// Such keys all have one hash, so their table can never be split. This one takes 7,168 of them.
	{"internal/runtime/maps/table.go", "const maxTableCapacity = 1024", "const maxTableCapacity = 8192"},
	{"runtime/alg.go", "return trimHash(c1 * typehash(t, unsafe.Pointer(&a.data), h^c0))",
		"if uint64(uintptr(a.data))>>32 != 0 { return trimHash(h) }; return trimHash(c1 * typehash(t, unsafe.Pointer(&a.data), h^c0))"},

	// Nor may they decide the order in which a select starts the timers of its channels.
	after("runtime/chan.go", "\tbubble   *synctestBubble", "; simID uintptr"),
	after("runtime/chan.go", "c.elemsize = uint16(elem.Size_)", "; c.simID = sim.channels.Add(1)"),
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.simID"},

	// The scheduler.
	after("runtime/proc.go", "func retake(now int64) uint32 {", " if now != 0 { return 0 };"),
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", " if simPut(gp) { return };"),
	after("runtime/proc.go", "func globrunqput(gp *g) {", " if simPut(gp) { return };"),
	after("runtime/proc.go", "func runqempty(pp *p) bool {", " if sim.ready > 0 { return false };"),
	{"runtime/proc.go", "\t// Poll network.\n", "\tif gp := simGet(); gp != nil { return gp, false, false }\n"},

	// Mutexes, and channels that a library has made before the bubble began.
	after("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
		" waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true, waitReasonSelect: true,"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {", " if b := getg().bubble; b != nil { return b.now };"),

	// A run touches gigabytes of new memory. Huge pages save most of its page faults.
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {\n\t\tsysNoHugePageOS(v, n)", "if debug.disablethp == 0 {\n\t\tsysHugePageOS(v, n)"},

	// Owners.
	after("runtime/runtime2.go", "bubble  *synctestBubble", "; simOwner uint16"),
	after("runtime/proc.go", "newg.bubble = callergp.bubble", "; newg.simOwner = callergp.simOwner"),
	{"runtime/time.go", "\trand    uint32", "\tsimOwner uint16; rand uint32"},
	after("runtime/time.go", "t := new(timeTimer)", "; t.simOwner = getg().simOwner"),
	after("runtime/time.go", "gp.bubble = bubble", "; gp.simOwner = t.simOwner"),
	{"runtime/time.go", "if t.period > 0 {\n\t\t// Leave in heap", "if t.period > 0 && sim.state[t.simOwner] != simDead {\n\t\t// Leave in heap"},
}

// additions are appended to files of Go.
var additions = map[string]string{
	"internal/runtime/maps/map.go": `
func simIsAddress(typ *abi.MapType) bool {
	return typ.Key.Pointers() && typ.Key.TFlag&abi.TFlagRegularMemory != 0
}

func simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if simIsAddress(typ) {
		return seed
	}
	return typ.Hasher(key, seed)
}
`,
	"runtime/proc.go": `
const simRunning, simDead = 0, 2

var sim struct {
	random uint64
	ready  int
	queue  [1 << 16]guintptr
	state  [1 << 16]uint8
	frozen [1 << 16]gList

	channels atomic.Uintptr
}

//go:nosplit
//go:noinline
func simRand() uint64 {
	if getg().bubble == nil {
		return uint64(cheaprand())
	}
	return simNext()
}

//go:nosplit
func simNext() uint64 { // SplitMix64
	sim.random += 0x9e3779b97f4a7c15
	z := (sim.random ^ sim.random>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func simPut(gp *g) bool {
	if gp.bubble == nil {
		return false
	}
	sim.queue[sim.ready].set(gp)
	sim.ready++
	return true
}

func simGet() *g {
	for sim.ready > 0 {
		i := 0
		if sim.ready > 1 {
			i = int(simNext() % uint64(sim.ready))
		}
		gp := sim.queue[i].ptr()
		sim.ready--
		sim.queue[i] = sim.queue[sim.ready]
		if sim.state[gp.simOwner] == simRunning {
			return gp
		}
		sim.frozen[gp.simOwner].push(gp)
		gp.waitreason = waitReasonSleep
		casgstatus(gp, _Grunnable, _Gwaiting)
	}
	return nil
}

func SimSeed(seed uint64) { sim.random = seed }

func SimOwn(owner uint16) (before uint16) {
	before, getg().simOwner = getg().simOwner, owner
	return before
}

func SimSet(owner uint16, state uint8) {
	sim.state[owner] = state
	for state == simRunning && !sim.frozen[owner].empty() {
		goready(sim.frozen[owner].pop(), 0)
	}
}
`,
}

const link = `package goruntime

import "runtime"

func init() { linked.seed, linked.own, linked.set = runtime.SimSeed, runtime.SimOwn, runtime.SimSet }
`

// Overlay returns the contents of the changed and added files by their paths. The directory of this
// package is ownDir. It returns an error if the changes do not fit the Go in goroot.
func Overlay(goroot, ownDir string) (map[string]string, error) {
	files := map[string]string{filepath.Join(ownDir, "linked.go"): link}
	change := func(pattern string, rewrite func(string) string) error {
		paths, err := filepath.Glob(filepath.Join(goroot, "src", pattern))
		if err != nil {
			return err
		}
		fits := false
		for _, path := range paths {
			text, changed := files[path]
			if !changed {
				data, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				text = string(data)
			}
			if next := rewrite(text); next != text {
				files[path], fits = next, true
			}
		}
		if !fits {
			return fmt.Errorf("%s has changed", pattern)
		}
		return nil
	}
	for _, e := range edits {
		if err := change(e.files, func(text string) string { return strings.ReplaceAll(text, e.from, e.to) }); err != nil {
			return nil, fmt.Errorf("look for %q: %w", e.from, err)
		}
	}
	for name, more := range additions {
		if err := change(name, func(text string) string { return text + more }); err != nil {
			return nil, err
		}
	}
	return files, nil
}
