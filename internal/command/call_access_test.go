package command

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func callOf(line string) Call {
	args := bytes.Fields([]byte(line))
	spec, ok := Find(args[0])
	if !ok {
		spec = trialRows[slices.IndexFunc(trialRows, func(s *Spec) bool { return s.Name == string(args[0]) })]
	}
	return Call{Spec: spec, Args: args}
}

func TestKeysOfOddCommands(t *testing.T) {
	for line, want := range map[string]string{
		"zunionstore d 2 a b WEIGHTS 1 2":              "d OW update, a RO access, b RO access",
		"zunionstore d 3 a b":                          "d OW update",
		"zunionstore d 9223372036854775807 a":          "d OW update",
		"lmpop -1 a LEFT":                              "",
		"lmpop x a LEFT":                               "",
		"eval s 0 a":                                   "",
		"xread block 0 streams streams 0":              "streams RO access",
		"xread STREAMS a b 0":                          "a RO access, b RO access",
		"xread COUNT 1 BLOCK":                          "",
		"xreadgroup COUNT 1 GROUP g streams STREAMS a": "a RW access update",
	} {
		if got := keysIn(callOf(line).Spec, line); got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func TestCheckFindsCountedKeys(t *testing.T) {
	long := strings.Repeat("k", MaxKeyBytes+1)
	for line, refused := range map[string]bool{
		"zunionstore d 2 a " + string(UsersKey):    true,
		"zunionstore d 1 a " + string(UsersKey):    false,
		"xread STREAMS " + string(UsersKey) + " 0": true,
		"lmpop 1 " + long + " LEFT":                true,
		"lmpop 1 a " + long:                        false,
	} {
		if c := callOf(line); (Check(c.Spec, c.Args, 0) != nil) != refused {
			t.Errorf("%.40q is refused: %v", line, !refused)
		}
	}
}

func TestRowsOfGetAndSetAreReadWithoutAllocations(t *testing.T) {
	for _, line := range []string{"get k", "set k v", "set k v EX 5 NX"} {
		c := callOf(line)
		if n := testing.AllocsPerRun(100, func() {
			for range c.Spec.KeysOf(c.Args) {
				Check(c.Spec, c.Args, 0)
			}
			c.EffectBytes(func([]byte) int { return 0 })
			c.Spec.InCategory("admin")
		}); n != 0 {
			t.Errorf("%s: %v allocations", line, n)
		}
	}
}

func TestOutcomeSurvivesForwarding(t *testing.T) {
	const tooLong = "ERR executed, but the reply is too long"
	for want, replies := range map[Outcome][]Reply{
		OutcomeApplied:    {OK(), Nil(), NilArray(), Simple("TRYAGAIN x"), Array(errSyntax), Err(tooLong)},
		OutcomeFailed:     {errSyntax, ScriptErr("TRYAGAIN x"), ScriptErr("UNKNOWN x"), ScriptErr("ERR not applied: x"), RaisedErr(tooLong)},
		OutcomeDenied:     {Err("NOPERM x"), Err("NOAUTH x"), Err("WRONGPASS x")},
		OutcomeRefused:    {*TooLong(2, 1), NotAppliedOutOfOrder("x"), NotAnswered("x"), Err("EXECABORT x")},
		OutcomeNotApplied: {NotApplied("x"), Farewell(), Redirect("a:1")},
		OutcomeNoLeader:   {NoLeader()},
		OutcomeUnknown:    {Unknown("x"), {}},
	} {
		forwarded, err := ParseReplies(AppendReplies(nil, replies))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range forwarded {
			if got := r.Outcome(); got != want {
				t.Errorf("%v: outcome %d, want %d", r, got, want)
			}
		}
	}
}
