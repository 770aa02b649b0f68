// Package machine describes the computer on which a benchmark runs, and measures its processes.
package machine

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Machine describes the computer and the commit that were measured. Unknown fields are "unknown".
type Machine struct {
	Command, Commit   string
	CPU, Kernel, Disk string
	BusyCores         float64 // what other programs used when the run began
}

// Describe returns the Machine of this process. dir is on the disk that is measured. Call it before
// the benchmark starts a server.
func Describe(ctx context.Context, dir string) Machine {
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	m := Machine{
		Command: command(os.Args),
		Commit:  Output(ctx, "git", "rev-parse", "--short=12", "HEAD"),
		Kernel:  Output(ctx, "uname", "-sr"),
		CPU:     "unknown", Disk: "unknown", BusyCores: busyAtStart(),
	}
	if m.BusyCores > quietCores {
		fmt.Fprintf(os.Stderr, "bench: other programs keep %.1f cores busy, so this run will not replace a recorded result\n", m.BusyCores)
	}
	// Results and other documents do not change what is measured.
	if Output(ctx, "git", "status", "--porcelain", "--", ":/", ":/!bench/results", ":/!*.md") != "" {
		m.Commit += " with uncommitted changes"
	}
	if value, ok := Field("/proc/cpuinfo", "model name"); ok {
		m.CPU = value
	}
	if mount, ok := mountOf(dir); ok {
		m.Disk = mount
	}
	return m
}

// String returns the two items with which each result says how to repeat it.
func (m Machine) String() string {
	return fmt.Sprintf("- Command: `%s` in `bench`, at commit %s.\n- Machine: %d cores (%s), %s, %s; other programs used %.2f cores before the run.",
		m.Command, m.Commit, runtime.NumCPU(), m.CPU, m.Kernel, m.Disk, m.BusyCores)
}

// command returns the shell command that runs a benchmark with these arguments.
func command(args []string) string {
	plain := regexp.MustCompile(`^[\w./,=-]+$`)
	words := []string{"go run ./" + filepath.Base(args[0])}
	for _, arg := range args[1:] {
		if !plain.MatchString(arg) {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		words = append(words, arg)
	}
	return strings.Join(words, " ")
}

// MemoryBytes returns the resident memory of a process, without the files that it has mapped. It
// returns 0 if the process has ended.
func MemoryBytes(pid int) int64 {
	text, _ := Field(fmt.Sprintf("/proc/%d/status", pid), "RssAnon")
	kib, _ := strconv.ParseInt(strings.TrimSuffix(text, " kB"), 10, 64)
	return kib << 10
}

// ProcessorTime returns how long all threads of a process have run, or 0 if it has ended.
func ProcessorTime(pid int) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|2), &t) // the id that clock_getcpuclockid(3) makes
	return time.Duration(t.Nano())
}

// Output returns the first line that a command prints.
func Output(ctx context.Context, name string, args ...string) string {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	if err != nil {
		return "unknown"
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return line
}

// Field returns the value of the first line `name : value` of a file.
func Field(file, name string) (string, bool) {
	f, err := os.Open(file)
	if err != nil {
		return "", false
	}
	defer func() { _ = f.Close() }() // the file was only read
	for scan := bufio.NewScanner(f); scan.Scan(); {
		left, right, ok := strings.Cut(scan.Text(), ":")
		if ok && strings.TrimSpace(left) == name {
			return strings.TrimSpace(right), true
		}
	}
	return "", false
}

// InMemory reports whether dir, an absolute path, is on tmpfs.
func InMemory(dir string) bool {
	mount, _ := mountOf(dir)
	return strings.HasPrefix(mount, "tmpfs ")
}

// mountOf returns file system and device of the mount that holds dir.
func mountOf(dir string) (string, bool) {
	text, err := os.ReadFile("/proc/mounts")
	if err != nil {
		return "", false
	}
	best, found := "", ""
	for line := range strings.Lines(string(text)) {
		parts := strings.Fields(line)
		if len(parts) < 3 {
			continue
		}
		point := filepath.Clean(parts[1])
		inside := point == "/" || dir == point || strings.HasPrefix(dir, point+"/")
		if inside && len(point) >= len(best) {
			best, found = point, parts[2]+" on "+parts[0]
		}
	}
	return found, found != ""
}
