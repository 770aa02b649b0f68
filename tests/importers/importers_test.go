package importers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const module = "github.com/raftcask/raftcask"

func run(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
}

func TestImportingRaftcaskBreaksNoBuild(t *testing.T) {
	if testing.Short() {
		t.Skip("downloads and compiles other clients")
	}
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	sums, err := os.ReadFile(filepath.Join(checkout, "go.sum"))
	if err != nil {
		t.Fatal(err)
	}
	for name, clients := range map[string][]string{
		"older": {"go.etcd.io/etcd/client/v3 v3.5.21", "github.com/hashicorp/consul/api v1.29.4", "github.com/go-redis/redis/v8 v8.11.5"},
		"usual": {"go.etcd.io/etcd/client/v3 v3.6.5", "github.com/hashicorp/consul/api v1.33.7", "github.com/redis/go-redis/v9 v9.18.0"},
		"newer": {"go.etcd.io/etcd/client/v3 v3.7.5", "github.com/hashicorp/consul/api v1.35.0", "github.com/redis/go-redis/v9 v9.24.1"},
	} {
		t.Run(name, func(t *testing.T) {
			mod := fmt.Sprintf("module example.com/user\ngo 1.27.0\nrequire %s v0.0.0\nreplace %[1]s => %q\n", module, checkout)
			program := "package main\n"
			for _, own := range []string{"client", "bitcask", "node"} {
				program += fmt.Sprintf("import _ %q\n", module+"/"+own)
			}
			for _, client := range clients {
				mod += "require " + client + "\n"
				program += fmt.Sprintf("import _ %q\n", strings.Fields(client)[0])
			}
			dir := t.TempDir()
			for file, text := range map[string]string{"go.mod": mod, "go.sum": string(sums), "main.go": program + "func main() {}\n"} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			run(t, dir, "go", "mod", "tidy")
			run(t, dir, "go", "run", ".") // two registrations of one name would panic at the start
		})
	}
}
