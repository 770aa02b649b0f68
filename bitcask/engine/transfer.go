package engine

import (
	"context"
	"errors"
	"io"
)

// Transfer is the state of a store at one index, on its way to another replica. It normally
// consists of merged segments and their hints, which exist only in its stream. These have each
// record that the keydir had at that index, with its version, also if it is expired, flushed or
// hidden. They have no other record, and so need no tombstone.
//
// A Transfer writes nothing. It takes at most 28 bytes of memory for each key, 6 MiB, and the size
// of the largest record. It is not safe for concurrent use.
type Transfer struct {
	// Unmerged says why the stream has the store's segments as they are, with their dead records.
	// It is nil if the stream is merged.
	Unmerged error

	store *Store
	point commitPoint
	live  *liveList   // nil if Unmerged is set
	plain *Checkpoint // nil if it is not
}

// BeginTransfer captures everything that is committed now, for Receive in another store. Writers and
// merges continue. The first call after Open reads the segments whose hints Open has loaded. The
// caller must release the transfer.
func (s *Store) BeginTransfer(ctx context.Context) (*Transfer, error) {
	live, err := s.listLive(ctx)
	if err == nil {
		return &Transfer{store: s, point: live.point, live: live}, nil
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c, closed := s.Checkpoint()
	if closed != nil {
		return nil, closed
	}
	return &Transfer{Unmerged: err, store: s, point: commitPoint{index: c.Index(), term: c.Term()}, plain: c}, nil
}

// Index returns the index of the last entry in the transfer.
func (t *Transfer) Index() uint64 { return t.point.index }

// Term returns the term of the last entry in the transfer.
func (t *Transfer) Term() uint64 { return t.point.term }

// Stream returns a reader for Receive, and the exact number of its bytes. The receiver gets info
// first. Call Stream only once.
func (t *Transfer) Stream(info []byte) (stream io.Reader, size int64, err error) {
	if t.plain != nil {
		t.plain.meta.Info = info
		return t.plain.Stream()
	}
	if t.live.streamed {
		return nil, 0, errors.New("bitcask: a transfer has only one stream")
	}
	t.live.streamed = true
	return t.live.stream(info)
}

// Release releases the files and the memory. Nobody may read the stream afterwards.
func (t *Transfer) Release() {
	if t.plain != nil {
		t.plain.Release()
		return
	}
	t.live.release()
}
