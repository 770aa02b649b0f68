package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestNoValueOfARepeatedFlagIsDroppedSilently(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for line, want := range map[string]struct{ got, warning string }{
		"--from 1 --from 2,3 --key a --key b":       {"[1 2 3] [a b] 1 0", ""},
		"--addr 127.0.0.1:1 --addr 127.0.0.1:2":     {"[] [] 2 0", ""},
		"--db 1 --db 1":                             {"[] [] 1 1", ""},
		"--db 1 --db=2":                             {"[] [] 1 2", `--db takes one value, so only the last one counts: "2"`},
		"--tls --tls=false":                         {"[] [] 1 0", "--tls takes one value"},
		"--db 1 -- --db 2":                          {"[] [] 1 1", ""},
		"--db 1 --addr redis://127.0.0.1/1":         {"[] [] 1 1", ""},
		"--db 1 --addr redis://user:1@127.0.0.1:1/": {"[] [] 1 1", ""},
		"--db 1 --addr redis://127.0.0.1/0":         {"[] [] 1 1", "--db 1 overrides database 0"},
	} {
		var from []int
		var keys []string
		var stdout, stderr strings.Builder
		c := Connection{OnKeys: true}
		sub := &cobra.Command{Use: "sub", Args: cobra.ArbitraryArgs, Run: func(*cobra.Command, []string) {
			fmt.Fprint(&stdout, from, keys, len(c.Addrs), c.Database)
		}}
		c.Register(sub, false)
		sub.Flags().Var(Databases(&from), "from", "")
		sub.Flags().StringArrayVar(&keys, "key", nil, "")
		code := Run(t.Context(), Group(&cobra.Command{Use: "raftcask"}, sub), strings.Fields("sub "+line), nil, &stdout, &stderr)
		if code != ExitDone || stdout.String() != want.got || !strings.Contains(stderr.String(), want.warning) || (stderr.Len() == 0) != (want.warning == "") {
			t.Errorf("%s: exit code %d, %s, %q; want %+v", line, code, &stdout, &stderr, want)
		}
	}
}
