package world

import (
	"os"
	"strconv"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/tests/sim/report"
)

// TestRun is the entry of one simulated run. The command in the folder above calls it.
func TestRun(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv(report.SeedVariable), 10, 64)
	if err != nil {
		t.Skip("make sim runs it")
	}
	// An endless loop meets no garbage collector. This ends it, with its stack, before it has used
	// up the machine. An ordinary run needs up to 2 GiB.
	const memoryBytes = 6 << 30
	_ = syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: memoryBytes, Max: memoryBytes}) // the limit may be lower already
	Run(t, seed)
}
