package bulk

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// maxDumpBytes limits an unpacked dump that cannot be read in parts, and so is checked in memory.
const maxDumpBytes = 256 << 20

// isDump reports whether the source of an import is standard input, a file or a pipe.
func isDump(source string) bool {
	info, err := os.Stat(source)
	return source == "-" || err == nil && !info.IsDir()
}

// importDump stores what a file has: the keys of a dump or of an RDB file, or users.
func (o *options) importDump(cmd *cobra.Command, sdk *client.Client, source string) error {
	began := time.Now()
	file, err := o.openSource(cmd, source)
	if err != nil {
		return fmt.Errorf("nothing is imported from %s: %w", sourceName(source), err)
	}
	defer file.close()
	switch {
	case file.rdb != nil:
		return redismove.Import(cmd, file.rdb, o.target(""), o.replace)
	case o.format == "" && isUsers(file.text):
		return o.importUsers(cmd, sdk, source, file.text)
	}
	d, err := o.loadDump(cmd, source, file, func() (int, error) { return valueLimit(cmd.Context(), sdk) })
	if err == nil && d.valueless && o.format == "" {
		err = errors.New("all values are empty: write the file again without --keys-only, or give --format etcd if the keys have no values")
	}
	if err != nil {
		return fmt.Errorf("nothing is imported from %s: %w", sourceName(source), err)
	}
	j := &job{cmd: cmd, sdk: sdk, out: o.Output, replace: o.replace, database: o.Database, excluded: o.isExcluded, sum: summary{did: "imported", format: d.format}, began: began}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return fmt.Sprintf("imported %d of %d keys", j.done.Load(), d.keys) })
	j.sayRemarks(d.dump, "not imported")
	store := func(ctx context.Context, p pair) error { return j.storePair(ctx, p, d.inParts) }
	if d.valueless {
		store = j.storeEmpty
	}
	return j.end(j.eachPair(d, o.workers, store), func() cli.Result { return movedKeys(j.sum) })
}

// sayRemarks prints what the parser has left out of a dump, and its warnings and doubts.
func (j *job) sayRemarks(d dump, failed string) {
	for _, line := range d.skipped {
		switch {
		case j.excluded(subjectOf(line)):
		case d.watched: // the key had been deleted when the watch ended, so the file does not have it
			j.sum.Skipped++
			j.shown.Say("skipped: %s", line)
		default:
			j.reportSkipped(line)
		}
	}
	for _, line := range d.warnings {
		j.shown.Say("warning: %s", line)
	}
	for _, line := range d.doubts {
		j.inDoubt = true
		j.report(problem(line))
	}
	for _, line := range d.problems {
		if !j.excluded(subjectOf(line)) {
			j.report(problem(failed + ": " + line))
		}
	}
}

// eachPair passes each key that is not excluded to the function work, until that returns an error.
func (j *job) eachPair(d *checkedDump, workers int, work func(context.Context, pair) error) error {
	working, ctx := errgroup.WithContext(j.cmd.Context())
	working.SetLimit(workers)
	memory := semaphore.NewWeighted(maxValueBytes)
	err := d.each(func(p pair) error {
		if j.excluded(p.key) {
			return nil
		}
		if err := memory.Acquire(ctx, int64(len(p.value))); err != nil {
			return err // ctx has ended
		}
		working.Go(func() error {
			defer memory.Release(int64(len(p.value)))
			return work(ctx, p)
		})
		return nil
	})
	return cmp.Or(working.Wait(), err, j.cmd.Context().Err())
}

func sourceName(source string) string {
	if source == "-" {
		return "standard input"
	}
	return printable(source)
}

// checkedDump is a whole file, of which every key can be stored.
type checkedDump struct {
	dump
	inParts bool // export has written it: the keys are in order, and not in memory
	// each passes all keys to visit, until that returns an error.
	each func(visit func(pair) error) error

	keys, longestBytes int
	flagged            string // the first key with flags
}

// note counts the keys of a part of the file, or of all of it.
func (c *checkedDump) note(part dump) {
	c.keys += len(part.pairs)
	c.longestBytes = max(c.longestBytes, part.longestValue())
	if i := slices.IndexFunc(part.pairs, func(p pair) bool { return p.flags != 0 }); i >= 0 {
		c.flagged = cmp.Or(c.flagged, part.pairs[i].key)
	}
}

// loadDump checks a dump. It asks for the longest allowed value last, so that a wrong file is
// refused without a cluster.
func (o *options) loadDump(cmd *cobra.Command, source string, file *sourceFile, longest func() (int, error)) (*checkedDump, error) {
	format := o.format
	// An empty file is usually what a failed command has left. But export writes no keys so.
	if named, _, _ := chooseFormat(source, ""); len(file.text) == 0 && file.exported == "" && named == formatLines {
		format = cmp.Or(format, named)
	}
	d, err := file.check(cmd.Context(), format, o.prefix, maxValueBytes)
	if err != nil {
		return nil, err
	}
	cli.Say(cmd.ErrOrStderr(), "%s is read as %s (--format %s)", sourceName(source), formatNames[d.format], d.format)
	if o.Database != 0 && d.flagged != "" {
		return nil, fmt.Errorf("the key %.100q has flags, which exist only in database 0", d.flagged)
	}
	limit, err := longest()
	asBitmaps := d.inParts && limit >= redismove.LeastBitmapBytes
	if err == nil && d.longestBytes > limit && !asBitmaps {
		return file.check(cmd.Context(), o.format, o.prefix, limit) // names the place
	}
	return d, err
}

// check reads all of a dump. If a file only begins as those of export do, it must fit into memory.
func (s *sourceFile) check(ctx context.Context, format, prefix string, maxValue int) (*checkedDump, error) {
	if s.exported != "" {
		d, partsErr := s.checkParts(ctx, prefix, maxValue)
		if partsErr == nil || ctx.Err() != nil {
			return d, partsErr
		}
		in, err := s.rewind()
		if err == nil {
			s.text, err = readDump(in, maxDumpBytes)
		}
		if err != nil {
			return nil, partsErr
		}
		s.exported = ""
	}
	whole, err := parseDump(s.text, format, prefix, maxValue)
	d := &checkedDump{dump: whole, each: whole.eachPair}
	d.note(whole)
	return d, err
}

// readDump reads an unpacked file, and refuses one that is something else or has more than limit
// bytes.
func readDump(in *bufio.Reader, limit int64) ([]byte, error) {
	head, err := in.Peek(in.Size())
	if what := foreignFile(string(head)); what != "" {
		return nil, errors.New(what)
	}
	if isAppendOnly(head) {
		return nil, errAppendOnly
	}
	var data []byte
	if err == nil || errors.Is(err, io.EOF) {
		data, err = io.ReadAll(io.LimitReader(in, limit+1))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("it cannot be read to its end: %w", err)
	case int64(len(data)) > limit:
		return nil, fmt.Errorf("its contents are longer than %s, the limit for a file that export has not written; split it", flagset.FormatSize(limit))
	}
	return data, nil
}

func (d *dump) eachPair(visit func(pair) error) error {
	for _, p := range d.pairs {
		if err := visit(p); err != nil {
			return err
		}
	}
	return nil
}

func (d *dump) longestValue() (n int) {
	for _, p := range d.pairs {
		n = max(n, len(p.value))
	}
	return n
}

// valueLimit returns the longest value that the cluster accepts. If the user may not ask, it
// returns the limit of any cluster.
func valueLimit(ctx context.Context, sdk *client.Client) (int, error) {
	const setting = "proto-max-bulk-len"
	answer, err := sdk.Do(ctx, "CONFIG", "GET", setting)
	if err != nil && !isProblem(err) {
		return 0, err
	}
	settings, _ := answer.(map[any]any)
	if n, err := strconv.Atoi(fmt.Sprint(settings[setting])); err == nil {
		return n, nil
	}
	return maxValueBytes, nil
}

func (j *job) storePair(ctx context.Context, p pair, asBitmap bool) error {
	return j.count(j.storeKey(ctx, p, asBitmap), "not imported", p.key, len(p.value))
}

// storeBitmap writes an exported value that is too long for one command.
func (j *job) storeBitmap(ctx context.Context, p pair, live attributes, replace bool) error {
	// The atomic step comes first, so that a refusal leaves the old value.
	if err := redismove.SetBitmap(ctx, j.sdk, p.key, string(p.value), replace); err != nil {
		return err
	}
	if live != (attributes{flags: p.flags}) { // they change only together with a whole value
		if _, err := j.write(ctx, redismove.WriteWithFlags("set", p.key, "", p.flags, live.leased)...); err != nil {
			return fmt.Errorf("the value was replaced, but setting its flags failed: %w", err)
		}
		if err := redismove.FillBitmap(ctx, j.sdk, p.key, string(p.value)); err != nil {
			return err
		}
	}
	return j.setExpiry(ctx, p)
}

// storeEmpty creates a key with the empty value. The file may only lack the value, so a key that has
// one keeps it, even with --replace.
func (j *job) storeEmpty(ctx context.Context, p pair) error {
	old, err := j.write(ctx, "SET", p.key, "", "NX", "GET")
	if err == nil && old == "" { // it may still differ in its expiry time, its flags or a lease
		return j.storePair(ctx, p, false)
	}
	if err == nil && old != nil {
		err = problem("it has a value here, and the file has none: delete the key first if it is to be empty")
	}
	return j.count(err, "not imported", p.key, 0)
}

// write repeats a command whose outcome is unknown. It must do no harm if it is applied twice.
func (j *job) write(ctx context.Context, args ...any) (any, error) {
	answer, err := j.sdk.Do(ctx, args...)
	if errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil {
		j.unknown.Add(1)
		return j.sdk.Do(ctx, args...)
	}
	return answer, err
}

// count notes what became of a key, and returns err if the command cannot go on.
func (j *job) count(err error, failed, key string, bytes int) error {
	if err == nil {
		j.done.Add(1)
		j.bytes.Add(int64(bytes))
		return nil
	}
	if err = fmt.Errorf("%s: %s: %w", failed, printable(key), err); !isProblem(err) {
		return err
	}
	j.report(err)
	return nil
}

// moved is the result of export, and of the import of a dump.
type moved struct {
	did      string
	Format   string  `json:"format,omitempty"` // of the file that was read
	Keys     int64   `json:"keys"`
	Bytes    int64   `json:"bytes"`
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Skipped  int     `json:"skipped"`
	Complete bool    `json:"complete"` // every key was examined
}

func movedKeys(s summary) moved {
	return moved{s.did, s.format, s.Files, s.Bytes, s.Seconds, s.Problems, s.Skipped, s.Complete}
}

func (m moved) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %s, %s, in %.1f seconds; %s, %d skipped\n",
		m.did, cli.Counted(m.Keys, "key"), cli.Counted(m.Bytes, "byte"), m.Seconds, cli.Counted(m.Problems, "problem"), m.Skipped)
	return err
}
