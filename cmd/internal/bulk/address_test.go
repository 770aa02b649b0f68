package bulk

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func TestAddressIsNeverTakenForAPath(t *testing.T) {
	c := newCluster(t)
	t.Chdir(t.TempDir())
	for _, verb := range []string{"import", "verify", "export"} {
		for _, arg := range []string{
			"valkey://user:hunter2@host", "redis:/user:hunter2@host", "redis//:hunter2@host", " redis://:hunter2@host", "user:hunter2@host:6379",
			"s3://key:hunter2@bucket/keys.json", "host:6379", "10.0.0.1:6379/2", "[::1]:6379", "redis://user:hunter2/x@host",
		} {
			var said strings.Builder
			root := &cobra.Command{Use: "raftcask"}
			root.AddCommand(NewImport(), NewVerify(), NewExport())
			code := cli.Run(t.Context(), root, []string{verb, arg, "--addr", c.addr}, strings.NewReader(""), &said, &said)
			if made, _ := os.ReadDir("."); code != cli.ExitUsage || strings.Contains(said.String(), "hunter2") || len(made) > 0 {
				t.Fatalf("%s %s: exit code %d, made %v, said %q", verb, arg, code, made, said.String())
			}
		}
	}
	for _, path := range []string{"keys-2026-01-02T12:30", "./host:6379", "ann@host", "redis", "redis.json", "out/a:b@c"} {
		if err := refuseAddress("export", path, ""); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}
