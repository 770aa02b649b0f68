package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// withoutRow has the commands on data that rows.txt need not have, each with its reason.
var withoutRow = map[string]string{
	"script|kill":   "it fails unless a script runs",
	"function|kill": "it fails unless a function runs",
}

// carriers are the commands that carry the calls of another API, which have their own rows.
var carriers = []string{"consul", "etcd"}

func TestEveryCommandOnDataHasARow(t *testing.T) {
	groups, err := readTable(rowsText)
	if err != nil {
		t.Fatal(err)
	}
	measured := map[*command.Spec]bool{}
	for _, g := range groups {
		for _, r := range g.rows {
			for _, args := range r.commands() {
				measured[specOf(t, args)] = true
			}
		}
	}
	for _, top := range command.All() {
		if slices.Contains(carriers, top.Name) {
			continue
		}
		for _, spec := range append([]*command.Spec{top}, top.Subs...) {
			if spec.Class.Data() && !measured[spec] && withoutRow[spec.Name] == "" {
				t.Errorf("%s has no row in bench/commands/rows.txt", strings.ToUpper(spec.Name))
			}
		}
	}
}

func specOf(t *testing.T, words []string) *command.Spec {
	t.Helper()
	var args [][]byte
	for _, w := range words {
		args = append(args, []byte(w))
	}
	spec, ok := command.Find(args[0])
	if !ok || !spec.AcceptsArgs(len(args)) {
		t.Fatalf("no command takes %q", words)
	}
	spec, refusal := spec.Sub(args)
	if refusal != nil {
		t.Fatalf("%q: %s", words, refusal.Text())
	}
	return spec
}

func TestRowsHaveDifferentNames(t *testing.T) {
	groups, err := readTable(rowsText)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, g := range groups {
		for _, r := range g.rows {
			if seen[r.name] {
				t.Errorf("two rows are named %q", r.name)
			}
			seen[r.name] = true
		}
	}
}

func TestRowExpandsToItsCommands(t *testing.T) {
	for line, want := range map[string]string{
		"SADD k << m{j} >> ; SPOP k {n}":         `g SADD, SPOP: [["SADD" "k" "m0" "m1" "m2"] ["SPOP" "k" "3"]]`,
		"MULTI ; <<2 INCR k{j+1} ; >> EXEC":      `g MULTI, INCR, INCR, EXEC: [["MULTI"] ["INCR" "k1"] ["INCR" "k2"] ["EXEC"]]`,
		"SET k 1 | DEL <<{n-1} k{j} >>":          `g DEL: [["DEL" "k0" "k1"]]`,
		"in Lua: EVAL `return {{n}, 'a: b'}` 0 ": `g in Lua: [["EVAL" "return {3, 'a: b'}" "0"]]`,
	} {
		r := readRow("g", line)
		if got := fmt.Sprintf("%s: %q", r.name, r.measured.expand(newValues(3), 0, 3)); got != want {
			t.Errorf("%s\n got %s\nwant %s", line, got, want)
		}
	}
}
