package snapshot

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestSpoolGivesEachKeyAsItsLastChangeLeftIt has more runs than are kept apart, and more bytes than
// stay in memory.
func TestSpoolGivesEachKeyAsItsLastChangeLeftIt(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	rng, filler := rand.New(rand.NewPCG(seedtest.New(t), 0)), []byte(strings.Repeat("v", 40_000))
	random := func(i int) Key {
		values := [][]byte{nil, {}, filler[:rng.IntN(len(filler))]}
		return Key{Name: fmt.Sprintf("%04d", i), Revision: rng.Int64(), Type: "string", Value: values[rng.IntN(3)], ExpiresMillis: rng.Int64()}
	}
	var s spool
	defer s.close()
	model := map[string]Key{}
	for i := 0; i < 4000; i += 2 {
		k := random(i)
		k.Flags = uint64(rng.IntN(2))
		model[k.Name] = k
		must(t, s.addPage([]Key{k}))
	}
	for range maxRuns + 20 {
		for range 20 {
			k := random(rng.IntN(4100))
			attributes := Key{Name: k.Name, Flags: model[k.Name].Flags, Lease: model[k.Name].Lease}
			switch rng.IntN(3) {
			case 0:
				k.Type, attributes = gone, Key{Name: k.Name}
				must(t, s.addChange(record{attributes, true}))
			case 1:
				attributes.Flags, attributes.Lease = rng.Uint64(), "id"
				must(t, s.addChange(record{attributes, true}))
			}
			must(t, s.addChange(record{Key: k}))
			k.Flags, k.Lease = attributes.Flags, attributes.Lease
			model[k.Name] = k
		}
		must(t, s.endRun())
	}
	maps.DeleteFunc(model, func(_ string, k Key) bool { return k.Type == gone })
	names := slices.Sorted(maps.Keys(model))
	must(t, s.eachKey(func(k Key) error {
		if len(names) == 0 || !reflect.DeepEqual(k, model[names[0]]) {
			return fmt.Errorf("got %.20v, and the model has %.20v", k, model[k.Name])
		}
		names = names[1:]
		return nil
	}))
	if len(names) > 0 || s.pages.file == nil || s.changes.file == nil || len(s.runEnds) >= maxRuns {
		t.Errorf("%d keys are missing; %d runs; %d and %d bytes on disk", len(names), len(s.runEnds), s.pages.fileBytes, s.changes.fileBytes)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("a crash would leave %v", left)
	}
}

func TestOnlyALongListingNeedsATemporaryDirectory(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()+"/none")
	var s spool
	defer s.close()
	must(t, s.addPage([]Key{{Name: "a", Value: make([]byte, memoryBytes/2)}}))
	if err := s.addPage([]Key{{Name: "b", Value: make([]byte, memoryBytes/2)}}); !strings.Contains(fmt.Sprint(err), "set TMPDIR") {
		t.Error(err)
	}
}

func TestSeveralPrefixesAreReadOnceEach(t *testing.T) {
	if got := fmt.Sprintf("%q", outermost([]string{"b/", "a/x", "a/", "b/", "ab"})); got != `["a/" "ab" "b/"]` {
		t.Error(got)
	}
}
