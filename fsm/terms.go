package fsm

import (
	"errors"
	"slices"
	"sort"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
)

// Each snapshot has a list of the first entry of each term in the log that it replaces. With this
// list, two logs can be compared even after their entries were dropped. A leader's first entry has
// a random extension (addDigests). So if two logs have the same first entry in a term, the same
// leader wrote that term in both, and they have the same entries in it, as far as both go.

func startWith(e *engine.Entry) snapshotinfo.TermStart {
	start := snapshotinfo.TermStart{Index: e.Index, Term: e.Term}
	kind := raft.LogType(e.Kind)
	if _, rest, _ := splitExtension(e.Ext); kind != raft.LogNoop || len(rest) > 0 {
		start.Digest = digestOf(&raft.Log{Index: e.Index, Term: e.Term, Type: kind, Data: e.Data, Extensions: e.Ext})
	}
	return start
}

// keptTerms limits the list. The log of a node that has missed more terms than that cannot be
// compared.
const keptTerms = 256

// startOf returns the start of the term to which an entry belongs, or the zero value if the
// list begins later.
func startOf(terms []snapshotinfo.TermStart, index uint64) (start snapshotinfo.TermStart) {
	for _, t := range terms {
		if t.Index <= index {
			start = t
		}
	}
	return start
}

// terms returns the first entry of each term, at least up to the index upTo. If an older version
// made the snapshot, the list has only terms that began after the snapshot. If an entry cannot be
// read, the list is empty.
func (l *LogStore) terms(upTo uint64) []snapshotinfo.TermStart {
	for {
		saved := l.saved()
		list, err := l.termsBehind(saved, upTo)
		if err == nil {
			return list[max(0, len(list)-keptTerms):]
		}
		now := l.saved()
		newer := now != nil && (saved == nil || now.ID != saved.ID)
		if !newer {
			return nil // only a newer snapshot could help
		}
	}
}

// termsBehind returns the snapshot's list of terms, followed by the terms that began in the log
// after the snapshot.
func (l *LogStore) termsBehind(saved *snapshotinfo.Info, upTo uint64) (list []snapshotinfo.TermStart, err error) {
	next, term := uint64(1), uint64(0)
	if saved != nil {
		list, next, term = slices.Clone(saved.Terms), saved.Index+1, saved.Term
	}
	read := func(index uint64) engine.Entry {
		e, readErr := l.store.Entry(index)
		err = errors.Join(err, readErr)
		return e
	}
	for next <= upTo {
		next += uint64(sort.Search(int(upTo-next)+1, func(i int) bool { return err != nil || read(next+uint64(i)).Term > term }))
		if err != nil || next > upTo {
			break
		}
		e := read(next)
		list = append(list, startWith(&e))
		next, term = next+1, e.Term
	}
	return list, err
}

// saved returns the saved snapshot's description, nil if there is none.
func (l *LogStore) saved() *snapshotinfo.Info {
	for _, c := range l.store.Checkpoints() {
		if info, err := snapshotinfo.Parse(c.Info); err == nil {
			return info
		}
	}
	return nil
}

// Point is what a node knows about one entry of its log.
type Point struct {
	Term      uint64 `json:"term,omitempty"`      // 0 if the node does not know the entry
	Digest    uint32 `json:"digest,omitempty"`    // of the log up to the entry, 0 for unknown
	Start     uint32 `json:"start,omitempty"`     // digest of the log up to the first entry of that term, 0 for unknown
	Committed bool   `json:"committed,omitempty"` // as far as the node knows
}

// Point returns what is known about an entry, which may have been compacted away.
func (l *LogStore) Point(index uint64) Point {
	applied, _ := l.store.Applied()
	p := Point{Committed: index <= applied}
	var log raft.Log
	if l.GetLog(index, &log) == nil {
		p.Term, p.Digest = log.Term, l.digest(&log)
	}
	if p.Committed {
		if start := startOf(l.terms(index), index); start.Term != 0 {
			p.Term, p.Start = start.Term, start.Digest
		}
	}
	return p
}

// Compare reports whether two nodes have the same log up to an entry. known is false if the nodes
// know too little to tell, or if one of them may still replace the entry.
func (p Point) Compare(other Point) (same, known bool) {
	switch {
	case p.Term == 0 || other.Term == 0:
		return false, false
	case p.Term != other.Term:
		return false, p.Committed && other.Committed
	case p.Digest != 0 && other.Digest != 0:
		return p.Digest == other.Digest, true
	}
	return p.Start == other.Start, p.Start != 0 && other.Start != 0
}

// checkSnapshot refuses a snapshot of a log that lacks entries that this node has committed.
func (l *LogStore) checkSnapshot(data []byte) error {
	info, err := snapshotinfo.Parse(data)
	if err != nil {
		return err
	}
	applied, _ := l.store.Applied()
	start := startOf(info.Terms, applied)
	if same, known := l.Point(applied).Compare(Point{Term: start.Term, Start: start.Digest, Committed: true}); known && !same {
		return l.differs(applied)
	}
	return nil
}
