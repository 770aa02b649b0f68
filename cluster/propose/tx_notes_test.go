package propose

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

// ApplyLog ignores the extension. The tests look at the notes in the entry that is being built.
func (r *fakeRaft) ApplyLog(log raft.Log, timeout time.Duration) raft.ApplyFuture {
	return r.Apply(log.Data, timeout)
}

// notesOf returns the notes that an operation leaves in its entry, as "name body" with commas.
func notesOf(t *testing.T, p *Proposer, op func(*Tx)) string {
	t.Helper()
	var e *entry
	_ = <-do(p, func(tx *Tx, _ int) { e = tx.entry; op(tx) })
	notes, err := note.Parse(e.notes)
	must(t, err)
	var texts []string
	for _, n := range notes {
		texts = append(texts, string(n.Name)+" "+string(n.Body))
	}
	return strings.Join(texts, ", ")
}

func TestNotesShareTheFateOfTheirWrites(t *testing.T) {
	p, _ := testProposer(t, nil)
	say := func(tx *Tx, text string) {
		tx.Note(note.Note{Kind: note.Message, Name: []byte("c"), Body: []byte(text)})
	}
	for _, c := range []struct {
		name, want string
		op         func(*Tx)
	}{
		{"Try takes its own back", "c 1, c 3", func(tx *Tx) {
			say(tx, "1")
			tx.Try(func() bool { say(tx, "2"); return false })
			say(tx, "3")
		}},
		{"a failed operation has none", "", func(tx *Tx) { say(tx, "1"); _ = tx.Put(nil, nil, 0) }},
		{"Clear keeps them", "c 1", func(tx *Tx) { say(tx, "1"); _ = tx.Clear() }},
		{"a key has a writer only if nobody else has changed it", " own", func(tx *Tx) {
			for _, w := range []struct {
				writer uint64
				keys   string
			}{{0, "before"}, {7, "own before after"}, {0, "after"}, {7, "own after"}} {
				tx.SetWriter(w.writer)
				for key := range strings.FieldsSeq(w.keys) {
					_ = tx.Put([]byte(key), nil, 0)
				}
			}
			tx.SetWriter(0)
		}},
		{"no events before level 1", "", func(tx *Tx) { _ = tx.Put(keyspace.Events, []byte("Enx"), 0) }},
		{"no events before level 1", "", func(tx *Tx) { _ = tx.Put([]byte("old"), nil, 1); _ = tx.Put(keyspace.Level, []byte("1"), 0) }},
		{"a key expires before it is new", "expired old, new old", func(tx *Tx) {
			_ = tx.Put([]byte("old"), nil, 0)
			_ = tx.Put([]byte("old"), nil, 0)
			_ = tx.Put([]byte(keyspace.Prefix+"hidden"), nil, 0)
		}},
	} {
		if got := notesOf(t, p, c.op); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// TestClientWithNoLoopHearsOfAnotherClientsWrite: both write one key in the same entry.
func TestClientWithNoLoopHearsOfAnotherClientsWrite(t *testing.T) {
	p, _ := testProposer(t, nil)
	var e *entry
	must(t, <-doN(p, 2, func(tx *Tx, i int) {
		e = tx.entry
		tx.SetWriter(uint64(i + 1))
		_ = tx.Put([]byte("k"), nil, 0)
		tx.SetWriter(0)
	}))
	if e.ops != 2 || len(e.notes) > 0 {
		t.Errorf("after %d operations, the key has one writer: %q", e.ops, e.notes)
	}
}
