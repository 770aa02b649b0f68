package dispatch

import (
	"bytes"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// FuzzRightsCoverWhatIsWatched: the ACL finds the keys of CHANGES by its row, and the watch by its
// own parser. A key that only the parser found would be watched without a check.
func FuzzRightsCoverWhatIsWatched(f *testing.F) {
	for _, line := range []string{"KEY a PREFIX b", "NOVALUES KEY KEY PREFIX NOVALUES", "AFTER 1 BLOCK 0 COUNT 5 prefix  key k", "KEY"} {
		f.Add([]byte(line))
	}
	spec, _ := command.Find([]byte("changes"))
	f.Fuzz(func(t *testing.T, line []byte) {
		args := bytes.Split(append([]byte("CHANGES "), line...), []byte(" "))
		w, refused := parseWatch(args)
		var keys, prefixes [][]byte
		for i, access := range spec.KeysOf(args) {
			if access.Prefix() {
				prefixes = append(prefixes, args[i])
			} else {
				keys = append(keys, args[i])
			}
		}
		if refused == nil && (!slices.EqualFunc(keys, w.keys, bytes.Equal) || !slices.EqualFunc(prefixes, w.prefixes, bytes.Equal)) {
			t.Errorf("checked are %q and %q, watched are %q and %q", keys, prefixes, w.keys, w.prefixes)
		}
	})
}
