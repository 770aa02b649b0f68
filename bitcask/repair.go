package bitcask

import (
	"context"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// Verify reads every byte of a store and checks it. The store may be open in another process:
// Verify takes no lock and changes nothing. The report lists the damage. An error means that the
// check was not possible, for example [ErrNoStore].
func Verify(ctx context.Context, dir string, options *Options) (VerifyReport, error) {
	return engine.Verify(ctx, dir, options.forEngine())
}

// VerifyReport is the result of Verify. It has these fields:
//
//	Damage          []Damage // empty if the store is intact
//	Segments        int
//	Bytes           int64    // their size
//	Frames, Records uint64
//	Hints           int
//	MissingHints    int      // an open store makes them again
//	HasCollections  bool     // some record is a part of a node's collection
type VerifyReport = engine.VerifyReport

// Salvage creates a store in dst from everything that can still be read in the store src. Of each
// key it copies the newest readable value, unless the key was deleted later. src is not changed and
// may be open. dst must be empty or missing.
func Salvage(ctx context.Context, src, dst string, options *Options) (SalvageReport, error) {
	return engine.Salvage(ctx, src, dst, options.forEngine())
}

// SalvageReport says what Salvage saved and what it could not save. Its method Whole reports
// whether the copy is certainly complete and correct. It has these fields:
//
//	Keys           int       // that were copied
//	Bytes          int64     // size of these keys and their values
//	Last, LastTerm uint64    // index and term of the last known entry
//	Damage         []Damage  // each place that cannot be read
//	Lost           []LostKey // incomplete if a damaged segment has no hint
//	Warnings       []string  // what may be wrong in the copy
type SalvageReport = engine.SalvageReport

// LostKey is a key whose newest value Salvage could not read. It has these fields:
//
//	Key    []byte
//	Index  uint64 // of the entry that wrote the lost value
//	File   string
//	Offset int64
//	Older  uint64 // index of an older value that was copied instead, or 0
type LostKey = engine.LostKey
