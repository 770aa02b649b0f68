package model

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func step(line string, outcome Outcome, reply any) *Step {
	return &Step{Commands: [][]string{strings.Fields(line)}, Outcome: outcome, Reply: reply}
}

func TestOnlyRightHistoriesAreExplained(t *testing.T) {
	set := func(outcome Outcome) *Step { return step("SET k 1", outcome, harness.OK) }
	get := func(reply any) *Step { return step("GET k", Answered, reply) }
	notANumber := harness.RedisError("ERR value is not an integer or out of range")
	setAndAdd := func(multi Multi, value string, outcome Outcome, reply any) *Step {
		return &Step{Commands: [][]string{{"SET", "k", value}, {"INCR", "k"}}, Multi: multi, Outcome: outcome, Reply: reply}
	}
	both, half := []any{harness.OK, int64(2)}, []any{harness.OK, notANumber}
	for name, c := range map[string]struct {
		steps []*Step
		right bool
	}{
		"a write is read":                {[]*Step{set(Answered), get("1")}, true},
		"an acknowledged write is lost":  {[]*Step{set(Answered), get(nil)}, false},
		"a write without reply is lost":  {[]*Step{set(Applied), get(nil)}, false},
		"a refused write is applied":     {[]*Step{set(Refused), get("1")}, false},
		"an unknown write is applied":    {[]*Step{set(Unknown), get("1")}, true},
		"an unknown write is not":        {[]*Step{set(Unknown), get(nil)}, true},
		"an unknown write counts twice":  {[]*Step{step("INCR k", Unknown, nil), get("2")}, false},
		"unknown writes change places":   {[]*Step{set(Unknown), step("APPEND k 2", Unknown, nil), get("21")}, false},
		"MULTI goes on after an error":   {[]*Step{setAndAdd(Plain, "x", Answered, half), get("x")}, true},
		"MULTI ATOMIC goes on":           {[]*Step{setAndAdd(Atomic, "x", Answered, half)}, false},
		"MULTI ATOMIC is applied":        {[]*Step{setAndAdd(Atomic, "1", Answered, both), get("2")}, true},
		"a rollback leaves nothing":      {[]*Step{setAndAdd(Atomic, "x", Answered, rollback(1, notANumber)), get(nil)}, true},
		"a rollback leaves a write":      {[]*Step{setAndAdd(Atomic, "x", Answered, rollback(1, notANumber)), get("x")}, false},
		"an unknown rollback does":       {[]*Step{setAndAdd(Atomic, "x", Unknown, nil), get("x")}, false},
		"a rollback has another index":   {[]*Step{setAndAdd(Atomic, "x", Answered, rollback(0, notANumber))}, false},
		"a rollback has no reason":       {[]*Step{setAndAdd(Atomic, "1", Answered, rollback(1, notANumber))}, false},
		"a preview leaves nothing":       {[]*Step{setAndAdd(Preview, "1", Answered, both), get(nil)}, true},
		"a preview is applied":           {[]*Step{setAndAdd(Preview, "1", Answered, both), get("2")}, false},
		"an unknown preview is applied":  {[]*Step{setAndAdd(Preview, "1", Unknown, nil), get("2")}, false},
		"an error has no reason":         {[]*Step{get(harness.RedisError("ERR no"))}, false},
		"a pop takes what is not there":  {[]*Step{step("SADD s a", Answered, int64(1)), step("SPOP s", Answered, "b")}, false},
		"a time to live is far too long": {[]*Step{step("SETEX k 86400 v", Answered, harness.OK), step("TTL k", Answered, int64(172800))}, false},
	} {
		if err := New("").Explain(c.steps); (err == nil) != c.right {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRefusedStepSaysWhetherItAddsToTheIndex(t *testing.T) {
	for line, nothing := range map[string]bool{
		"SET k 2": true, "DEL k l": true, "GET new": true, "RPOP l": true, "SET new 1 XX": true,
		"SET new 1": false, "EXPIRE k 1000": false, "RENAME k longer": false,
	} {
		refused := step(line, Refused, harness.RedisError("OOM no"))
		err := New("").Explain([]*Step{step("SET k 1", Applied, nil), step("RPUSH l a b", Applied, nil), refused})
		if err != nil || refused.AddsNothing != nothing {
			t.Errorf("%s adds nothing: %t (%v)", line, refused.AddsNothing, err)
		}
	}
}

func TestLargeValueAddsToTheIndexEvenIfItsTransactionDeletesIt(t *testing.T) {
	for offset, nothing := range map[string]bool{"7": true, "600000": false} {
		s := &Step{Commands: [][]string{{"SETBIT", "k", offset, "1"}, {"DEL", "k"}}}
		if got := New("").addsNothing(s); got != nothing {
			t.Errorf("a bit at %s adds nothing: %t", offset, got)
		}
	}
}
