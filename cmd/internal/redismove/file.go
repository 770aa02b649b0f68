package redismove

// This file has what import and verify share when their source is an RDB file. Both read the file
// twice: once to check all of it, and once to pass batches of keys to the workers.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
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
	keys map[int]int64 // by database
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

// fileJob is an import of a file, or a verify through one node.
type fileJob struct {
	*job
	file *File
	// aheadMillis is how far the cluster's clock is ahead of this machine's. The file has Unix
	// times, and the cluster decides which of them have passed.
	aheadMillis int64
}

// beginFile prints the warnings about a file. The caller must call end after the work.
func beginFile(cmd *cobra.Command, file *File, target Target, sum Summary) (*fileJob, error) {
	target.intoZero = target.Database == 0 && cmd.Flags().Changed("db")
	j := &fileJob{job: &job{cmd: cmd, source: new(source), target: target, sum: sum, began: time.Now()}, file: file}
	if j.intoOneDatabase() && len(file.keys) > 1 {
		return nil, cli.Usagef("--db or --addr names a database, but the file has %d; without one, each keeps its number", len(file.keys))
	}
	if err := j.readClock(cmd.Context()); err != nil {
		return nil, err
	}
	total := file.total()
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%s %d of %d keys; %d members read in pages", sum.did, j.done.Load(), total, j.members.Load())
	})
	for _, warning := range file.Warnings {
		j.shown.Say("warning: %s", warning)
	}
	for _, number := range slices.Sorted(maps.Keys(file.keys)) {
		if !j.hasRoomFor(number) {
			j.problems.Add(1)
			j.shown.Say("left out: the %s of database %d: a cluster has the databases 0 to %d", cli.Counted(file.keys[number], "key"), number, input.Databases-1)
		}
	}
	return j, nil
}

func (j *fileJob) intoOneDatabase() bool { return j.target.Database != 0 || j.target.intoZero }

func (j *fileJob) hasRoomFor(database int) bool {
	return j.target.databaseFor(database) < input.Databases
}

// readClock leaves this machine's clock in place if the user may not ask for the cluster's.
func (j *fileJob) readClock(ctx context.Context) error {
	sdk, err := j.target.dial(0)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // everything was answered
	answer, err := clusterServer(sdk).one(ctx, "TIME")
	if err != nil {
		return unlessProblem(err)
	}
	seconds, _ := strconv.ParseInt(text(at(answer, 0)), 10, 64) // a node has written both
	micros, _ := strconv.ParseInt(text(at(answer, 1)), 10, 64)
	j.aheadMillis = time.Until(time.Unix(seconds, 1000*micros)).Milliseconds()
	return nil
}

// local converts a time in the file to one on this machine. The zero time is never.
func (j *fileJob) local(unixMillis int64) time.Time {
	if unixMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMillis).Add(-time.Duration(j.aheadMillis) * time.Millisecond)
}

// passesWithin reports whether a time in the file has passed, or will within d.
func (j *fileJob) passesWithin(unixMillis int64, d time.Duration) bool {
	return unixMillis != 0 && time.Until(j.local(unixMillis)) <= d
}

// goneWithin reports whether a key, or else its last field, has expired or will within d.
func (j *fileJob) goneWithin(k *rdb.Key, d time.Duration) bool {
	return j.passesWithin(k.ExpireAt, d) || j.passesWithin(k.FieldsEndAt, d)
}

// eachLibrary passes the libraries of the file to work, and names those that have a problem.
func (j *fileJob) eachLibrary(work func(ctx context.Context, to server, name, code string) error) error {
	codes := map[string]string{}
	for i, code := range j.file.Libraries {
		codes[cmp.Or(libraryName(code), fmt.Sprint("number ", i+1))] = string(code)
	}
	return j.eachLibraryOf(j.cmd.Context(), codes, work)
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

// fileKey is a key of the file, with a type that the cluster has.
type fileKey struct {
	*key
	value *rdb.Key
}

var kindOfType = map[rdb.Type]string{
	rdb.TypeString: "string", rdb.TypeList: "list", rdb.TypeSet: "set",
	rdb.TypeHash: "hash", rdb.TypeSortedSet: "zset", rdb.TypeStream: "stream",
}

// fileBatch is keys of one database.
type fileBatch struct {
	*pair
	keys  []fileKey
	bytes int64 // about what a worker holds of them at a time
}

// eachBatch passes the keys that have not expired to work.
func (j *fileJob) eachBatch(work func(context.Context, *pair, []fileKey) error) error {
	pairs, closePairs, err := j.openPairs()
	defer closePairs()
	if err != nil {
		return err
	}
	workers, ctx := errgroup.WithContext(j.cmd.Context())
	workers.SetLimit(j.target.Workers)
	memory := semaphore.NewWeighted(rdb.MaxStringBytes)
	start := func(b fileBatch) error {
		weight := min(b.bytes, rdb.MaxStringBytes)
		if err := memory.Acquire(ctx, weight); err != nil || len(b.keys) == 0 {
			return err
		}
		workers.Go(func() error {
			defer memory.Release(weight)
			return work(ctx, b.pair, b.keys)
		})
		return nil
	}
	var open fileBatch
	_, err = j.file.Scan(func(value *rdb.Key) error {
		p := pairs[value.Database]
		k, wanted := j.admit(p, value)
		if !wanted {
			return ctx.Err()
		}
		if p != open.pair || len(open.keys) == scanCount || open.bytes+k.bytes > maxDumpBytes {
			if err := start(open); err != nil {
				return err
			}
			open = fileBatch{pair: p}
		}
		open.keys, open.bytes = append(open.keys, k), open.bytes+k.bytes
		return nil
	})
	if err == nil {
		err = start(open)
	}
	return cmp.Or(workers.Wait(), err)
}

// openPairs connects to each database that gets keys. The caller must call closeAll in any case.
func (j *fileJob) openPairs() (pairs map[int]*pair, closeAll func(), err error) {
	pairs = map[int]*pair{}
	closeAll = func() {
		for _, p := range pairs {
			_ = p.sdk.Close() // everything was answered
		}
	}
	for number := range j.file.keys {
		if !j.hasRoomFor(number) {
			continue
		}
		p := &pair{job: j.job, database: database{number: number}}
		if _, err := p.openTarget(number); err != nil {
			return nil, closeAll, err
		}
		pairs[number] = p
	}
	return pairs, closeAll, nil
}

// admit counts or names a key that is left out. p is nil if its whole database is.
func (j *fileJob) admit(p *pair, value *rdb.Key) (_ fileKey, wanted bool) {
	k := &key{name: value.Name, stored: j.target.Prefix + value.Name, kind: kindOfType[value.Type], expires: j.local(value.ExpireAt)}
	switch {
	case p == nil, j.target.Exclude.Match(value.Name):
	case j.goneWithin(value, 0):
		j.gone.Add(1)
	case value.Unsupported != "":
		_ = p.conclude(k, problem(value.Unsupported)) // a problem ends nothing
	default:
		wanted = true
	}
	k.bytes = value.Size
	if value.Type != rdb.TypeString { // it is read in pages
		k.bytes = min(value.Size, batchBytes)
	}
	k.bytes += int64(len(k.stored))
	return fileKey{k, value}, wanted
}

// filePage is some members of a key that is no stream.
type filePage struct {
	members []member
	times   []int64 // of each member, as in the file
	bytes   int
}

// eachPage passes the members of a key to visit, but for the fields that have expired.
func (j *fileJob) eachPage(k fileKey, visit func(filePage) error) error {
	var page filePage
	err := k.value.Each(func(m rdb.Member) error {
		if j.passesWithin(m.ExpireAt, 0) {
			return nil
		}
		one := member{string(m.Name)}
		switch k.value.Type {
		case rdb.TypeHash:
			one = append(one, string(m.Value))
		case rdb.TypeSortedSet:
			one = append(one, strconv.FormatFloat(m.Score, 'g', -1, 64))
		}
		if len(page.members) == maxPageMembers || page.isFullWithout(one) {
			if err := visit(page); err != nil {
				return err
			}
			j.members.Add(int64(len(page.members)))
			page = filePage{}
		}
		page = filePage{append(page.members, one), append(page.times, m.ExpireAt), page.bytes + one.bytes()}
		return nil
	})
	if err != nil || len(page.members) == 0 {
		return err
	}
	return visit(page)
}

func (p *filePage) isFullWithout(m member) bool {
	return len(p.members) > 0 && p.bytes+m.bytes() > pageBytes
}

// fileSummary is a Summary in which the keys that are gone have expired.
type fileSummary Summary

// WriteText is part of cli.Result.
func (s fileSummary) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %s, in %.1f seconds; %s, %s had expired\n",
		s.did, cli.Counted(s.Keys, "key"), s.Seconds, cli.Counted(s.Problems, "problem"), cli.Counted(s.Gone, "key"))
	return err
}
