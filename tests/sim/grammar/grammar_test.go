package grammar

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// A command that only ever gets an error counts as forgotten too.
func TestEachCommandOnDataIsGeneratedOrExempt(t *testing.T) {
	succeeded := map[string]bool{}
	for i, group := range Groups() {
		mem := commandtest.New()
		mem.Scripts = eval.New(eval.Limits{})
		run := func(args ...string) command.Reply {
			if err := mem.Put(keyspace.Level, keyspace.FormatLevel(keyspace.KnownLevel), 0); err != nil {
				t.Fatal(err)
			}
			reply := mem.Run(Row(args), Bytes(args))
			succeeded[Row(args).Name] = succeeded[Row(args).Name] || !reply.IsErr()
			return reply
		}
		s := New(rand.New(rand.NewPCG(1, uint64(i))), Options{
			Prefix: "p/", Databases: []int{0, 1}, Groups: []string{group}, Size: 8,
			Dump: func(key string) string { return string(run("DUMP", key).Bytes()) },
		})
		for range 200 {
			for _, args := range s.Refill() {
				run(args...)
			}
			for range 10 {
				run(s.Next()...)
			}
		}
		run(s.Flush()...)
	}
	for _, spec := range rows() {
		if !succeeded[spec.Name] {
			t.Errorf("%s has never succeeded: teach arguments.go its arguments, or add it to exempt", spec.Name)
		}
	}
	for name := range exempt {
		if _, found := command.Find([]byte(name)); !found {
			t.Errorf("%s is exempt, and is no command", name)
		}
	}
}

func TestSyntaxGivesEachOfItsForms(t *testing.T) {
	s := New(rand.New(rand.NewPCG(1, 1)), Options{})
	for syntax, want := range map[string][]string{
		"LEFT|RIGHT cursor":                 {"LEFT 0", "RIGHT 0"},
		"[NX|IFREV revision|AT cursor]":     {"", "NX", "IFREV 1", "AT 0"},
		"numids id [id ...] [FORCE cursor]": {"1 0", "2 0 0", "3 0 0 0", "1 0 FORCE 0", "2 0 0 FORCE 0", "3 0 0 0 FORCE 0"},
	} {
		got := map[string]bool{}
		for i := range 300 {
			d := &draft{Source: s, repeats: i % 3}
			d.args = []string{"NAME"}
			d.expand(parse(syntax))
			got[strings.Join(d.args[1:], " ")] = true
		}
		for _, form := range want {
			if !got[form] || len(got) != len(want) {
				t.Errorf("%s gives %v, and not %q", syntax, got, want)
				break
			}
		}
	}
}
