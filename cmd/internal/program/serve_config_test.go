package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestCheckShowsWhereARelativeDataDirectoryIs(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	t.Chdir(link)
	_, stdout, stderr := raftcask(t, "", "serve", "--check", "--config", fileWith(t, "data: ../n1"))
	if want := `data: "` + filepath.Join(filepath.Dir(dir), "n1") + `"`; !strings.Contains(stdout, want) {
		t.Errorf("want %s in %s%s", want, stdout, stderr)
	}
}

func TestEveryDurationTakesDays(t *testing.T) {
	count := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			count++
			if err := f.Value.Set("0.005d"); err != nil || f.Value.String() != "7m12s" && f.Value.String() != "" { // lock --wait shows no value
				t.Errorf("%s --%s: %s, %v", cmd.CommandPath(), f.Name, f.Value, err)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	if visit(newRoot()); count == 0 {
		t.Error("no flag is a duration")
	}
}
