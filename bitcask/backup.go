package bitcask

import (
	"context"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// Restore creates a store in dst from the newest generation in the backup directory src. For an
// earlier one, give its own directory; [ReadBackups] lists them. dst must be empty or missing.
// Restore checks every byte. If one is damaged, the error names the file and the offset, and Open
// refuses the incomplete dst. src is not changed.
func Restore(ctx context.Context, src, dst string, options *Options) (BackupReport, error) {
	return engine.Restore(ctx, src, dst, options.forEngine())
}

// BackupReport says what a backup contains and how much was copied. It has these fields:
//
//	Index, Term     uint64 // of the last entry in the backup; Term is 0 in an embedded store
//	Segments        int    // in the backup
//	Bytes           int64  // their size
//	CopiedSegments  int    // those that the backup did not have yet
//	CopiedBytes     int64  // their size
//	Generation      string // the name of the new directory in dst
//	SharedBytes     int64  // in files that the generation before has too
//	DamagedSegments int    // in the generation before; they were copied again
type BackupReport = engine.BackupReport

// ReadBackups lists the generations in dir. It returns nil if dir is no backup directory.
func ReadBackups(dir string, options *Options) (*BackupHistory, error) {
	return engine.ReadBackups(dir, options.forEngine())
}

// BackupHistory is what a backup directory has. It has these fields:
//
//	Cluster     string             // "" for an embedded store
//	Generations []BackupGeneration // oldest first
//	Logs        []string           // the files of "raftcask backup --follow"
type BackupHistory = engine.BackupHistory

// BackupGeneration is the result of one backup. Its method Name returns the name of its directory.
// It has these fields:
//
//	Index  uint64 // of its last entry
//	Millis int64  // the Unix time at which it was made
type BackupGeneration = engine.BackupGeneration
