package fsm

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// Raft assumes that disks keep their data. But a node that runs on a restored volume, or on an old
// copy of its directory, can vote twice in a term. Then the term can have two leaders, and two logs
// can have different entries with the same index and term. raft treats these entries as equal, so
// the replicas would differ for ever.
//
// So each entry carries a digest of the log before it. The leader adds the digest when it stores
// the entry. A follower compares this digest with that of its own log, before raft sees the entry
// (CheckEntries). A snapshot carries the digest of the log that it replaces, and a list of where
// the log's terms began (terms.go).
//
//	extension of an entry:  1 | digest u32, 0 for unknown | the proposer's extension

const (
	digestMark  = 1 // no proposer's extension begins with it
	digestBytes = 1 + 4
)

// DivergedError says that this log conflicts with a leader's. Either the two have different entries
// with the same index and term, or the leader has another entry in the place of a committed one.
// This happens only if a disk has lost data.
type DivergedError struct {
	Index, Term uint64 // the last entry that was compared, as it is in this log
}

func (e *DivergedError) Error() string {
	return fmt.Sprintf("fsm: the log up to entry %d of term %d differs from the leader's", e.Index, e.Term)
}

func (l *LogStore) differs(index uint64) error {
	err := &DivergedError{index, l.Point(index).Term}
	l.OnDiverged(err)
	return err
}

// splitExtension returns the digest of the log before an entry, and the proposer's extension.
// marked is false if the entry has no digest, because this node has just proposed it, or an older
// version wrote it.
func splitExtension(ext []byte) (before uint32, rest []byte, marked bool) {
	if len(ext) < digestBytes || ext[0] != digestMark {
		return 0, ext, false
	}
	return binary.BigEndian.Uint32(ext[1:]), ext[digestBytes:], true
}

func mark(log *raft.Log, before uint32) {
	ext := binary.BigEndian.AppendUint32(append(make([]byte, 0, digestBytes+len(log.Extensions)), digestMark), before)
	log.Extensions = append(ext, log.Extensions...)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// digestOf returns the digest of the log up to and including an entry. It is never 0, because 0
// means unknown.
func digestOf(log *raft.Log) uint32 {
	before, rest, _ := splitExtension(log.Extensions)
	head := make([]byte, 0, 21)
	head = binary.BigEndian.AppendUint32(head, before)
	head = binary.BigEndian.AppendUint64(head, log.Index)
	head = binary.BigEndian.AppendUint64(head, log.Term)
	sum := crc32.Update(0, castagnoli, append(head, byte(log.Type)))
	sum = crc32.Update(crc32.Update(sum, castagnoli, log.Data), castagnoli, rest)
	return max(sum, 1)
}

// Digest returns the digest of the log up to an entry. It returns 0 if the log does not have the
// entry, or has one of another term.
func (l *LogStore) Digest(index, term uint64) uint32 {
	var log raft.Log
	if err := l.GetLog(index, &log); err != nil || log.Term != term {
		return 0
	}
	return l.digest(&log)
}

// digest is Digest for an entry that was already read.
func (l *LogStore) digest(log *raft.Log) uint32 {
	if log.Type != logSnapshotEnd {
		return digestOf(log)
	}
	if saved := l.saved(); saved != nil && saved.Index == log.Index {
		return saved.LogDigest
	}
	return 0
}

// addDigests adds digests to the entries that this node has proposed. A leader's first entry is a
// no-op. It also gets a random extension, because otherwise two leaders of the same term would
// write the same first entry.
func (l *LogStore) addDigests(logs []*raft.Log) {
	for i, log := range logs {
		if _, _, marked := splitExtension(log.Extensions); marked {
			continue
		}
		sum := uint32(0)
		var before raft.Log
		if i > 0 {
			sum = digestOf(logs[i-1])
		} else if l.GetLog(log.Index-1, &before) == nil {
			sum = l.digest(&before)
		}
		if log.Type == raft.LogNoop {
			log.Extensions = []byte(rand.Text())
		}
		mark(log, sum)
	}
}

// CheckEntries checks entries that a leader has sent. prevTerm is the term of the entry that
// precedes them. CheckEntries refuses
//
//   - the placeholder for the last entry of the leader's snapshot (logSnapshotEnd): the leader's
//     log was compacted while raft read it;
//   - entries from two different logs: the leader's log was replaced while raft read it;
//   - entries that conflict with this log, with a *DivergedError. The caller must ignore this error
//     if the leader has been deposed, because then other entries may have been committed instead.
func (l *LogStore) CheckEntries(prevTerm uint64, entries []*raft.Log) error {
	applied, _ := l.store.Applied()
	last := l.store.LastIndex()
	for i, log := range entries {
		if log.Type == logSnapshotEnd {
			return fmt.Errorf("fsm: entry %d is gone from the leader's log: the leader must send its snapshot", log.Index)
		}
		before, _, marked := splitExtension(log.Extensions)
		if !marked {
			mark(log, 0) // otherwise this node would add its own digest when it stores the entry
		}
		switch {
		case before == 0:
		case i > 0:
			if digestOf(entries[i-1]) != before {
				return fmt.Errorf("fsm: entry %d and the entry before it are from different logs: the leader's log was replaced while it was read", log.Index)
			}
		default:
			if own := l.Digest(log.Index-1, prevTerm); own != 0 && own != before {
				return &DivergedError{log.Index - 1, prevTerm}
			}
		}
		if log.Index > last {
			continue
		}
		var own raft.Log
		if err := l.GetLog(log.Index, &own); err != nil {
			continue // raft reads this entry too, and handles the error
		}
		sum := l.digest(&own)
		otherContents := own.Term == log.Term && sum != 0 && sum != digestOf(log)
		replacesApplied := own.Term != log.Term && log.Index <= applied
		if otherContents || replacesApplied {
			return &DivergedError{log.Index, own.Term}
		}
	}
	return nil
}
