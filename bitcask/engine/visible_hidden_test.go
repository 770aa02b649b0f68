package engine_test

import (
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

func TestHiddenKeysAreCountedApart(t *testing.T) {
	dir := t.TempDir()
	var s *engine.Store
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func() {
		var err error
		s, err = engine.Open(dir, nil)
		must(err)
	}
	check := func(want engine.KeyCount) {
		t.Helper()
		for range 2 { // as written, and as loaded
			d, err := s.Digest()
			must(err)
			if got := s.CountKeys(); got != want || d.Keys != want.Visible {
				t.Errorf("counted %+v, and %d in the digest; want %+v", got, d.Keys, want)
			}
			must(s.Close())
			open()
		}
	}
	open()
	for _, key := range []string{"a", "a", string(keyspace.Users), keyspace.Prefix + "x", keyspace.Prefix + "x", keyspace.Prefix + "y"} {
		must(s.Put([]byte(key), []byte("v")))
	}
	check(engine.KeyCount{Visible: 3, Hidden: 1, Strays: 2})
	must(s.Delete([]byte(keyspace.Prefix + "y")))
	must(s.Put(keyspace.Level, keyspace.FormatLevel(1)))
	check(engine.KeyCount{Visible: 1, Hidden: 3})
	must(s.Close())
}
