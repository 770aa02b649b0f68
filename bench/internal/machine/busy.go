package machine

// On a busy machine, pauses are several times as long, and ratios shift. Such figures must not
// reach the manual. The load average cannot tell: for minutes it shows the build, or the previous
// benchmark. So this file looks at the processors while the benchmark itself does nothing.

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// quietCores is what other programs may use on a quiet machine.
const quietCores = 0.25

// busyAtStart keeps what the first call of Describe has seen.
var busyAtStart = sync.OnceValue(busyCores)

// busyCores returns how many cores are busy, or 0 if the kernel does not say. It gives the machine
// some seconds to calm down.
func busyCores() float64 {
	const looks, each = 3, 2 * time.Second
	syscall.Sync() // or the benchmark's own writes would keep the disk busy
	least := math.Inf(1)
	for i := 0; i < looks && least > quietCores; i++ {
		before, _ := os.ReadFile("/proc/stat")
		time.Sleep(each)
		after, _ := os.ReadFile("/proc/stat")
		least = min(least, coresBetween(string(before), string(after)))
	}
	return least
}

// coresBetween compares two texts of /proc/stat. A core also counts as busy while it waits for
// the disk, or the hypervisor takes it away.
func coresBetween(before, after string) float64 {
	const idle, steal = 4, 8 // columns of the first line
	a, b := strings.Fields(before), strings.Fields(after)
	var busy, all float64
	for column := 1; column <= steal && column < min(len(a), len(b)); column++ {
		from, _ := strconv.ParseFloat(a[column], 64)
		to, _ := strconv.ParseFloat(b[column], 64)
		all += to - from
		if column != idle {
			busy += to - from
		}
	}
	if all <= 0 {
		return 0
	}
	return busy / all * float64(strings.Count(after, "\ncpu"))
}

// Save writes a result, when the benchmark has stopped its servers. It refuses to write into a
// directory named results or docs if the machine was busy before the run, or is busy now.
func Save(path, text string) error {
	return save(path, text, func() float64 { return max(busyAtStart(), busyCores()) })
}

func save(path, text string, busyCores func() float64) error {
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return err
	}
	if slices.Contains([]string{"results", "docs"}, filepath.Base(dir)) {
		if busy := busyCores(); busy > quietCores {
			return fmt.Errorf("%s is not written, because other programs keep %.1f cores busy: stop them, and measure again", path, busy)
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
