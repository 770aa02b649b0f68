package releases

import (
	"path/filepath"
	"testing"
)

// The directory "backup" has a single backup, or generations. "continuous" has a log too.
func TestBackupsBecomeTheFirstGeneration(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		nodes := newNodes(t, home, 3)
		moveAddresses(t, nodes, want.Addresses)
		p.serve(t, nodes, secretFlags(home)...)
		wantKeys(t, nodes[0], want.Cluster)
		for _, name := range []string{"backup", "continuous"} {
			dir := filepath.Join(home, name)
			if name == "continuous" && want.LevelOne == nil {
				continue // the release has no such backups
			}
			p.run(t, "backup", dir, "--addr", nodes[0].resp)
			p.run(t, "inspect", dir)
			generations, err := filepath.Glob(filepath.Join(dir, "base-*"))
			if err != nil || len(generations) != 2 {
				t.Fatalf("%s has the generations %q, %v", name, generations, err)
			}
			if name == "backup" {
				wantWhole(t, p.recoverFrom(t, generations[0]), want, want.Backup)
			}
			restored := newNodes(t, t.TempDir(), 1)
			p.run(t, "restore", dir, restored[0].dir, "--id", "n1")
			p.serve(t, restored)
			wantKeys(t, restored[0], want.Cluster)
		}
	})
}
