package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// maxDumpBytes limits a dump, because all of it is checked in memory before the first write.
const maxDumpBytes = 256 << 20

// isDump reports whether the source of an import is standard input, a file or a pipe.
func isDump(source string) bool {
	info, err := os.Stat(source)
	return source == "-" || err == nil && !info.IsDir()
}

// importDump stores the keys of a dump.
func (o *options) importDump(cmd *cobra.Command, sdk *client.Client, source string) error {
	began := time.Now()
	data, name, err := readDump(cmd, source)
	if err != nil {
		return err
	}
	d, err := parseDump(data, o.prefix, maxValueBytes)
	if err == nil { // only now, so that a wrong file is refused without a cluster
		var limit int
		if limit, err = valueLimit(cmd.Context(), sdk); err == nil && d.longestValue() > limit {
			d, err = parseDump(data, o.prefix, limit)
		}
	}
	if err != nil {
		return fmt.Errorf("nothing is imported from %s: %w", name, err)
	}
	j := &job{cmd: cmd, sdk: sdk, out: o.Output, sum: summary{did: "imported", Skipped: len(d.skipped)}, began: began}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return fmt.Sprintf("imported %d of %d keys", j.done.Load(), len(d.pairs)) })
	for _, line := range d.skipped {
		j.shown.Say("skipped: %s", line)
	}
	store := func(ctx context.Context, p pair) error { return j.storePair(ctx, p, d.consul) }
	if d.valueless {
		store = j.storeEmpty
		j.shown.Say("warning: all values are empty; if the file was written with --keys-only, write it again without that")
	}
	working, ctx := errgroup.WithContext(cmd.Context())
	working.SetLimit(o.workers)
	for _, p := range d.pairs {
		if ctx.Err() != nil {
			break
		}
		working.Go(func() error { return store(ctx, p) })
	}
	if err = working.Wait(); err == nil {
		err = cmd.Context().Err()
	}
	return j.end(err, func() cli.Result { return movedKeys(j.sum) })
}

func readDump(cmd *cobra.Command, source string) (data []byte, name string, err error) {
	from, name := cmd.InOrStdin(), "standard input"
	if source != "-" {
		file, err := os.Open(source)
		if err != nil {
			return nil, "", err
		}
		defer func() { _ = file.Close() }() // nothing was written
		from, name = file, printable(source)
	}
	if data, err = io.ReadAll(io.LimitReader(from, maxDumpBytes+1)); len(data) > maxDumpBytes {
		err = fmt.Errorf("nothing is imported from %s: it is longer than %s; export one prefix at a time", name, cli.FormatSize(maxDumpBytes))
	}
	return data, name, err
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

// storePair writes a key, with its flags if the dump has flags.
func (j *job) storePair(ctx context.Context, p pair, flags bool) error {
	args := []any{"SET", p.key, p.value}
	if flags {
		args = []any{"CONSUL", "WRITE", "set", p.key, p.value, p.flags, 0, ""}
	}
	_, err := j.sdk.Do(ctx, args...)
	if errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil { // the same value twice does no harm
		j.unknown.Add(1)
		_, err = j.sdk.Do(ctx, args...)
	}
	return j.count(err, "not imported", p.key, len(p.value))
}

// storeEmpty creates a key with the empty value. The file may only lack the value, so a key that has
// one keeps it.
func (j *job) storeEmpty(ctx context.Context, p pair) error {
	args := []any{"SET", p.key, "", "NX", "GET"}
	old, err := j.sdk.Do(ctx, args...)
	if errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil { // twice does no harm
		j.unknown.Add(1)
		old, err = j.sdk.Do(ctx, args...)
	}
	if err == nil && old != nil && old != "" {
		err = problem("it has a value here, and the file has none: delete the key first if it is to be empty")
	}
	return j.count(err, "not imported", p.key, 0)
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
	Keys     int64   `json:"keys"`
	Bytes    int64   `json:"bytes"`
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Skipped  int     `json:"skipped"`
	Complete bool    `json:"complete"` // every key was examined
}

func movedKeys(s summary) moved {
	return moved{s.did, s.Files, s.Bytes, s.Seconds, s.Problems, s.Skipped, s.Complete}
}

func (m moved) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %d keys, %d bytes, in %.1f seconds; %d problems, %d skipped\n", m.did, m.Keys, m.Bytes, m.Seconds, m.Problems, m.Skipped)
	return err
}
