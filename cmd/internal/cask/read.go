package cask

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

func newVerify() *cobra.Command {
	return newCommand("verify DIR", "Read every byte of a store and check its checksums", `Read every byte of a store and check its checksums: the manifest, every segment up to
its last entry, and every hint, which is compared with its segment. Also check that
each record of a collection is consistent with its parent, and belongs to exactly one
key or to a deleted collection. Damage is printed with file and offset, or with its
key, and makes the exit code 1. Nothing is changed.`, func(cmd *cobra.Command, o *options, args []string) (cli.Result, bool, error) {
		dir, err := find(cmd.Context(), args[0])
		if err != nil {
			return nil, false, err
		}
		report, err := engine.Verify(cmd.Context(), dir, o.engine(cmd))
		v := verified{Dir: dir, VerifyReport: report}
		if err == nil && len(report.Damage) == 0 && report.HasCollections {
			v.Collections, err = checkCollections(dir, o.engine(cmd))
		}
		return v, len(report.Damage)+len(v.Collections) == 0, err
	})
}

func checkCollections(dir string, options *engine.Options) (problems []string, err error) {
	s, err := engine.OpenReadOnly(dir, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = s.Close() }() // the store was only read
	return s.CheckCollections()
}

type verified struct {
	Dir string `json:"dir"`
	engine.VerifyReport
	Collections []string `json:"collections,omitempty"` // what is wrong with them
}

func (v verified) WriteText(w io.Writer) error {
	if err := printDamage(w, v.Damage); err != nil {
		return err
	}
	for _, problem := range v.Collections {
		if _, err := fmt.Fprintln(w, problem); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "verified %s: %s, %s, %s, %s, %s (%d missing): %s\n",
		v.Dir, cli.Counted(v.Segments, "segment"), cli.HumanSize(v.Bytes), cli.Counted(v.Frames, "entry"), cli.Counted(v.Records, "record"),
		cli.Counted(v.Hints, "hint"), v.MissingHints, places(len(v.Damage)+len(v.Collections)))
	return err
}

func newStats() *cobra.Command {
	return newCommand("stats DIR", "Show how much a store holds and how much of it is garbage", "", onStore(func(_ *cobra.Command, dir string, s *engine.Store, _ []string) (cli.Result, error) {
		return statsOf(dir, s), nil
	}))
}

// stats has what can be seen of a store without opening it for writing.
type stats struct {
	Dir            string `json:"dir"`
	Keys           int    `json:"keys"`
	Segments       int    `json:"segments"`
	DiskBytes      int64  `json:"disk_bytes"`
	LiveBytes      int64  `json:"live_bytes"`
	DeadBytes      int64  `json:"dead_bytes"`
	TombstoneBytes int64  `json:"tombstone_bytes"`
	KeydirBytes    int64  `json:"keydir_bytes"`
	AppliedIndex   uint64 `json:"applied_index"`
	AppliedTerm    uint64 `json:"applied_term"`
}

func statsOf(dir string, s *engine.Store) stats {
	st := s.Stats()
	index, term := s.Applied()
	return stats{
		Dir: dir, Keys: s.CountKeys().Visible, Segments: st.Segments, DiskBytes: st.DiskBytes, LiveBytes: st.LiveBytes,
		DeadBytes: st.DeadBytes, TombstoneBytes: st.TombstoneBytes, KeydirBytes: st.KeydirBytes, AppliedIndex: index, AppliedTerm: term,
	}
}

func (s stats) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, `store      %s
keys       %d
segments   %d, %s
live       %s
dead       %s
tombstones %s
memory     %s for the keys
applied    entry %d of term %d
`, s.Dir, s.Keys, s.Segments, cli.HumanSize(s.DiskBytes), cli.HumanSize(s.LiveBytes), cli.HumanSize(s.DeadBytes),
		cli.HumanSize(s.TombstoneBytes), cli.HumanSize(s.KeydirBytes), s.AppliedIndex, s.AppliedTerm)
	return err
}

func newDump() *cobra.Command {
	var o options
	live := false
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "Print every record in the files of a store",
		Long: `Print every record in the files of a store, in their order. This includes old values,
deletes, and entries that are not committed. With --live, print each key once, with
the value that a reader would get; for a collection, print only its type. Text has one
line per record, with long values cut. JSON has one object per line, with keys and
values in base64. Damage is printed as a line too, and makes the exit code 1.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := find(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if err := cli.ProtectOutput(cmd); err != nil {
				return err
			}
			out := bufio.NewWriter(cmd.OutOrStdout())
			d := dumper{out: out, json: o.Output == cli.JSON}
			if live {
				err = d.live(cmd, &o, dir)
			} else {
				err = engine.Dump(cmd.Context(), dir, o.engine(cmd), d.record)
			}
			if err = errors.Join(err, out.Flush()); err == nil && (d.damaged || o.incomplete) {
				err = cli.ErrReported
			}
			return err
		},
	}
	o.Register(cmd)
	cmd.Flags().BoolVar(&live, "live", false, "print only the current value of each key")
	return cmd
}

// dumper prints records.
type dumper struct {
	out     *bufio.Writer
	json    bool
	damaged bool
}

// dumpedValueBytes is how much of a value is shown as text.
const dumpedValueBytes = 80

func (d *dumper) record(r *engine.DumpRecord) error {
	d.damaged = d.damaged || r.Op == "damage"
	if d.json {
		return json.NewEncoder(d.out).Encode(r)
	}
	line := fmt.Sprintf("%s:%d %s", filepath.Base(r.File), r.Offset, r.Op)
	switch r.Op {
	case "damage":
		line += ": " + r.Reason
	case "entry":
		line += fmt.Sprintf(" index %d term %d kind %d, %d bytes", r.Index, r.Term, r.Kind, r.Bytes)
	default:
		line += fmt.Sprintf(" index %d term %d", r.Index, r.Term)
	}
	if len(r.Key) > 0 {
		line += " " + strconv.Quote(string(r.Key))
	}
	if r.Op == "put" {
		line += " = " + strings.TrimSpace(r.Type+" "+shortValue(r.Value))
	}
	if r.ExpireAt != 0 {
		line += " until " + time.UnixMilli(r.ExpireAt).UTC().Format(time.RFC3339)
	}
	_, err := fmt.Fprintln(d.out, line)
	return err
}

func shortValue(value []byte) string {
	if len(value) <= dumpedValueBytes {
		return strconv.Quote(string(value))
	}
	return fmt.Sprintf("%q… (%d bytes)", value[:dumpedValueBytes], len(value))
}

// liveRecord is a key with its present value.
type liveRecord struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
	DB    int    `json:"db,omitempty"`
	Type  string `json:"type,omitempty"` // of a collection, which has no Value

	// Encoding is "base64". It tells import that these lines are not plain text.
	Encoding string `json:"encoding"`
}

func (d *dumper) live(cmd *cobra.Command, o *options, dir string) error {
	s, err := o.open(cmd, dir)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // the store was only read
	correction, err := backup.ClockCorrection(s)
	if err != nil {
		return err
	}
	o.correction.Store(correction)
	rule := keyspace.RuleOf(func(key []byte) bool { _, found := s.Lookup(key); return found })
	err = s.Scan(nil, func(key, value []byte) error { return d.liveKey(rule, liveRecord{Key: key, Value: value}) })
	now := s.Now()
	for cursor, more := uint64(0), true; more && err == nil; more = cursor != 0 {
		cursor = s.ScanKeys(cursor, 1000, func(key []byte, it engine.Item) {
			if err == nil && it.Kind.Collection() && !it.Kind.IsString() && !it.Expired(now) {
				err = d.liveKey(rule, liveRecord{Key: key, Type: it.Kind.String()})
			}
		})
	}
	return err
}

// liveKey prints a record, unless its key, which is given as it is stored, is no client's.
func (d *dumper) liveKey(rule keyspace.Rule, r liveRecord) error {
	if rule.Hides(r.Key) {
		var ok bool
		if r.DB, r.Key, ok = keyspace.SplitDatabase(r.Key); !ok {
			return nil
		}
	}
	if d.json {
		r.Encoding = "base64"
		return json.NewEncoder(d.out).Encode(r)
	}
	name, what := strconv.Quote(string(r.Key)), "= "+shortValue(r.Value)
	if r.DB != 0 {
		name += fmt.Sprint(" in database ", r.DB)
	}
	if r.Type != "" {
		what = "is a " + r.Type
	}
	_, err := fmt.Fprintln(d.out, name, what)
	return err
}

func newDigest() *cobra.Command {
	return newCommand("digest DIR", "Print a checksum of a store's contents, to compare it with another store", `Print a checksum of the key, value, version and expiry of every key, and the last entry
that is included. Nodes of one cluster, and backups of them, have equal checksums at the
same entry. A running node returns its own: redis-cli -p 7379 RAFTCASK DIGEST.`, onStore(func(_ *cobra.Command, dir string, s *engine.Store, _ []string) (cli.Result, error) {
		d, err := s.Digest()
		return digest{dir, d}, err
	}))
}

type digest struct {
	Dir string `json:"dir"`
	engine.Digest
}

func (d digest) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s  %s at entry %d of term %d\n", d.Sum, cli.Counted(d.Keys, "key"), d.AppliedIndex, d.AppliedTerm)
	return err
}
