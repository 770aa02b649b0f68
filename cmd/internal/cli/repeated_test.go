package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestNoValueOfARepeatedFlagIsDropped(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("RAFTCASK_ADDR", "redis://127.0.0.1/3")
	for line, want := range map[string]struct{ got, refusal string }{
		"--from 1 --from 2,3 --key a --key b":     {"[1 2 3] [a b] 1 3", ""},
		"--addr 127.0.0.1:1 --addr 127.0.0.1:2":   {"[] [] 2 0", ""},
		"--exclude a --exclude b --ask a --ask b": {"[] [] 1 3", ""},
		"--db 1 --db 1":                             {"[] [] 1 1", ""},
		"--db 1 --db=2":                             {"", `--db takes one value, but has "1" and "2"`},
		"--db 1 --db 2 --db 1":                      {"", "--db takes one value"},
		"--tls --tls=false":                         {"", "--tls takes one value"},
		"--db 1 -- --db 2":                          {"[] [] 1 1", ""},
		"--db 1 --addr redis://127.0.0.1/1":         {"[] [] 1 1", ""},
		"--db 1 --addr redis://user:1@127.0.0.1:1/": {"[] [] 1 1", ""},
		"--db 1 --addr redis://127.0.0.1/0":         {"", "--db 1 contradicts database 0"},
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
		sub.Flags().Var(new(Exclusions), "exclude", "")
		sub.Flags().Func("ask", "", func(string) error { return nil })
		code := Run(t.Context(), Group(&cobra.Command{Use: "raftcask"}, sub), strings.Fields("sub "+line), nil, &stdout, &stderr)
		wantCode := ExitDone
		if want.refusal != "" {
			wantCode = ExitUsage
		}
		if code != wantCode || stdout.String() != want.got || !strings.Contains(stderr.String(), want.refusal) || (stderr.Len() == 0) != (want.refusal == "") {
			t.Errorf("%s: exit code %d, %s, %q; want %+v", line, code, &stdout, &stderr, want)
		}
	}
}
