package skip

// A skip entry is an ordinary write whose extension ends with a mark and the index to skip to:
//
//	"raftcask-skip" 0 | index u64
//
// When it is committed, each replica drops its log, and saves its own data as a snapshot at that
// index. So no data is copied. Later leaders may have added entries before they knew of the commit.
// These are void: no replica applies them, so no leader serves with them.
//
// The snapshot also has a higher term. A skip entry may be committed only through a void entry of a
// later term. With the skip entry's own term, a replica would then seem to be behind a node that
// has neither, and the two would refuse each other their votes.

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
)

const (
	mark = "raftcask-skip\x00"
	// skippedTerms is more elections than pass before a skip entry is committed.
	skippedTerms = 1000
)

// Entry returns the skip entry that a leader proposes in a term.
func (p Plan) Entry(term uint64, millis int64) (raft.Log, error) {
	batch, err := p.Batch(term, millis)
	return raft.Log{Data: batch.Detach(), Extensions: binary.BigEndian.AppendUint64([]byte(mark), p.Index)}, err
}

// Target returns the index to which an entry skips, or 0 if it is no skip entry. Like any write, a
// skip entry has no effect if it was stored in another term than it was made in.
func Target(entry *raft.Log) uint64 {
	end := len(entry.Extensions) - 8
	if end < len(mark) || entry.Type != raft.LogCommand || !bytes.HasSuffix(entry.Extensions[:end], []byte(mark)) {
		return 0
	}
	index := binary.BigEndian.Uint64(entry.Extensions[end:])
	if term, _ := engine.BatchTerm(entry.Data); term != entry.Term || index <= entry.Index {
		return 0
	}
	return index
}

// Find returns the skip entry in a log, or nil. It need not be committed.
func Find(store *engine.Store, logs *fsm.LogStore) (*raft.Log, error) {
	applied, _ := store.Applied()
	for index := store.LastIndex(); index >= max(applied, 1); index-- {
		entry := new(raft.Log)
		if err := logs.GetLog(index, entry); errors.Is(err, raft.ErrLogNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		if Target(entry) != 0 {
			return entry, nil
		}
	}
	return nil, nil
}

// TermAfter returns the term that a log has after the skip of an entry.
func TermAfter(entry *raft.Log) uint64 { return entry.Term + skippedTerms }

// Finish carries out a committed skip entry. raft must not run, and must have saved TermAfter.
// After a crash, Find returns the entry again, or the skip is finished.
func Finish(store *engine.Store, logs *fsm.LogStore, entry *raft.Log) error {
	if store.LastIndex() > entry.Index {
		if err := store.TruncateAfter(entry.Index); err != nil {
			return err
		}
	}
	if err := store.Commit(entry.Index); err != nil {
		return err
	}
	if _, err := fsm.NewSnapshotStore(logs).Take(true); err != nil {
		return err
	}
	info := saved(store)
	if info.Index != entry.Index {
		return fmt.Errorf("the snapshot ends with entry %d, not with the skip entry %d", info.Index, entry.Index)
	}
	info.Index, info.Term = Target(entry), TermAfter(entry)
	info.ID = fmt.Sprintf("%d-%d-skipped", info.Term, info.Index)
	info.Terms = append(info.Terms, snapshotinfo.TermStart{
		Index: info.Index, Term: info.Term, Digest: info.LogDigest, SkippedFrom: entry.Index, SkippedIn: entry.Term,
	})
	described, err := json.Marshal(info)
	if err != nil {
		return err
	}
	return store.SkipToCheckpoint(engine.CheckpointInfo{Name: info.ID, Index: info.Index, Term: info.Term, Info: described})
}

// LastTerm returns the term of the last skip entry that a store has finished, or 0.
func LastTerm(store *engine.Store) uint64 { return saved(store).LastSkip().SkippedIn }

// PointOf describes a skip entry of this log, so that it can be compared with a log that has
// skipped it. Such a log knows only where the entry's term began.
func PointOf(logs *fsm.LogStore, entry *raft.Log) fsm.Point {
	p := logs.Point(entry.Index)
	for index := entry.Index - 1; p.Start == 0 && p.Term == entry.Term; index-- {
		earlier := logs.Point(index)
		if earlier.Term != entry.Term {
			p.Start = logs.Point(index + 1).Digest
			break
		}
		p.Start = earlier.Start // it is known if that entry is applied
	}
	return p
}

// saved returns the description of the saved snapshot. It is empty if there is none.
func saved(store *engine.Store) *snapshotinfo.Info {
	for _, c := range store.Checkpoints() {
		if info, err := snapshotinfo.Parse(c.Info); err == nil {
			return info
		}
	}
	return new(snapshotinfo.Info)
}
