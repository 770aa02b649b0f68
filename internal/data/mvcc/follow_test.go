package mvcc

import (
	"errors"
	"maps"
	"testing"
)

func stored(key string, create, mod, version, lease int64) KeyValue {
	return KeyValue{Key: []byte(key), Create: create, Mod: mod, Version: version, Lease: lease}
}

// follow begins the import 1 at revision 10, with the key "old".
func (m *memory) follow(t *testing.T) {
	t.Helper()
	m.run(t, Request{Verb: BeginImport, Import: 1})
	m.run(t, Request{Verb: ImportBase, Import: 1, Revision: 10, KVs: []KeyValue{stored("old", 2, 3, 2, 0)}})
}

func TestImportRefusesEventsThatDoNotContinueIt(t *testing.T) {
	m := newMemory()
	m.follow(t)
	m.run(t, Request{Verb: ImportEvents, Import: 1, KVs: []KeyValue{stored("compacted", 0, 10, 0, 0), stored("busy", 4, 10, 5, 0), stored("new", 11, 11, 1, 0)}})
	for name, event := range map[string]KeyValue{
		"a lost revision": stored("old", 2, 13, 3, 0), "an earlier revision": stored("old", 2, 10, 3, 0), "a lost version": stored("old", 2, 12, 4, 0),
		"a repeated event": stored("new", 11, 11, 1, 0), "another creation": stored("old", 1, 12, 3, 0), "a lost key": stored("none", 0, 12, 0, 0),
	} {
		trial := &memory{values: maps.Clone(m.values), indexes: maps.Clone(m.indexes)}
		if _, err := Run(trial, &Request{Verb: ImportEvents, Import: 1, KVs: []KeyValue{event}}, ""); !errors.Is(err, ErrDiverged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	p, err := DecodeProgress(m.run(t, Request{Verb: ResumeImport, Import: 2}).Next)
	if keys := m.run(t, Request{Verb: Inspect, Import: 2}).Count; err != nil || p.Next != (Place{11, 1}) || keys != 3 {
		t.Errorf("the import has %d keys, and goes on at %+v: %v", keys, p, err)
	}
	if _, err := Run(m, &Request{Verb: EndImport, Import: 1, Revision: 11}, ""); err == nil {
		t.Error("the importer that was replaced has ended the import")
	}
}

func TestStandInOfAnImportIsNeverRead(t *testing.T) {
	m := newMemory()
	m.follow(t)
	m.run(t, Request{Verb: CutHistory, Import: 1, Revision: 14})
	m.run(t, Request{Verb: ImportSome, Import: 1, Revision: 13, KVs: []KeyValue{stored("old", 2, 12, 3, 0)}})
	if _, err := Run(m, &Request{Verb: EndImport, Import: 1, Revision: 13}, ""); !errors.Is(err, ErrDiverged) {
		t.Errorf("an end before the cut: %v", err)
	}
	m.run(t, Request{Verb: ImportSome, Import: 1, Revision: 20, KVs: []KeyValue{stored("old", 2, 14, 4, 0)}})
	m.run(t, Request{Verb: EndImport, Import: 1, Revision: 20})
	if _, err := Run(m, &Request{Span: All(), Revision: 13}, ""); !errors.Is(err, ErrCompacted) {
		t.Errorf("a read before the cut: %v", err)
	}
	events, err := ReadEvents(m, Place{Revision: 14})
	if err != nil || len(events.List) != 1 || events.List[0].Previous.Version != 0 || events.Next.Revision != 21 {
		t.Errorf("the events from the cut on are %+v: %v", events, err)
	}
	m.run(t, Request{Verb: Sweep})
	if got := m.run(t, Request{Verb: Status}).State.Versions; got != 1 {
		t.Errorf("%d versions are left after the sweep", got)
	}
}

func TestLeasesOfTheHistoryDoNotPileUp(t *testing.T) {
	m := newMemory()
	m.follow(t)
	m.run(t, Request{Verb: ImportEvents, Import: 1, KVs: []KeyValue{stored("lock", 11, 11, 1, 7), stored("lock", 11, 12, 2, 8), stored("lock", 0, 13, 0, 0), stored("lock", 14, 14, 1, 9)}})
	if got := m.run(t, Request{Verb: Inspect, Import: 1}).Leases; len(got) != 1 || got[0] != 9 {
		t.Errorf("leases %v, want only the last one", got)
	}
}

func TestRevisionOfAUsedStoreDoesNotGoBackInAMove(t *testing.T) {
	for own, want := range map[int64]State{1: {Revision: 12, Compacted: 10}, 11: {Revision: 12, Compacted: 12}, 21: {Revision: 22, Compacted: 22}} {
		m := newMemory()
		for range own / 2 {
			m.run(t, put("key", ""))
			m.run(t, Request{Verb: Delete, Span: All()})
		}
		m.follow(t)
		m.run(t, Request{Verb: ImportEvents, Import: 1, KVs: []KeyValue{stored("old", 2, 11, 3, 0), stored("old", 2, 12, 4, 0)}})
		m.run(t, Request{Verb: EndImport, Import: 1, Revision: 12})
		if got := m.run(t, Request{Verb: Status}).State; got.Revision != want.Revision || got.Compacted != want.Compacted {
			t.Errorf("after revision %d: %+v, want %+v", own, got, want)
		}
	}
}
