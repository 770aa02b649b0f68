package world

import (
	"os"
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/tests/sim/report"
)

// TestRun is the entry of one simulated run. The command in the folder above calls it.
func TestRun(t *testing.T) {
	seed, err := strconv.ParseUint(os.Getenv(report.SeedVariable), 10, 64)
	if err != nil {
		t.Skip("make sim runs it")
	}
	Run(t, seed)
}
