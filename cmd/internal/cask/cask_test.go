package cask

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// filledCask makes a store of some segments and returns it open.
func filledCask(t *testing.T, dir string) *engine.Store {
	t.Helper()
	s, err := engine.Open(dir, &engine.Options{SegmentBytes: 4096, Merge: engine.MergePolicy{Disabled: true}})
	must(t, err)
	for i := range 50 {
		must(t, s.Put(fmt.Appendf(nil, "key-%02d", i), []byte(strings.Repeat("value ", 30))))
	}
	must(t, s.Delete([]byte("key-00")))
	return s
}

func closeCask(t *testing.T, s *engine.Store) {
	t.Helper()
	must(t, s.Merge(t.Context())) // a merge writes hint files
	must(t, s.Close())
}

func flipByte(t *testing.T, path string, at int64) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	data[at] ^= 1
	must(t, os.WriteFile(path, data, 0o644))
}

// dirState lists what a directory holds, to see that nothing changed.
func dirState(t *testing.T, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	var b strings.Builder
	for _, e := range entries {
		info, err := e.Info()
		must(t, err)
		fmt.Fprintln(&b, e.Name(), info.Size(), info.ModTime())
	}
	return b.String()
}

// TestCaskCommandsReadAnOpenStoreAndAClosedOne: the commands change nothing in the store.
func TestCaskCommandsReadAnOpenStoreAndAClosedOne(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "s")
	s := filledCask(t, dir)
	if out := run(t, cli.ExitDone, "dump "+dir, ` delete index 51 term 0 "key-00"`); strings.Count(out, "\n") != 51 {
		t.Errorf("dump prints %q", out)
	}
	first, _, _ := strings.Cut(run(t, cli.ExitDone, "dump --output json "+dir), "\n")
	var record engine.DumpRecord
	must(t, json.Unmarshal([]byte(first), &record))
	if record.Op != "put" || string(record.Key) != "key-00" || string(record.Value) != strings.Repeat("value ", 30) || record.Index != 1 {
		t.Errorf("the first record is %+v", record)
	}
	for _, when := range []string{"open", "closed"} {
		before := dirState(t, dir)
		run(t, cli.ExitDone, "verify "+dir, "no damage")
		run(t, cli.ExitDone, "stats "+dir, "keys       49\n")
		run(t, cli.ExitDone, "digest "+dir, "  49 keys at entry 51 of term 0\n")
		if out := run(t, cli.ExitDone, "dump --live "+dir, `"key-07" = "value`); strings.Count(out, "\n") != 49 {
			t.Errorf("%s: dump --live prints %q", when, out)
		}
		var stats stats
		runJSON(t, cli.ExitDone, "stats "+dir, &stats)
		if stats.Keys != 49 || stats.Segments < 3 || stats.AppliedIndex != 51 || stats.Dir != dir {
			t.Errorf("%s: stats are %+v", when, stats)
		}
		if after := dirState(t, dir); after != before {
			t.Errorf("%s: the directory changed from\n%s\nto\n%s", when, before, after)
		}
		if when == "open" {
			closeCask(t, s)
		}
	}
}

// TestCaskVerifyNamesDamage: verify names damage in an open store and in a closed one, and exits
// with code 1.
func TestCaskVerifyNamesDamage(t *testing.T) {
	dir := t.TempDir()
	s := filledCask(t, dir)
	segment := filepath.Join(dir, "00000001.seg")
	flipByte(t, segment, 64+56+100) // in the first entry
	for range 2 {
		run(t, cli.ExitFailed, "verify "+dir, "damage: "+segment+" at offset 64: ", "1 damaged place\n")
		run(t, cli.ExitFailed, "dump "+dir, "00000001.seg:64 damage: ")
		_ = s.Close() // the second round reads a closed store
	}
	var report engine.VerifyReport
	runJSON(t, cli.ExitFailed, "verify "+dir, &report)
	if len(report.Damage) != 1 || report.Damage[0].File != segment || report.Damage[0].Offset != 64 {
		t.Errorf("%+v", report)
	}
}

func TestCaskSalvageListsWhatIsLost(t *testing.T) {
	dir, tmp := t.TempDir(), t.TempDir()
	closeCask(t, filledCask(t, dir))
	run(t, cli.ExitDone, "salvage "+dir+" "+tmp+"/sound", "saved 49 keys", "no damage, 0 keys known to be lost")
	hints, err := filepath.Glob(filepath.Join(dir, "*.hint"))
	if err != nil || len(hints) == 0 {
		t.Fatal(hints, err)
	}
	segment := strings.TrimSuffix(hints[0], ".hint") + ".seg" // a sealed segment
	flipByte(t, segment, 64+56+100)
	run(t, cli.ExitFailed, "salvage "+dir+" "+tmp+"/saved", "damage: "+segment+" at offset 64", `lost: "key-`)
	run(t, cli.ExitDone, "verify "+tmp+"/saved", "no damage")
	run(t, cli.ExitFailed, "salvage "+dir+" "+tmp+"/saved", "not empty", tmp+"/saved")
}

// TestCaskBackupOfAnOpenStoreRestores: a second backup to the same place copies only what is new.
func TestCaskBackupOfAnOpenStoreRestores(t *testing.T) {
	dir, tmp := t.TempDir(), t.TempDir()
	backup, restored := tmp+"/backup", tmp+"/restored"
	s := filledCask(t, dir)
	var full, more copied
	runJSON(t, cli.ExitDone, "backup "+dir+" "+backup, &full)
	must(t, s.Put([]byte("new"), []byte("value")))
	runJSON(t, cli.ExitDone, "backup "+dir+" "+backup, &more)
	if full.CopiedSegments < 3 || full.Index != 51 || more.CopiedSegments != 1 || more.Index != 52 || more.Segments != full.Segments {
		t.Errorf("full %+v, more %+v", full, more)
	}
	closeCask(t, s)
	run(t, cli.ExitDone, "restore "+backup+" "+restored, "up to entry 52")
	if out := run(t, cli.ExitDone, "dump --live "+restored, `"new" = "value"`); strings.Count(out, "\n") != 50 {
		t.Errorf("the restored store holds %q", out)
	}
	run(t, cli.ExitFailed, "restore "+backup+" "+restored, restored, "not empty")
	run(t, cli.ExitFailed, "restore "+dir+" "+tmp+"/x", dir, "no complete backup")
	run(t, cli.ExitFailed, "restore "+t.TempDir()+" "+tmp+"/x", "no complete backup")
	run(t, cli.ExitFailed, "backup "+dir+" "+restored, "not a backup")
}

func TestCaskBackupKeepsGenerations(t *testing.T) {
	dir, backup := t.TempDir(), t.TempDir()
	s := filledCask(t, dir)
	defer closeCask(t, s)
	for range 3 {
		run(t, cli.ExitDone, "backup "+dir+" "+backup)
		must(t, s.Put([]byte("new"), []byte("value")))
	}
	run(t, cli.ExitDone, "restore "+backup+" "+t.TempDir()+" --until 51", "up to entry 51")
	run(t, cli.ExitFailed, "restore "+backup+" "+t.TempDir()+" --until 54", "ends before revision 54")
	run(t, cli.ExitUsage, "backup "+dir+" "+backup+" --keep 0s", "--keep")
	run(t, cli.ExitDone, "backup "+dir+" "+backup+" --keep 1ms")
	run(t, cli.ExitFailed, "restore "+backup+" "+t.TempDir()+" --until 51", "begins later")
}

func TestCaskSaysWhereItLooked(t *testing.T) {
	empty := t.TempDir()
	for _, name := range []string{"verify ", "dump ", "stats "} {
		run(t, cli.ExitFailed, name+empty, empty, "MANIFEST")
		run(t, cli.ExitFailed, name+empty+"/x", "no such file")
	}
}

// TestCaskBackupOfAnIdleNodeHasWhatItAcknowledgedLast: an idle node soon records that its newest
// entries are committed, and the backup waits for that. If the node never does, the backup leaves
// these entries out, counts them, and exits with 1.
func TestCaskBackupOfAnIdleNodeHasWhatItAcknowledgedLast(t *testing.T) {
	dir := t.TempDir()
	s, err := engine.Open(dir, &engine.Options{Replicated: true, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer closeCask(t, s)
	for i, warning := range []string{"", "entries after entry 1 (1 in all) are left out"} {
		var b engine.Batch
		b.Reset(1, 0)
		must(t, b.Put(fmt.Append(nil, "key-", i), []byte("v"), 0))
		must(t, s.Append([]engine.Entry{{Index: uint64(i + 1), Term: 1, Data: b.Detach()}}))
		must(t, s.Commit(1))
		code, stdout, stderr := raftcask(t, "backup "+dir+" "+t.TempDir()+"/backup")
		if code != []int{cli.ExitDone, cli.ExitFailed}[i] || !strings.Contains(stdout, "up to entry 1:") || !strings.Contains(stderr, warning) || (stderr == "") != (warning == "") {
			t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
		}
	}
}

func TestPauseOfTheMachineCostsABackupNoWrite(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var wait noteWait
		for look, want := range []bool{false, false, false, false, true} {
			if wait.over() != want {
				t.Errorf("the wait is over at look %d: %t", look, !want)
			}
			time.Sleep(2 * nodeNotes)
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run runs "raftcask cask" with a line of arguments. It checks the exit code, and that the output
// contains all texts. Errors must go to stderr, and everything else to stdout.
func run(t *testing.T, code int, args string, texts ...string) (stdout string) {
	t.Helper()
	got, stdout, stderr := raftcask(t, args)
	if got != code || (stdout == "") == (stderr == "") {
		t.Fatalf("%s: exit code %d, stdout %.300q, stderr %q", args, got, stdout, stderr)
	}
	for _, text := range texts {
		if !strings.Contains(stdout+stderr, text) {
			t.Errorf("%s: stdout %.300q, stderr %q; should say %q", args, stdout, stderr, text)
		}
	}
	return stdout
}

// runJSON runs a command with --output json and decodes what it prints.
func runJSON(t *testing.T, code int, args string, into any) {
	t.Helper()
	must(t, json.Unmarshal([]byte(run(t, code, args+" --output json")), into))
}

func raftcask(t *testing.T, args string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	root := &cobra.Command{Use: "raftcask"}
	root.AddCommand(New())
	code = cli.Run(t.Context(), root, append([]string{"cask"}, strings.Fields(args)...), strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

// TestDumpShowsLiveKeysAfterClocksWereSet: the time of day is an hour ahead of the cluster's clock.
func TestDumpShowsLiveKeysAfterClocksWereSet(t *testing.T) {
	dir := t.TempDir()
	s, err := engine.Open(dir, &engine.Options{Now: func() time.Time { return time.Now().Add(-time.Hour) }})
	must(t, err)
	must(t, s.Put(command.ClockKey, []byte("3600000")))
	must(t, s.PutWithTTL([]byte("session"), []byte("v"), 30*time.Minute))
	must(t, s.Close())
	if out := run(t, cli.ExitDone, "dump --live "+dir); !strings.Contains(out, "session") {
		t.Errorf("a key with 30 minutes left is missing: %q", out)
	}
}
