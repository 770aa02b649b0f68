package executor

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command/commandtest"
)

func TestLongReadOfACollectionLeavesTheProposer(t *testing.T) {
	mem := commandtest.New()
	mem.Exec(calls(t, "RPUSH jobs"+strings.Repeat(" "+strings.Repeat("j", 600), 1000)))
	for read, want := range map[string]runEnd{"LRANGE jobs 0 9": runDone, "LLEN jobs": runDone, "LRANGE jobs 0 -1": runHeavy, "LPOS jobs x": runHeavy} {
		r := run{calls: calls(t, read), end: 1, room: 1 << 30, long: newLongCommands()}
		r.replies = mem.Exec(r.calls)
		if r.evaluate(untimedTx{mem}, 0); r.why != want || (r.end == 0) != (want == runHeavy) {
			t.Errorf("%s: the run ends for reason %d, after %d commands", read, r.why, r.end)
		}
	}
}
