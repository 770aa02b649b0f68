package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// withoutRow has the commands on data that cannot have a row, each with its reason.
var withoutRow = map[string]string{
	"script|kill":   "it fails unless a script runs",
	"function|kill": "it fails unless a function runs",
	"etcd|import":   "it begins an import, and shuts etcd's clients out",
}

// rowsInGo has the commands that rows.txt lacks, each with a row that sends it.
var rowsInGo = map[string]string{
	"consul|get":      "Consul keys GET",
	"consul|read":     "Consul keys txn that reads",
	"consul|write":    "Consul keys PUT with cas, refused",
	"consul|prune":    "Consul keys txn that writes",
	"consul|grant":    "Consul sessions create",
	"consul|session":  "Consul sessions info",
	"consul|sessions": "Consul sessions list of all",
	"etcd|read":       "etcd keys Range of one",
	"etcd|scan":       "etcd keys Range of 10",
	"etcd|write":      "etcd keys Put",
	"etcd|prune":      "etcd keys DeleteRange of a prefix",
	"etcd|compact":    "etcd keys Compact after a Put",
	"etcd|info":       "ETCD INFO",
	"etcd|get":        "ETCD GET",
	"etcd|keys":       "ETCD KEYS of 10",
}

func TestEveryCommandOnDataHasARow(t *testing.T) {
	groups, err := readTable(rowsText)
	if err != nil {
		t.Fatal(err)
	}
	measured := map[string]bool{}
	for _, g := range groups {
		for _, r := range g.rows {
			for _, args := range r.commands() {
				measured[specOf(t, args).Name] = true
			}
		}
	}
	inGo := slices.Concat(emptyRows(etcdGroups), emptyRows(userGroups))
	for name, rowName := range rowsInGo {
		measured[name] = slices.ContainsFunc(inGo, func(r row) bool { return r.name == rowName })
	}
	for _, top := range command.All() {
		for _, spec := range append([]*command.Spec{top}, top.Subs...) {
			if spec.Class.Data() && !measured[spec.Name] && withoutRow[spec.Name] == "" {
				t.Errorf("%s has no row: add one to bench/commands/rows.txt", strings.ToUpper(spec.Name))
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
	rows := slices.Concat(emptyRows(etcdGroups), emptyRows(userGroups), emptyRows(engineGroups))
	for _, g := range groups {
		rows = append(rows, g.emptyRows()...)
	}
	seen := map[string]bool{}
	for _, r := range rows {
		if seen[r.name] {
			t.Errorf("two rows are named %q", r.name)
		}
		seen[r.name] = true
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
