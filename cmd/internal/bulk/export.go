package bulk

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// NewExport is the subcommand export.
func NewExport() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "export DEST",
		Short: "Write keys to a directory tree, or as the JSON of consul kv export",
		Long: `Write the strings of database 0 to DEST, in a form that import reads.

If DEST ends in .json, or is - for standard output, it gets the JSON of "consul kv export",
with whole keys and their flags. Otherwise DEST is a new or empty directory. Each key becomes
a file, whose path is the key without --prefix. Nothing is overwritten.

A key that cannot be written in that form, such as a list, is named, and the exit code is 1.
Times to live and leases are left out, and a warning counts the keys that have one. Keys are
read a page at a time, so the export is not of one moment: "raftcask backup" makes a copy
that is exact and complete.`,
		RunE: o.Run(func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			j := &job{cmd: cmd, sdk: sdk, out: o.Output, sum: summary{did: "exported"}, began: time.Now()}
			to, err := j.openDestination(args[0], o.prefix)
			if err != nil {
				return err
			}
			j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
				return fmt.Sprintf("exported %d keys, %s", j.done.Load(), cli.HumanSize(j.bytes.Load()))
			})
			err = to.end(j.export(cmd.Context(), o.prefix, to))
			return j.end(err, func() cli.Result { return movedKeys(j.sum) })
		}),
	}
	o.Timeout = time.Minute // the cluster may have to elect a leader
	o.Register(cmd, true)
	cmd.Flags().StringVar(&o.prefix, "prefix", "", "only the keys that begin with this text")
	return cmd
}

// destination takes the keys of an export.
type destination interface {
	// add returns a problem for a key that the destination cannot hold.
	add(p pair) error
	// end gets the error that has ended the export early, and returns that or its own.
	end(failed error) error
}

func (j *job) openDestination(dest, prefix string) (destination, error) {
	switch {
	case dest == "-":
		out := j.cmd.OutOrStdout()
		j.cmd.SetOut(j.cmd.ErrOrStderr()) // for the summary
		return &jsonExport{w: bufio.NewWriter(out)}, nil
	case strings.EqualFold(filepath.Ext(dest), ".json"):
		file, err := os.OpenFile(dest, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return &jsonExport{w: bufio.NewWriter(file), file: file}, err
	}
	if err := os.MkdirAll(dest, 0o700); err != nil {
		return nil, err
	}
	if entries, err := os.ReadDir(dest); err != nil {
		return nil, err
	} else if len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty: export overwrites nothing", printable(dest))
	}
	root, err := os.OpenRoot(dest)
	return &treeExport{root, prefix}, err
}

// export passes the keys to their destination. RANGE finds as many as fit into one reply, and
// CONSUL GET reads these with their types and flags.
func (j *job) export(ctx context.Context, prefix string, to destination) error {
	temporary := 0
	defer func() {
		if temporary > 0 {
			j.shown.Say("warning: %d keys have a time to live or a lease, which is not exported: after an import they stay for ever", temporary)
		}
	}()
	for page, err := range j.sdk.Pages(ctx, prefix, client.RangeOptions{}) {
		if err != nil || len(page.Entries) == 0 {
			return err
		}
		args := []any{"CONSUL", "GET"}
		for _, e := range page.Entries {
			args = append(args, e.Key)
		}
		answer, err := j.sdk.Do(ctx, args...)
		if err != nil {
			return err
		}
		parts, _ := answer.([]any)
		if len(parts) != 2 {
			return fmt.Errorf("unexpected answer to CONSUL GET: %.100v", answer)
		}
		keys, _ := parts[1].([]any)
		for _, key := range keys {
			p, kind, err := parseKey(key)
			switch {
			case err != nil:
				return err
			case kind == "none": // deleted meanwhile
				continue
			case kind != "string":
				err = problem("it holds a " + kind)
			default:
				if err = to.add(p); err == nil && p.temporary {
					temporary++
				}
			}
			if err := j.count(err, "not exported", p.key, len(p.value)); err != nil {
				return err
			}
		}
	}
	return nil
}

// parseKey reads a key in the reply to CONSUL GET: key, type, value, revision, flags, lock index,
// session, and whether it expires.
func parseKey(answer any) (p pair, kind string, err error) {
	fields, _ := answer.([]any)
	if len(fields) < 8 {
		return p, "", fmt.Errorf("unexpected answer to CONSUL GET: %.100v", answer)
	}
	text := func(i int) []byte {
		b, _ := client.Result{Value: fields[i]}.Bytes() // only strings have a value
		return b
	}
	p = pair{key: string(text(0)), value: text(2), temporary: len(text(6)) > 0 || fields[7] != int64(0)}
	p.flags, err = strconv.ParseUint(string(text(4)), 10, 64)
	return p, string(text(1)), err
}

// jsonExport writes the list that "consul kv export" writes.
type jsonExport struct {
	w     *bufio.Writer
	file  *os.File // nil for standard output
	begun bool
}

func (e *jsonExport) add(p pair) error {
	if strings.ContainsRune(p.key, utf8.RuneError) { // true for bytes that are not UTF-8 too
		return problem("JSON cannot hold a key that is not UTF-8")
	}
	text, _ := json.MarshalIndent(consulPair{Key: p.key, Flags: p.flags, Value: base64.StdEncoding.EncodeToString(p.value)}, "\t", "\t") // never fails
	before := ",\n\t"
	if !e.begun {
		before, e.begun = "[\n\t", true
	}
	_, err := fmt.Fprintf(e.w, "%s%s", before, text)
	return err
}

// end closes the list only if it is complete, so that nobody imports a part of it by mistake.
func (e *jsonExport) end(err error) error {
	if err == nil {
		last := "[]\n"
		if e.begun {
			last = "\n]\n"
		}
		_, _ = io.WriteString(e.w, last) // Flush reports the error
		err = e.w.Flush()
	}
	if e.file == nil {
		return err
	}
	if err == nil {
		err = e.file.Sync()
	}
	if err = errors.Join(err, e.file.Close()); err != nil {
		_ = os.Remove(e.file.Name()) // the first error matters
	}
	return err
}

// treeExport writes a file for each key. Whoever may write a key must not reach other files by it.
type treeExport struct {
	root   *os.Root
	prefix string
}

func (e *treeExport) add(p pair) error {
	rest := strings.TrimPrefix(p.key, e.prefix)
	path := filepath.FromSlash(rest)
	unusable := func(name string) bool {
		return name == "" || name == "." || name == ".." || strings.ContainsAny(name, "\x00"+string(filepath.Separator))
	}
	if slices.ContainsFunc(strings.Split(rest, "/"), unusable) || !filepath.IsLocal(path) {
		return problem(fmt.Sprintf("%q is no path below the directory; a .json file can hold any key", rest))
	}
	err := e.root.MkdirAll(filepath.Dir(path), 0o700)
	var file *os.File
	if err == nil {
		file, err = e.root.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	switch {
	case errors.Is(err, fs.ErrExist), errors.Is(err, syscall.ENOTDIR):
		return problem("another key's file is in its way; a .json file can hold any key")
	case errors.Is(err, syscall.ENAMETOOLONG), errors.Is(err, syscall.EILSEQ):
		return problem("the file system does not allow this name; a .json file can hold any key")
	case err != nil:
		return err
	}
	_, err = file.Write(p.value)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = e.root.Remove(path) // half a value must not be imported; the first error matters
	}
	return err
}

func (e *treeExport) end(err error) error { return errors.Join(err, e.root.Close()) }
