package machine

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// The functions here read the files of Linux below root, which is "/" outside tests.

// TotalMemory returns the memory of the machine.
func TotalMemory(root string) int64 {
	return numberIn(path.Join(root, "proc/meminfo"), "MemTotal:") << 10 // in kB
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

// bound is one limit of the process's memory.
type bound struct {
	limit int64
	used  func() int64 // by all processes that share the limit
}

// bounds returns the limits that are set.
func bounds(root string) []bound {
	kib := func(file, label string) int64 { return numberIn(path.Join(root, file), label) << 10 }
	all := []bound{
		{TotalMemory(root), func() int64 {
			return TotalMemory(root) - kib("proc/meminfo", "MemAvailable:") - kib("proc/meminfo", "SwapFree:")
		}},
		{numberIn(path.Join(root, "proc/self/limits"), "Max address space"), func() int64 { return kib("proc/self/status", "VmSize:") }},
	}
	own, _ := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	for _, version := range []struct{ label, mount, limit, anonymous, shared string }{
		{":memory:", "sys/fs/cgroup/memory", "memory.limit_in_bytes", "\ntotal_rss ", "\ntotal_shmem "},
		{"0::", "sys/fs/cgroup", "memory.max", "anon ", "\nshmem "},
	} {
		_, group, _ := strings.Cut(string(own), version.label)
		group, _, _ = strings.Cut(group, "\n")
		for dir := path.Join("/", group); ; dir = path.Dir(dir) { // the groups above this one may also have limits
			stat := path.Join(root, version.mount, dir, "memory.stat")
			all = append(all, bound{numberIn(path.Join(root, version.mount, dir, version.limit), ""), func() int64 {
				// The group's figures lag, and some sandboxes lack them.
				return max(numberIn(stat, version.anonymous)+numberIn(stat, version.shared), kib("proc/self/status", "RssAnon:"))
			}})
			if dir == "/" {
				break
			}
		}
	}
	return slices.DeleteFunc(all, func(b bound) bool { return b.limit <= 0 })
}

// numberIn returns the number that follows label in a file. It returns 0 if the file says "max", or
// is missing, as on systems other than Linux.
func numberIn(name, label string) (n int64) {
	text, _ := os.ReadFile(name)
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &n) // n stays 0 on an error
	return n
}
