package keyspace

import "testing"

func TestOnlyTheSettingsAreHiddenAtLevelZero(t *testing.T) {
	for key, want := range map[string][2]bool{ // at level 0, and at level 1
		Prefix + "users": {true, true}, string(Level): {true, true},
		Prefix + "level": {false, true}, Prefix: {false, true}, Prefix + "users2": {false, true},
		"\x00raftcask": {}, "raftcask:users": {}, "": {},
	} {
		if got := [2]bool{Rule{}.Hides([]byte(key)), Rule{Whole: true}.Hides([]byte(key))}; got != want {
			t.Errorf("%q: hidden is %v, want %v", key, got, want)
		}
	}
}
