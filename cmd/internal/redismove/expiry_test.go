package redismove

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// sideWith returns a side that has run commands, which are separated by semicolons.
func sideWith(t *testing.T, lines string) *side {
	t.Helper()
	s := newSide()
	for line := range strings.SplitSeq(lines, ";") {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		if len(args) > 0 {
			if err := s.do(args...).Err; err != nil {
				t.Fatalf("%s: %v", line, err)
			}
		}
	}
	return s
}

func TestVerifyTellsWhatExpiresFromWhatDiffers(t *testing.T) {
	const ending, lock = "HSET k a 1 b 2; HPEXPIRE k 500 FIELDS 1 b", "HSET k a 1 b 2; HPEXPIRE k 8000 FIELDS 1 b"
	for _, c := range []struct {
		source, copy string
		equal        bool
	}{
		{"", "SET k v PX 500", true},
		{"", "SET k v PX 60000", false},
		{"SET k v PX 500", "", true},
		{"SET k v PX 8000", "", false},
		{"SET k v PX 20000", "SET k v PX 40000", true},
		{"SET k v PX 20000", "SET k v PX 19000", true},
		{"SET k v PX 20000", "SET k v PX 5000", false},
		{lock, "HSET k a 1 b 2; HPEXPIRE k 3000 FIELDS 1 b", false},
		{lock, "HSET k a 1 b 2; HPEXPIRE k 12000 FIELDS 1 b", true},
		{"", "HSET k b 2; HPEXPIRE k 500 FIELDS 1 b", true},
		{"", ending, false},
		{"HSET k b 2; HPEXPIRE k 500 FIELDS 1 b", "", true},
		{ending, "HSET k a 1", true},
		{"HSET k a 1", ending, true},
		{lock, "HSET k a 1", false},
		{ending, "HSET k a 9", false},
		{ending, "HSET k a 1 c 3", false},
		{ending, "HSET k a 1; EXPIRE k 100", false},
		{ending, "HSET k a 1 b 2", false},
		{ending, "SET k v", false},
	} {
		vtime.Test(t, func(t *testing.T) {
			from, to := sideWith(t, c.source), sideWith(t, c.copy)
			var said strings.Builder
			p := &pair{job: &job{shown: cli.ShowProgress(&said, func() string { return "" })}, from: from.serve, to: to.serve}
			defer p.shown.Stop()
			var extra []string
			keys, err := p.describe(t.Context(), []string{"k"})
			if err == nil && len(keys) == 0 {
				extra, err = p.lingering(t.Context(), []string{"k"})
			} else if err == nil {
				err = new(verifier).compareBatch(t.Context(), p, keys)
			}
			if equal := p.problems.Load() == 0 && extra == nil; equal != c.equal || err != nil {
				t.Errorf("%q and %q: equal is %v, %v; said %q", c.source, c.copy, equal, err, said.String())
			}
		})
	}
}
