package engine

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Durability says when an acknowledged write is on disk.
type Durability uint8

const (
	// Always syncs before every acknowledgement. Concurrent writers share a sync. An acknowledged
	// write survives power loss.
	Always Durability = iota
	// Interval syncs in the background every Options.SyncInterval. A power loss may cost the writes
	// since the last sync. A crash of the process costs none.
	Interval
	// Never means that the store syncs only in the background, after every 16 MiB. A power loss may
	// cost the writes since the last sync.
	Never
)

// String returns "always", "interval" or "never".
func (d Durability) String() string {
	if d > Never {
		return fmt.Sprintf("Durability(%d)", uint8(d))
	}
	return [...]string{Always: "always", Interval: "interval", Never: "never"}[d]
}

// Options configures a store. The zero value (or nil) suits most stores. The package bitcask
// explains the fields that have no comment here.
type Options struct {
	Durability    Durability
	SyncInterval  time.Duration
	MapWrites     bool
	SegmentBytes  int64
	MaxValueBytes int
	Merge         MergePolicy
	Scrub         ScrubPolicy
	BackupKeep    time.Duration
	OpenWorkers   int
	Logger        *slog.Logger
	Now           func() time.Time

	// Replicated is for a store that a consensus protocol writes to: all writes go through Append
	// and Commit, and Put, Delete and Write are refused. Open and Close do not merge such a store,
	// and its segments do not shrink with the room on its volume.
	Replicated bool
	// Ordered sorts the keys in the background after Open and Adopt, for Walk and ExpiredKeys.
	// Otherwise the first cursor sorts them. OpenReadOnly ignores the option.
	Ordered bool
	// FS lets tests simulate a disk; default the system's.
	FS vfs.FS
	// HashSeed is the seed of the keydir's hash function; default a fixed one. Replicas understand
	// each other's cursors of ScanKeys only if they have the same seed.
	HashSeed uint64

	// noCommitNotes turns off noteCommits. Tests that must know every disk operation set it, and
	// use one worker.
	noCommitNotes bool
	// freeMemory, if it is set, answers in the place of the system.
	freeMemory func() int64
}

// MergePolicy decides when merges run, and how fast. The package bitcask explains it.
type MergePolicy struct {
	Disabled                                     bool
	BytesPerSecond                               int64
	FragmentationTrigger, FragmentationThreshold int
	Window                                       MergeWindow
	ReserveBytes                                 int64
}

const (
	defaultSegmentBytes  = 256 << 20
	maxSegmentBytes      = 1 << 30
	minSegmentBytes      = 400 // as small as the crash tests need
	defaultMaxValueBytes = 8 << 20
	mib                  = 1 << 20
	// hashSeed is the default of Options.HashSeed. All replicas need the same seed, because
	// a client may continue ScanKeys on another replica.
	hashSeed = 0x9ae16a3b2f90404f
)

// withDefaults returns a copy of o with defaults filled in, or the reason why o is invalid.
func (o *Options) withDefaults() (Options, error) {
	var c Options
	if o != nil {
		c = *o
	}
	c.SyncInterval = cmp.Or(c.SyncInterval, time.Second)
	c.SegmentBytes = cmp.Or(c.SegmentBytes, defaultSegmentBytes)
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, defaultMaxValueBytes)
	c.OpenWorkers = cmp.Or(c.OpenWorkers, runtime.GOMAXPROCS(0))
	c.HashSeed = cmp.Or(c.HashSeed, hashSeed)
	c.Merge.ReserveBytes = cmp.Or(c.Merge.ReserveBytes, c.SegmentBytes)
	c.Merge.FragmentationTrigger = cmp.Or(c.Merge.FragmentationTrigger, 60)
	c.Merge.FragmentationThreshold = cmp.Or(c.Merge.FragmentationThreshold, 40)
	c.Merge.BytesPerSecond = cmp.Or(c.Merge.BytesPerSecond, 8*mib)
	c.Scrub.BytesPerSecond = cmp.Or(c.Scrub.BytesPerSecond, scrubBytesPerSecond)
	c.Scrub.Interval = cmp.Or(c.Scrub.Interval, scrubInterval)
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if c.Now == nil {
		c.Now = time.Now
	}
	return c, c.validate()
}

func (o *Options) validate() error {
	switch {
	case o.Durability > Never:
		return fmt.Errorf("bitcask: option Durability: unknown value %d", o.Durability)
	case o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes:
		return fmt.Errorf("bitcask: option SegmentBytes: %d is not between %d and %d", o.SegmentBytes, minSegmentBytes, maxSegmentBytes)
	case o.MaxValueBytes < 1 || o.MaxValueBytes > disk.MaxValueBytes:
		return fmt.Errorf("bitcask: option MaxValueBytes: %d is not between 1 and %d", o.MaxValueBytes, disk.MaxValueBytes)
	case o.BackupKeep < 0:
		return fmt.Errorf("bitcask: option BackupKeep: %v is negative", o.BackupKeep)
	case o.SyncInterval < 0:
		return fmt.Errorf("bitcask: option SyncInterval: %s is negative", o.SyncInterval)
	case o.Merge.BytesPerSecond < 0:
		return fmt.Errorf("bitcask: option Merge.BytesPerSecond: %d is negative", o.Merge.BytesPerSecond)
	case o.OpenWorkers < 0 || o.Scrub.BytesPerSecond < 0 || o.Scrub.Interval < 0:
		return fmt.Errorf("bitcask: options OpenWorkers, Scrub.BytesPerSecond and Scrub.Interval: none may be negative")
	case o.Merge.FragmentationThreshold > o.Merge.FragmentationTrigger:
		return fmt.Errorf("bitcask: option Merge.FragmentationThreshold: %d is above the trigger, so merges would never end", o.Merge.FragmentationThreshold)
	case o.Replicated && o.Durability != Always:
		// Raft expects that entries are durable when Append returns.
		return fmt.Errorf("bitcask: option Durability: a replicated store needs Always")
	}
	return o.Merge.Window.validate()
}

// anchor returns a path for dir that stays valid when the program changes its working directory.
// It returns dir itself if there is none, as when a parent directory may not be searched.
func (o *Options) anchor(dir string) string {
	if dir == "" || filepath.IsAbs(dir) || o != nil && o.FS != nil {
		return dir
	}
	path, err := filepath.Abs(dir)
	if runtime.GOOS != "windows" { // Abs believes $PWD, so it misreads ".." below a symbolic link
		if path, err = os.Getwd(); err == nil {
			path, err = filepath.EvalSymlinks(path)
		}
		path = filepath.Join(path, dir)
	}
	if err != nil {
		return dir
	}
	return path
}
