package redismove

// This file makes an RDB file the source of import and verify. Both read it twice: once to check
// all of it, and once to pass batches of keys to the workers, which ask a fileServer for them.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/rdb"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// File is an RDB file without damage.
type File struct {
	*rdb.File
	rdb.Rest
	// Doubt says why the file may lack writes, or is nil. With a doubt, the keys are still copied or
	// compared, but the command fails.
	Doubt error
	keys  map[int]int64 // by database
}

// CheckFile reads all of a file.
func CheckFile(ctx context.Context, from io.ReaderAt, size int64) (*File, error) {
	const maxDatabases = 1 << 16
	f := &File{File: rdb.NewFile(from, size), keys: map[int]int64{}}
	var err error
	f.Rest, err = f.Scan(func(k *rdb.Key) error {
		f.keys[k.Database]++
		if len(f.keys) > maxDatabases {
			return fmt.Errorf("it has more than %d databases", maxDatabases)
		}
		return ctx.Err()
	})
	return f, err
}

func (f *File) total() (keys int64) {
	for _, n := range f.keys {
		keys += n
	}
	return keys
}

// begin is part of Source. It prints the warnings and the doubt about the file.
func (f *File) begin(cmd *cobra.Command, target Target, sum Summary) (*job, error) {
	target.intoZero = target.Database == 0 && cmd.Flags().Changed("db")
	if target.isOneDatabase() && len(f.keys) > 1 {
		return nil, cli.Usagef("--db or --addr names a database, but the file has %d; without one, each keeps its number", len(f.keys))
	}
	sum.ofFile = true
	j := &job{cmd: cmd, target: target, sum: sum, began: time.Now()}
	ahead, err := target.ClockAhead(cmd.Context())
	if err != nil {
		return nil, err
	}
	j.reader = &fileReader{job: j, file: f, clock: fileClock(ahead)}
	total := f.total()
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%s %d of %d keys; %d members read in pages", sum.did, j.done.Load(), total, j.members.Load())
	})
	for _, warning := range f.Warnings {
		j.shown.Say("warning: %s", warning)
	}
	if f.Doubt != nil {
		j.reportDoubts(f.Doubt)
	}
	return j, nil
}

// fileReader is the reader of a job whose source is a file.
type fileReader struct {
	*job
	file  *File
	clock fileClock
}

func (r *fileReader) confirm(context.Context) error { return nil }

func (r *fileReader) libraries(context.Context) (map[string]string, error) {
	codes := map[string]string{}
	for i, code := range r.file.Libraries {
		codes[cmp.Or(libraryName(code), fmt.Sprint("number ", i+1))] = string(code)
	}
	return codes, nil
}

// libraryName finds the name in a first line such as "#!lua name=mylib".
func libraryName(code []byte) string {
	line, _, _ := bytes.Cut(code, []byte("\n"))
	words, _ := input.SplitWords(line)
	for _, word := range words {
		if option, name, found := bytes.Cut(word, []byte("=")); found && bytes.EqualFold(option, []byte("name")) {
			return string(name)
		}
	}
	return ""
}

// fileBatch is keys of one database.
type fileBatch struct {
	pair   *pair
	keys   []*key
	server fileServer
	bytes  int64 // about what a worker holds of them at a time
}

// eachBatch leaves out the keys that have expired.
func (r *fileReader) eachBatch(work batchWork) error {
	var targets closers
	defer targets.close()
	pairs := map[int]*pair{}
	for _, number := range slices.Sorted(maps.Keys(r.file.keys)) {
		if r.leavesOut(number, r.file.keys[number]) {
			continue
		}
		pairs[number] = &pair{job: r.job, database: database{number: number, volatileHashes: 1}} // any hash may be one
		closeTarget, err := pairs[number].openTarget(number)
		if err != nil {
			return err
		}
		targets.add(closeTarget)
	}
	workers, ctx := errgroup.WithContext(r.cmd.Context())
	workers.SetLimit(r.target.Workers)
	memory := semaphore.NewWeighted(rdb.MaxStringBytes)
	start := func(b fileBatch) error {
		weight := min(b.bytes, rdb.MaxStringBytes)
		if err := memory.Acquire(ctx, weight); err != nil || len(b.keys) == 0 {
			return err
		}
		workers.Go(func() error {
			defer memory.Release(weight)
			defer b.server.close()
			p := *b.pair
			p.from = b.server.serve
			return work(ctx, &p, b.keys)
		})
		return nil
	}
	var open fileBatch
	_, err := r.file.Scan(func(value *rdb.Key) error {
		p := pairs[value.Database]
		k := r.admit(p, value)
		if k == nil {
			return ctx.Err()
		}
		if p != open.pair || len(open.keys) == scanCount || open.bytes+k.bytes > maxDumpBytes || open.server[k.name] != nil {
			if err := start(open); err != nil {
				return err
			}
			open = fileBatch{pair: p, server: fileServer{}}
		}
		open.keys, open.bytes = append(open.keys, k), open.bytes+k.bytes
		open.server[k.name] = &fileKey{Key: value, clock: r.clock, stop: func() {}}
		return nil
	})
	if err == nil {
		err = start(open)
	}
	return cmp.Or(workers.Wait(), err)
}

// admit is describe for a file. It returns nil for a key that is left out. p is nil if the key's
// whole database is.
func (r *fileReader) admit(p *pair, value *rdb.Key) *key {
	k := &key{name: value.Name, stored: r.target.Prefix + value.Name, kind: kindOfType[value.Type], bytes: value.Size}
	if value.ExpireAt != 0 {
		k.expireAt, k.expires = value.ExpireAt, time.UnixMilli(value.ExpireAt).Add(-time.Duration(r.clock))
	}
	if value.Type != rdb.TypeString { // it is read in pages
		k.bytes = min(value.Size, batchBytes)
	}
	k.bytes += int64(len(k.stored))
	switch {
	case p == nil, r.target.Exclude.Match(value.Name):
	case r.clock.hasEnded(value):
		r.gone.Add(1)
	case value.Unsupported != "":
		_ = p.conclude(k, problem(value.Unsupported)) // a problem ends nothing
	default:
		return k
	}
	return nil
}

// maxKnownNames bounds the memory of eachDatabase, which takes 8 bytes for each name.
const maxKnownNames = 4 << 20

// eachDatabase knows the file's keys by their hashes. If there are too many, it takes one share of
// them at a time, and the keys of the other shares count as found.
func (r *fileReader) eachDatabase(ctx context.Context, visit func(int, finder) error) error {
	first, last := 0, input.Databases-1
	if r.target.isOneDatabase() {
		first, last = r.target.Database, r.target.Database
	}
	seed, total := maphash.MakeSeed(), r.file.total()
	shares := uint64(total/maxKnownNames + 1)
	for share := range shares {
		known := make([]uint64, 0, min(total, maxKnownNames))
		_, err := r.file.Scan(func(k *rdb.Key) error {
			hash := maphash.Comparable(seed, place{r.target.databaseFor(k.Database), k.Name})
			if hash%shares == share && !r.clock.hasEnded(k) {
				known = append(known, hash)
			}
			return ctx.Err()
		})
		slices.Sort(known)
		for number := first; number <= last && err == nil; number++ {
			err = visit(number, func(names []string, found []bool) error {
				for i, name := range names {
					hash := maphash.Comparable(seed, place{number, name})
					_, isKnown := slices.BinarySearch(known, hash)
					found[i] = isKnown || hash%shares != share
				}
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
