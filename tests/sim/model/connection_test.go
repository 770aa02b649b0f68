package model

import (
	"errors"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestConnectionKnowsWhenExecMustAbort(t *testing.T) {
	for before, want := range map[string]struct{ mayRun, mayAbort bool }{
		"SET k 1, WATCH k":                      {mayRun: true},
		"WATCH k":                               {mayRun: true},
		"WATCH k, SET k 1, WATCH k":             {mayAbort: true},
		"WATCH k, SET k 1, DEL k":               {mayAbort: true},
		"WATCH k, SET k 1, DISCARD":             {mayAbort: true},
		"WATCH k, SET k 1, UNWATCH":             {mayRun: true},
		"WATCH k, SET k 1, MULTI, DISCARD":      {mayRun: true},
		"SET k 1, WATCH k, SELECT 1, SET k 2":   {mayRun: true},
		"MULTI PREVIEW, GET k, EXEC":            {mayRun: true},
		"MULTI PREVIEW, GET k, EXEC, SET k 1":   {mayAbort: true},
		"MULTI PREVIEW, SET k 1, EXEC, SET k 1": {mayRun: true, mayAbort: true},
		"WATCH k, MULTI PREVIEW, INCR k, EXEC":  {mayRun: true},
		"WATCH k, MULTI PREVIEW, EXEC, SET k 1": {mayAbort: true},
		"WATCH k, MULTI ATOMIC, EXEC, SET k 1":  {mayRun: true},
		"MULTI ATOMIC":                          {},
		"MULTI, NOTHING":                        {},
	} {
		accepts := func(reply any) bool {
			c := NewConnection()
			for line := range strings.SplitSeq(before+", MULTI", ",") {
				c.answer(strings.Fields(line), false)
			}
			return c.Explain([]string{"EXEC"}, reply) == nil
		}
		if runs, aborts := accepts([]any{}), accepts(nil); runs != want.mayRun || aborts != want.mayAbort {
			t.Errorf("after %s, EXEC may run: %t, and may abort: %t", before, runs, aborts)
		}
	}
}

func TestConnectionKnowsWhatIsTakenBack(t *testing.T) {
	const notANumber = harness.RedisError("ERR value is not an integer")
	for multi, want := range map[Multi]struct{ exec, value any }{
		Plain:   {[]any{harness.OK, notANumber}, "x"},
		Atomic:  {rollback(1, notANumber), nil},
		Preview: {rollback(1, notANumber), nil},
	} {
		c := NewConnection()
		for _, line := range []string{string(multi), "SET k x", "INCR k"} {
			c.answer(strings.Fields(line), false)
		}
		if err := errors.Join(c.Explain([]string{"EXEC"}, want.exec), c.Explain([]string{"GET", "k"}, want.value)); err != nil {
			t.Errorf("%s: %v", multi, err)
		}
	}
}
