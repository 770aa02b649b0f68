package machine

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path"
	"runtime/metrics"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// The functions here read the files of Linux below root, which is "/" outside tests. Other
// systems tell only the size of the machine's memory.

// TotalMemory returns the memory of the machine.
func TotalMemory(root string) int64 {
	return cmp.Or(numberIn(path.Join(root, "proc/meminfo"), "MemTotal:")<<10, native.TotalMemory()) // the file has kB
}

// MemoryLimit returns how much memory this process may use: all memory of the machine, or the limit
// of its control groups or its address space (ulimit -v) if that is smaller.
func MemoryLimit(root string) (lowest int64) {
	for _, b := range bounds(root) {
		if lowest == 0 || b.limit < lowest {
			lowest = b.limit
		}
	}
	return lowest
}

// FreeMemory returns how much more memory this process can take now. The page cache counts as free.
// The result is at least 1 if it is known.
func FreeMemory(root string) (lowest int64) {
	for _, b := range bounds(root) {
		free := max(b.limit-b.used(), 1)
		if lowest == 0 || free < lowest {
			lowest = free
		}
	}
	return lowest
}

// SpareMemory is FreeMemory less a reserve for the program's code, the kernel's buffers and bursts
// of garbage: an eighth of each limit, and 256 MiB at most. It is negative if the reserve is in
// use, and has no limit if the system tells none.
func SpareMemory(root string) int64 {
	lowest := int64(math.MaxInt64)
	for _, b := range bounds(root) {
		lowest = min(lowest, b.limit-b.used()-min(b.limit/8, 256<<20))
	}
	return lowest
}

// IdleHeapBytes returns the memory that Go can use again, and has not given back to the system.
func IdleHeapBytes() int64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// bound is one limit of the process's memory.
type bound struct {
	limit int64
	used  func() int64 // by all processes that share the limit
}

// controlGroups says where each version of control groups has its figures. A container sees no
// group above its own, but version 1 tells their lowest limit. Beyond memory.high, the kernel slows
// a process down so much that it is as good as dead.
var controlGroups = []struct {
	label, mount      string
	limits            []figure
	anonymous, shared string // in memory.stat
}{
	{":memory:", "sys/fs/cgroup/memory", []figure{{"memory.limit_in_bytes", ""}, {"memory.stat", "hierarchical_memory_limit "}}, "\ntotal_rss ", "\ntotal_shmem "},
	{"0::", "sys/fs/cgroup", []figure{{"memory.max", ""}, {"memory.high", ""}}, "anon ", "\nshmem "},
}

// figure is the number that follows a label in a file.
type figure struct{ file, label string }

// noLimit is below the number by which version 1 says that it has none.
const noLimit = 1 << 62

// bounds returns the limits that are set.
func bounds(root string) []bound {
	kib := func(file, label string) int64 { return numberIn(path.Join(root, file), label) << 10 }
	all := []bound{
		{TotalMemory(root), func() int64 {
			if kib("proc/meminfo", "MemTotal:") == 0 { // macOS and Windows swap other programs out
				return managedBytes()
			}
			return TotalMemory(root) - kib("proc/meminfo", "MemAvailable:") - kib("proc/meminfo", "SwapFree:")
		}},
		{numberIn(path.Join(root, "proc/self/limits"), "Max address space"), func() int64 { return kib("proc/self/status", "VmSize:") }},
	}
	own, _ := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	for _, version := range controlGroups {
		_, group, _ := strings.Cut(string(own), version.label)
		group, _, _ = strings.Cut(group, "\n")
		for dir := path.Join("/", group); ; dir = path.Dir(dir) { // the groups above this one may also have limits
			stat := path.Join(root, version.mount, dir, "memory.stat")
			used := func() int64 { // the group's figures lag, and some sandboxes lack them
				return max(numberIn(stat, version.anonymous)+numberIn(stat, version.shared), kib("proc/self/status", "RssAnon:"))
			}
			for _, limit := range version.limits {
				all = append(all, bound{numberIn(path.Join(root, version.mount, dir, limit.file), limit.label), used})
			}
			if dir == "/" {
				break
			}
		}
	}
	return slices.DeleteFunc(all, func(b bound) bool { return b.limit <= 0 || b.limit >= noLimit })
}

// numberIn returns the number that follows label in a file. It returns 0 if the file says "max", or
// is missing, as on systems other than Linux.
func numberIn(name, label string) (n int64) {
	text, _ := os.ReadFile(name)
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &n) // n stays 0 on an error
	return n
}
