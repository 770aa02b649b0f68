package engine

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// kindMark begins the values that the tests store with a kind. Their length says which.
const kindMark = "\xc0"

func kindFor(value string) keyspace.Kind {
	if !strings.HasPrefix(value, kindMark) {
		return keyspace.String
	}
	kinds := []keyspace.Kind{keyspace.List, keyspace.Hash | keyspace.HasNodes, keyspace.Stream | keyspace.HasNodes, keyspace.Trash, keyspace.Node}
	return kinds[len(value)%len(kinds)]
}

func writeKind(t *testing.T, s *Store, key, value string, expireAt int64, kind keyspace.Kind) {
	t.Helper()
	var b Batch
	must(t, errors.Join(b.PutKind([]byte(key), []byte(value), expireAt, kind), s.Write(&b)))
}

func TestEmbeddedCallsDoNotTakeCollectionsForStrings(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.Ordered = true
	s := mustOpen(t, o)
	writeKind(t, s, "list", "head", 0, keyspace.List)
	writeKind(t, s, "node", "items", 0, keyspace.Node)
	writeKind(t, s, "string", "text", 0, keyspace.String)
	if _, err := s.Get([]byte("list")); !errors.Is(err, ErrCollection) {
		t.Errorf("Get of a list: %v", err)
	}
	var seen []string
	note := func(key, _ []byte) error { seen = append(seen, string(key)); return nil }
	must(t, errors.Join(s.Scan(nil, note), s.Range(nil, note)))
	m, err := s.Walk(nil, func(key []byte, _ Item) Step { seen = append(seen, string(key)); return Step{} })
	must(t, err)
	m.Close()
	if want := []string{"string", "string", "list", "string"}; !slices.Equal(seen, want) {
		t.Errorf("Scan, Range and Walk gave %q, want %q", seen, want)
	}
}

// nodeWriter is the tree.Store of a new tree.
type nodeWriter struct {
	tree.Store
	t *testing.T
	s *Store
}

func (w nodeWriter) Write(key, value []byte, kind keyspace.Kind) {
	writeKind(w.t, w.s, string(key), string(value), 0, kind)
}

func TestScanRangeAndFoldShowALongBitmapAsItsValue(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.Ordered = true
	s := mustOpen(t, o)
	want := strings.Repeat("v", tree.PieceBytes+1)
	pieces := tree.Open(nodeWriter{t: t, s: s}, nil)
	tree.Cut(pieces, []byte(want))
	writeKind(t, s, "bits", string(pieces.Save()), 0, keyspace.Pieces)

	got := map[string]string{}
	noteFor := func(call string) func(key, value []byte) error {
		return func(_, value []byte) error { got[call] += string(value); return nil }
	}
	must(t, s.Scan(nil, noteFor("Scan")))
	must(t, s.Range(nil, noteFor("Range")))
	for _, call := range []string{"Scan", "Range"} {
		if got[call] != want {
			t.Errorf("%s shows %d bytes: %.30q", call, len(got[call]), got[call])
		}
	}
}

func TestDigestTellsKindsApart(t *testing.T) {
	sums := map[string]bool{}
	for _, kind := range []keyspace.Kind{keyspace.String, keyspace.Hash, keyspace.Set} {
		s := mustOpen(t, tinyOptions(simdisk.NewMem()))
		writeKind(t, s, "k", "v", 0, kind)
		d, err := s.Digest()
		must(t, err)
		sums[d.Sum] = true
	}
	if len(sums) != 3 {
		t.Errorf("three kinds have %d digests", len(sums))
	}
}

func TestKeyCountsHaveEachDatabase(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	const later = 1 << 50
	writeKind(t, s, string(keyspace.InDatabase(3, []byte("k"))), "v", later, keyspace.String)
	if c := s.CountKeys(); c.Strays != 1 || s.KeyCounts().Databases[3].Keys != 0 {
		t.Errorf("at level 0, a stray counts as %+v", c)
	}
	writeKind(t, s, string(keyspace.Level), "1", 0, keyspace.String)
	writeKind(t, s, keyspace.Prefix+"W", "v", later, keyspace.String)
	writeKind(t, s, keyspace.NodePrefix+"1", "v", 0, keyspace.Node)
	writeKind(t, s, "k", "v", 0, keyspace.List)
	want := keyspace.KeyCounts{Nodes: 1}
	want.Databases[0].Keys, want.Databases[3].Keys, want.Databases[3].Expiring = 1, 1, 1
	if got, c := s.KeyCounts(), s.CountKeys(); got != want || c != (KeyCount{Visible: 2, Hidden: 3}) {
		t.Errorf("%+v, %+v", got, c)
	}
}

// The records of a list with one item in one node, and the trash that takes that node over.
const (
	treeID      = "0123456789"
	headOfOne   = "\x00\x01" + treeID + "\x01" + "\x01\x01\x00"
	nodeOfOne   = "\x00" + "\x00\x01x"
	trashOfOne  = "\x01" + "\x01\x01\x00"
	nodeKey     = keyspace.NodePrefix + treeID + "\x01"
	trashKey    = keyspace.TrashPrefix + treeID + "\x01"
	listOfNodes = keyspace.List | keyspace.HasNodes
)

// TestSalvageDoesNotSplitAnUncommittedDeleteOfACollection: if the head stayed, the collector would
// delete the nodes of a live key.
func TestSalvageDoesNotSplitAnUncommittedDeleteOfACollection(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	var push, del Batch
	must(t, errors.Join(
		push.PutKind([]byte(nodeKey), []byte(nodeOfOne), 0, keyspace.Node), push.PutKind([]byte("list"), []byte(headOfOne), 0, listOfNodes),
		del.PutKind([]byte(trashKey), []byte(trashOfOne), 0, keyspace.Trash), del.Delete([]byte("list")),
	))
	must(t, s.Append([]Entry{{Index: 1, Term: 1, Data: push.Detach()}, {Index: 2, Term: 1, Data: del.Detach()}}))
	must(t, errors.Join(s.Commit(1), s.Close()))
	report, err := Salvage(t.Context(), "db", "new", tinyOptions(fs))
	if err != nil || len(report.Warnings) != 1 || report.Keys != 2 { // without a level, node and trash count as keys
		t.Errorf("%v, %+v", err, report)
	}
}

func TestSalvageNamesACollectionThatLacksANode(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	writeKind(t, s, "list", headOfOne, 0, listOfNodes)
	must(t, s.Close())
	report, err := Salvage(t.Context(), "db", "new", tinyOptions(fs))
	if want := []string{`key "list": the collection is damaged: node 1 is missing`}; err != nil || !slices.Equal(report.Warnings, want) {
		t.Errorf("%v, %+v", err, report)
	}
}
