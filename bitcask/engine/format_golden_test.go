package engine

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The files in testdata/v1 were written once, by the first version of the format, and are never
// written again: every later version must open them.
const goldenDir = "testdata/v1"

// goldenEnd is the expiry of a key that is alive in 2099.
const goldenEnd = 4_102_444_800_000

func goldenOptions() *Options {
	o := tinyOptions(nil)
	o.Now = func() time.Time { return time.UnixMilli(1_800_000_000_000) } // after the expiry of "expired"
	return o
}

var allBytes = func() (all string) {
	for i := range 256 {
		all += string([]byte{byte(i)})
	}
	return all
}()

// goldenKeys are what the embedded store holds.
var goldenKeys = map[string]string{
	"plain": "value", "empty": "", "overwritten": "third", "ttl": "until 2099", "in a batch": "1", "also in it": "2",
	"\x00 binary \xff": allBytes, strings.Repeat("long key ", 40): strings.Repeat("long value ", 200), "after the merge": "yes",
}

// goldenGone are keys that the embedded store must not show: deleted, cleared, expired or never
// put.
var goldenGone = []string{"deleted", "before the clear", "expired", "never there"}

// goldenLog is the log of the replicated store. Entries up to 6 are committed, and entries up to 2
// are forgotten.
func goldenLog() []Entry {
	var clears Batch
	clears.Reset(2, 5000)
	clears.DeleteAll()
	_ = clears.Put([]byte("c"), []byte("after the clear"), 0)
	return []Entry{
		{Index: 1, Term: 1, Kind: 1, Data: []byte("opaque"), Ext: []byte("extension")},
		dataEntry(2, 1, 1, "a", "cleared"),
		{Index: 3, Term: 2, Kind: KindData, Data: clears.Detach()},
		dataEntry(4, 2, 1, "void", "evaluated in another term"),
		dataEntry(5, 2, 2, "a", strings.Repeat("a", 3000)),
		dataEntry(6, 2, 2, "b", strings.Repeat("b", 3000)),
		dataEntry(7, 3, 3, "b", "not committed"),
		dataEntry(8, 3, 3, "c", ""),
	}
}

var goldenReplicatedKeys = map[string]string{"a": strings.Repeat("a", 3000), "b": strings.Repeat("b", 3000), "c": "after the clear"}

func TestGoldenFilesOfVersion1(t *testing.T) {
	t.Run("embedded", func(t *testing.T) { readGoldenEmbedded(t, goldenCopy(t, "embedded")) })
	t.Run("replicated", func(t *testing.T) { readGoldenReplicated(t, goldenCopy(t, "replicated")) })
	t.Run("stream", readGoldenStream)
	for _, name := range []string{"embedded", "replicated"} {
		report, err := Verify(t.Context(), goldenCopy(t, name), goldenOptions())
		if err != nil || len(report.Damage) > 0 {
			t.Errorf("%s: %+v, %v", name, report, err)
		}
	}
}

// goldenCopy copies a golden store into a directory that the test may change.
func goldenCopy(t *testing.T, name string) string {
	dir := filepath.Join(t.TempDir(), name)
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(goldenDir, name))))
	return dir
}

func readGoldenEmbedded(t *testing.T, dir string) {
	for round := range 2 {
		s, err := Open(dir, goldenOptions())
		must(t, err)
		checkContents(t, s, goldenKeys, goldenGone)
		if it, ok := s.Lookup([]byte("ttl")); !ok || it.ExpireAt != goldenEnd {
			t.Errorf("ttl: %+v, %v", it, ok)
		}
		if list := s.Checkpoints(); len(list) != 1 || list[0].Name != "golden" || string(list[0].Info) != "its info" {
			t.Errorf("saved checkpoints: %+v", list)
		}
		if round == 0 {
			must(t, s.Put([]byte("plain"), []byte("value")))
			must(t, s.Merge(t.Context()))
			checkContents(t, s, goldenKeys, goldenGone)
		}
		must(t, s.Close())
	}
}

func readGoldenReplicated(t *testing.T, dir string) {
	s, err := Open(dir, replicatedOptions(nil))
	must(t, err)
	checkContents(t, s, goldenReplicatedKeys, []string{"void"})
	if index, term := s.Applied(); index != 6 || term != 2 {
		t.Errorf("applied %d of term %d", index, term)
	}
	if first, last := s.FirstIndex(), s.LastIndex(); first != 3 || last != 8 {
		t.Errorf("the log is %d to %d", first, last)
	}
	for _, want := range goldenLog()[2:] {
		got, err := s.Entry(want.Index)
		if err != nil || got.Term != want.Term || got.Kind != want.Kind || !bytes.Equal(got.Data, want.Data) || !bytes.Equal(got.Ext, want.Ext) {
			t.Errorf("entry %d: %+v, %v", want.Index, got, err)
		}
	}
	must(t, s.Commit(8))
	wantValue(t, s, "b", "not committed")
	wantNoValue(t, s, "c")
	must(t, s.Close())
}

func readGoldenStream(t *testing.T) {
	golden, err := os.ReadFile(filepath.Join(goldenDir, "checkpoint.stream"))
	must(t, err)
	from, err := Open(goldenCopy(t, "replicated"), replicatedOptions(nil))
	must(t, err)
	if !bytes.Equal(streamOf(t, from), golden) {
		t.Error("the stream of the same files is another than in version 1")
	}
	must(t, from.Close())
	hinted, err := os.ReadFile(filepath.Join(goldenDir, "checkpoint-with-hints.stream")) // older versions send hints too
	must(t, err)
	for _, stream := range [][]byte{golden, hinted} {
		s, err := Open(filepath.Join(t.TempDir(), "receiver"), replicatedOptions(nil))
		must(t, err)
		staging, err := receive(t, s, stream)
		must(t, err)
		must(t, s.Adopt(staging, CheckpointInfo{Name: "received"}))
		checkContents(t, s, goldenReplicatedKeys, []string{"void"})
		must(t, s.Close())
	}
}

// checkContents checks what Get and Scan return.
func checkContents(t *testing.T, s *Store, want map[string]string, gone []string) {
	t.Helper()
	for key, value := range want {
		wantValue(t, s, key, value)
	}
	for _, key := range gone {
		wantNoValue(t, s, key)
	}
	got := map[string]string{}
	must(t, s.Scan(nil, func(key, value []byte) error {
		got[string(key)] = string(value)
		return nil
	}))
	if !maps.Equal(got, want) {
		t.Errorf("a scan shows %.400q", got)
	}
}
