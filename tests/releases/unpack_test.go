package releases

import (
	"debug/buildinfo"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
)

// Tests build these two of the releases that require another raft.
func TestOldReleasesBuildWithTheApprovedRaft(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git, and builds releases")
	}
	approved := func(m *debug.Module) bool { return m.Path == "github.com/hashicorp/raft" && m.Version == "v1.7.3" }
	for _, release := range []string{"0.2", "0.7"} {
		t.Run(release, func(t *testing.T) {
			source := t.TempDir()
			if out, err := exec.CommandContext(t.Context(), "./unpack", release, source).CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			p, err := build(source, "./cmd/node", t.TempDir())
			must(t, err)
			info, err := buildinfo.ReadFile(string(p))
			must(t, err)
			if !slices.ContainsFunc(info.Deps, approved) {
				t.Errorf("built with another raft:\n%v", info)
			}
		})
	}
}
