package model

import (
	"strings"
	"testing"
)

func TestConnectionKnowsWhenExecMustAbort(t *testing.T) {
	for before, want := range map[string]struct{ mayRun, mayAbort bool }{
		"SET k 1, WATCH k":                    {mayRun: true},
		"WATCH k":                             {mayRun: true},
		"WATCH k, SET k 1, WATCH k":           {mayAbort: true},
		"WATCH k, SET k 1, DEL k":             {mayAbort: true},
		"WATCH k, SET k 1, DISCARD":           {mayAbort: true},
		"WATCH k, SET k 1, UNWATCH":           {mayRun: true},
		"WATCH k, SET k 1, MULTI, DISCARD":    {mayRun: true},
		"SET k 1, WATCH k, SELECT 1, SET k 2": {mayRun: true},
		"MULTI, NOTHING":                      {},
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
