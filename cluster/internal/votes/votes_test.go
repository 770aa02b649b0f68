package votes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/host"
)

func noWatch() *saferaft.DiskWatch {
	return saferaft.NewDiskWatch(time.Hour, func(error) {})
}

func testStable(t *testing.T, path string) *Store {
	t.Helper()
	s, err := Open(&host.Host{}, path, noWatch(), func(err error) { t.Errorf("fatal: %v", err) })
	must(t, err)
	return s
}

// castVote writes a vote as raft.persistVote does. If crash is set, only the first of the two
// writes happens.
func castVote(t *testing.T, s raft.StableStore, term uint64, candidate string, crash bool) {
	t.Helper()
	err := s.SetUint64(keyLastVoteTerm, term)
	if !crash {
		err = errors.Join(err, s.Set(keyLastVoteCand, []byte(candidate)))
	}
	must(t, err)
}

func readVote(t *testing.T, s raft.StableStore) (uint64, string) {
	t.Helper()
	term, err1 := s.GetUint64(keyLastVoteTerm)
	candidate, err2 := s.Get(keyLastVoteCand)
	must(t, errors.Join(err1, err2))
	return term, string(candidate)
}

// TestCrashBetweenTheTwoWritesOfAVote: hashicorp/raft#661. The same steps on raft-boltdb alone show
// the bug.
func TestCrashBetweenTheTwoWritesOfAVote(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	s := testStable(t, path)
	castVote(t, s, 5, "a:1", false)
	castVote(t, s, 6, "b:1", true)
	must(t, s.Close())
	s = testStable(t, path)
	defer s.Close()
	if term, candidate := readVote(t, s); term != 5 || candidate != "a:1" {
		t.Errorf("after the crash: voted for %s in term %d; the vote for a:1 in term 5 was the last", candidate, term)
	}
	castVote(t, s, 6, "c:1", false)
	if term, candidate := readVote(t, s); term != 6 || candidate != "c:1" {
		t.Errorf("voted for %s in term %d, want c:1 in 6", candidate, term)
	}

	bare, err := raftboltdb.NewBoltStore(filepath.Join(t.TempDir(), "bare.db"))
	must(t, err)
	defer bare.Close()
	castVote(t, bare, 5, "a:1", false)
	castVote(t, bare, 6, "b:1", true)
	if term, candidate := readVote(t, bare); term != 6 || candidate != "a:1" {
		t.Errorf("the bare store has %s in term %d: if raft-boltdb is atomic now, the wrapper can go", candidate, term)
	}
}

// TestVotesAreSynced: a node that forgets its vote in a power cut can vote twice. raft.db does not
// go through vfs, so no test can cut its power. So this test checks the options of BoltDB.
func TestVotesAreSynced(t *testing.T) {
	if o := boltOptions(); o.NoSync || o.NoGrowSync {
		t.Errorf("BoltDB would not sync: %+v", o)
	}
}

func TestStoreKeepsWhatRaftStores(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	db, err := bbolt.Open(path, 0o600, boltOptions()) // a process was killed before it made the bucket
	must(t, err)
	_ = db.Close()
	s := testStable(t, path)
	_, err1 := s.GetUint64(keyCurrentTerm)
	_, err2 := s.GetUint64(keyLastVoteTerm)
	_, err3 := s.Get(keyLastVoteCand)
	for _, err := range []error{err1, err2, err3} {
		if err == nil || err.Error() != "not found" { // raft compares the text
			t.Errorf("a new store says %v", err)
		}
	}
	if term := s.Term(); term != 0 {
		t.Errorf("term of a new store: %d", term)
	}
	if err := s.Set([]byte("other"), []byte("value")); err == nil {
		t.Error("a value was stored that no checksum covers")
	}
	if err := s.Set(keyLastVoteCand, []byte("x")); err == nil {
		t.Error("a candidate without a term was stored")
	}
	must(t, errors.Join(s.SetUint64(keyCurrentTerm, 1<<40), s.Close()))
	s = testStable(t, path)
	defer s.Close()
	if term := s.Term(); term != 1<<40 {
		t.Errorf("term is %d", term)
	}
	if _, err := Open(&host.Host{}, path, noWatch(), func(error) {}); err == nil {
		t.Error("two processes have the file")
	}
}

// brokenValues fails every write.
type brokenValues struct{ KeyValues }

func (brokenValues) Set(_, _ []byte) error { return errors.New("input/output error") }

func TestFailedWriteOfTermOrVoteIsFatal(t *testing.T) {
	var fatal []error
	s := &Store{db: brokenValues{}, watch: noWatch(), onFatal: func(err error) { fatal = append(fatal, err) }}
	if err := s.SetUint64(keyCurrentTerm, 1); err == nil {
		t.Error("the term was stored on a broken disk")
	}
	_ = s.SetUint64(keyLastVoteTerm, 1)
	if err := s.Set(keyLastVoteCand, []byte("a")); err == nil {
		t.Error("the vote was stored on a broken disk")
	}
	if len(fatal) != 2 || !bytes.Contains([]byte(fatal[0].Error()), []byte("term and vote")) {
		t.Errorf("fatal: %v", fatal)
	}
}

// TestDamagedTermOrVoteIsRefused: with a damaged vote, the node could vote twice. BoltDB does not
// check values, and panics if a page has the wrong number.
func TestDamagedTermOrVoteIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	s := testStable(t, path)
	castVote(t, s, 9, "10.0.0.1:9379", false)
	must(t, errors.Join(s.SetUint64(keyCurrentTerm, 9), s.Close()))
	whole, err := os.ReadFile(path)
	must(t, err)
	mustRefuse := func(what string, data []byte) {
		t.Helper()
		if err := os.WriteFile(path, data, 0o600); err != nil || bytes.Equal(data, whole) {
			t.Fatalf("%s: nothing is damaged: %v", what, err)
		}
		if _, err := Open(&host.Host{}, path, noWatch(), func(error) {}); !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", what, err)
		}
	}
	value := s.stored.encode()
	for at := range value {
		damaged := bytes.Clone(value)
		damaged[at] ^= 4
		mustRefuse(fmt.Sprintf("byte %d of the value", at), bytes.ReplaceAll(whole, value, damaged)) // an older page may hold the same value
	}
	pages := bytes.Clone(whole)
	for at := 2 * os.Getpagesize(); at < len(whole); at += os.Getpagesize() {
		pages[at] ^= 16 // the number of the page
	}
	mustRefuse("the pages", pages)
}

// TestVoteOfAnEarlierVersionIsTaken: an earlier version stores the term and the vote as separate
// values, without a checksum. An operator may also go back to that version, and then return to this
// one.
func TestVoteOfAnEarlierVersionIsTaken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	for _, term := range []uint64{5, 8} {
		old, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
		must(t, err)
		vote := append(binary.BigEndian.AppendUint64(nil, term), "a:1"...)
		must(t, errors.Join(old.SetUint64(keyCurrentTerm, term), old.Set(keyVote, vote), old.Close()))
		for _, now := range []uint64{term, term + 1} {
			s := testStable(t, path)
			if got := s.Term(); got != now {
				t.Errorf("term %d, want %d", got, now)
			}
			if voted, candidate := readVote(t, s); voted != term || candidate != "a:1" {
				t.Errorf("voted for %s in term %d, want a:1 in %d", candidate, voted, term)
			}
			must(t, errors.Join(s.SetUint64(keyCurrentTerm, term+1), s.Close()))
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
