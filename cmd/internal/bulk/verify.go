package bulk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/frometcd"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
)

// NewVerify is the subcommand verify.
func NewVerify() *cobra.Command {
	var o options
	var etcd frometcd.Flags
	var exact, allNodes bool
	cmd := &cobra.Command{
		Use:   "verify SOURCE",
		Short: "Compare the store with a file, a directory tree, Redis or etcd",
		Long: `Compare every regular file under the directory SOURCE with the value of its key, byte
by byte, and report what is missing or different. If SOURCE is a file that import
reads, or -, compare its keys, values and flags. If SOURCE is an RDB file, or a URL as
for import, compare the keys of Redis: types, contents, consumer groups, and expiry
times, which may be 2 seconds earlier or 30 seconds later in the cluster. If SOURCE is
a running etcd or its snapshot, compare values, revisions, versions and leases.

The values are read through the node that --addr names, and no other. With several
addresses, they are read through each running node in turn. A node that is down is
skipped, unless --all-nodes is given.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			through := func(addr string) error { return verifyThrough(cmd, addr, args[0], o, exact) }
			if frometcd.Is(args[0]) {
				if o.Database != 0 {
					return errEtcdInDatabase
				}
				through = func(addr string) error { return frometcd.Verify(cmd, &etcd, args[0], &o.Connection, addr, exact) }
			} else if isDump(args[0]) { // read once, because it may be a pipe
				file, err := o.openSource(cmd, args[0])
				if err == nil {
					defer file.close()
					through, err = o.fileVerifier(cmd, args[0], file, exact)
				}
				if err != nil {
					return fmt.Errorf("nothing is compared with %s: %w", sourceName(args[0]), err)
				}
			}
			var failed error
			addrs := running(cmd.Context(), o.Addrs, cmd.ErrOrStderr())
			if allNodes && len(addrs) < len(o.Addrs) {
				failed = fmt.Errorf("only %d of the %d nodes were verified", len(addrs), len(o.Addrs))
			}
			for _, addr := range addrs {
				if err := through(addr); err != nil && !errors.Is(err, cli.ErrReported) {
					return fmt.Errorf("verify through %s: %w", addr, err)
				} else if err != nil {
					failed = cmp.Or(failed, err)
				}
			}
			return failed
		},
	}
	o.register(cmd)
	etcd.Register(cmd.Flags())
	cmd.Flags().BoolVar(&exact, "exact", false, "also report keys that begin with --prefix and are not in SOURCE")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "fail if a node in --addr is down")
	return cmd
}

// fileVerifier returns the function that compares a file with what one node returns.
func (o *options) fileVerifier(cmd *cobra.Command, source string, file *sourceFile, exact bool) (func(addr string) error, error) {
	switch {
	case file.rdb != nil:
		return func(addr string) error { return redismove.Verify(cmd, file.rdb, o.target(addr), exact) }, nil
	case o.format == "" && isUsers(file.text):
		return nil, errors.New(`it has users, and verify compares keys; "raftcask do ACL LIST" shows the users`)
	}
	d, err := o.loadDump(cmd, source, file, func() (int, error) { return maxValueBytes, nil })
	return func(addr string) error { return o.verifyDump(cmd, addr, d, exact) }, err
}

// running returns the addresses of the nodes that can be reached, or all addresses if no node can
// be reached.
func running(ctx context.Context, addrs []string, stderr io.Writer) []string {
	var found []string
	var dead []error
	dialer := net.Dialer{Timeout: time.Second}
	for _, addr := range addrs {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			dead = append(dead, err)
			continue
		}
		_ = conn.Close() // this was only a test
		found = append(found, addr)
	}
	if len(found) == 0 {
		return addrs // they may come back
	}
	for _, err := range dead {
		cli.Say(stderr, "a node does not answer, and is not checked: %v", err) // err contains the address
	}
	return found
}

func verifyThrough(cmd *cobra.Command, addr, dir string, o options, exact bool) error {
	if redismove.IsURL(dir) {
		return redismove.Verify(cmd, redismove.Server{Flags: &o.redis, URL: dir}, o.target(addr), exact)
	}
	sdk, err := o.Dial(addr)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // everything was answered
	j, err := o.begin(cmd, sdk, dir, summary{did: "identical through " + addr + ":", Addr: addr})
	if err != nil {
		return err
	}
	err = j.each(func(ctx context.Context, f file, data []byte) error {
		return j.compare(ctx, pair{key: f.key, value: data})
	})
	if err == nil && exact {
		err = findExtra(j, o.prefix, j.files, func(f file) string { return f.key })
	}
	return j.end(err, func() cli.Result { return j.verified() })
}

// verifyDump compares the keys of a dump with those that one node returns.
func (o *options) verifyDump(cmd *cobra.Command, addr string, d *checkedDump, exact bool) error {
	sdk, err := o.Dial(addr)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // everything was answered
	j := &job{cmd: cmd, sdk: sdk, out: o.Output, database: o.Database, excluded: o.isExcluded, sum: summary{did: "identical through " + addr + ":", Addr: addr, format: d.format}, began: time.Now()}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return fmt.Sprintf("%s %d of %d keys", j.sum.did, j.done.Load(), d.keys) })
	j.sayRemarks(d.dump, "not compared")
	err = j.eachPair(d, o.workers, func(ctx context.Context, p pair) error {
		if p.passed(time.Now()) { // since the file was checked
			return nil
		}
		err := j.compare(ctx, p)
		if isProblem(err) {
			j.report(err)
			return nil
		}
		return j.count(err, "not compared", p.key, len(p.value))
	})
	if err == nil && exact && d.inParts {
		err = j.findExtraInOrder(o.prefix, d)
	} else if err == nil && exact {
		err = findExtra(j, o.prefix, d.pairs, func(p pair) string { return p.key })
	}
	return j.end(err, func() cli.Result { return verifiedKeys{j.verified(), j.sum.Files, d.format} })
}

// compare returns a problem unless the cluster has a key as the file has it. A file without flags
// or expiry times says that its keys have none.
func (j *job) compare(ctx context.Context, p pair) error {
	err := j.compareValue(ctx, p.key, p.value)
	if err == nil {
		err = j.compareAttributes(ctx, p)
	}
	if err == nil {
		err = j.compareExpiry(ctx, p)
	}
	return err
}

func (j *job) compareAttributes(ctx context.Context, want pair) error {
	var difference string
	switch found, err := j.attributesOf(ctx, want.key); {
	case err != nil:
		return fmt.Errorf("not compared: %s: %w", printable(want.key), err)
	case found.leased:
		difference = "it has a lease here"
	case found.flags != want.flags:
		difference = fmt.Sprintf("the flags are %d, and %d in the file", found.flags, want.flags)
	default:
		return nil
	}
	j.different.Add(1)
	return problem(fmt.Sprintf("different: %s: %s", printable(want.key), difference))
}

func (j *job) verified() verified {
	v := verified{summary: j.sum, Identical: j.sum.Files, Missing: j.missing.Load(), Different: j.different.Load(), Extra: j.extra.Load()}
	v.Failed = v.Problems - v.Missing - v.Different - v.Extra
	return v
}

// verifiedKeys is the result of verify with a dump.
type verifiedKeys struct {
	verified
	Keys   int64  `json:"keys"` // the same as Identical
	Format string `json:"format"`
}

func (v verifiedKeys) WriteText(w io.Writer) error { return movedKeys(v.summary).WriteText(w) }

// verified is the result of verify through one node.
type verified struct {
	summary
	Identical int64 `json:"identical"` // the same as Files
	Missing   int64 `json:"missing"`
	Different int64 `json:"different"`
	Failed    int64 `json:"failed"` // could not be compared
	Extra     int64 `json:"extra"`  // counted only with --exact
}

func (j *job) compareValue(ctx context.Context, key string, want []byte) error {
	value, err := j.sdk.Get(ctx, key)
	switch {
	case errors.Is(err, client.ErrNotFound):
		j.missing.Add(1)
		return problem("missing: " + printable(key))
	case err != nil:
		return fmt.Errorf("not compared: %s: %w", printable(key), err)
	case bytes.Equal(value, want):
		return nil
	}
	j.different.Add(1)
	same := 0
	for same < min(len(value), len(want)) && value[same] == want[same] {
		same++
	}
	return problem(fmt.Sprintf("different: %s: from byte %d on (file %d bytes, value %d bytes)", printable(key), same, len(want), len(value)))
}

// literal makes a pattern of SCAN that matches only the text itself.
var literal = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`)

// findExtra reports the keys that begin with prefix and that the source lacks.
func findExtra[T any](j *job, prefix string, source []T, keyOf func(T) string) error {
	known := make(map[string]bool, len(source))
	for _, item := range source {
		known[keyOf(item)] = true
	}
	for key, err := range j.sdk.Scan(j.cmd.Context(), literal.Replace(prefix)+"*") {
		if err != nil {
			return fmt.Errorf("list the keys: %w", err)
		}
		if !known[key] && !j.excluded(key) {
			known[key] = true // a scan may return a key twice
			j.extra.Add(1)
			j.report(problem("extra: " + printable(key)))
		}
	}
	return nil
}

// findExtraInOrder is findExtra for a dump that is read in parts. It reads both sides in order.
func (j *job) findExtraInOrder(prefix string, d *checkedDump) error {
	var fileErr error
	next, stop := iter.Pull(func(yield func(string) bool) {
		fileErr = d.each(func(p pair) error {
			if !yield(p.key) {
				return context.Canceled // stop was called
			}
			return nil
		})
	})
	defer stop()
	known, more := next()
	for page, err := range j.sdk.Pages(j.cmd.Context(), prefix, client.RangeOptions{NoValues: true}) {
		if err != nil {
			return fmt.Errorf("list the keys: %w", err)
		}
		for _, e := range page.Entries {
			for more && known < e.Key {
				known, more = next()
			}
			if fileErr != nil {
				return fileErr
			}
			if known != e.Key && !j.excluded(e.Key) {
				j.extra.Add(1)
				j.report(problem("extra: " + printable(e.Key)))
			}
		}
	}
	return nil
}
