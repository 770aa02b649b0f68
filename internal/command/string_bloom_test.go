package command_test

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

func TestStringInPiecesMayBeLongerThanAValue(t *testing.T) {
	s := newScale(t)
	s.MaxValueBytes = command.DefaultMaxValueBytes
	for _, step := range [][2]string{
		{"SETBIT seen 536870911 1", "(integer) 0"},
		{"SETRANGE seen 50000000 @", "(integer) 67108864"},
		{"BITFIELD other SET u1 401000000 1", "1) (integer) 0"},
		{"BITOP OR other other seen", "(integer) 67108864"},
		{"BITCOUNT other", "(integer) 3"},
		{"SETBIT seen 536870912 1", "(error) ERR bit offset"},
		{"APPEND seen x", "(error) ERR string exceeds"},
		{"SETRANGE text 50000000 x", "(integer) 50000001"},
		{"SETRANGE text 67108864 x", "(error) ERR string exceeds"},
	} {
		call := callOf(strings.Fields(step[0])...)
		got := command.Check(call.Spec, call.Args, s.MaxValueBytes)
		if got == nil {
			got = new(call.Run(s, nil))
		}
		if !strings.HasPrefix(got.String(), step[1]) {
			t.Errorf("%s: %v, want %s", step[0], got, step[1])
		}
	}
}
