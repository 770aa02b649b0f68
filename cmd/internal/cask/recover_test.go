package cask

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
)

// TestRecoveryTellsNodesOfOneNameApart: there were two nodes named n1, one after the other. The
// second is the voter, but only the directory of the first is left. If recovery took it for that of
// the second, it would see a majority, and refuse to run.
func TestRecoveryTellsNodesOfOneNameApart(t *testing.T) {
	dir, voter := clusterOfOne(t)
	if r, err := planRecovery(t.Context(), []string{dir}); err == nil {
		t.Errorf("the directory of the only voter would be recovered: %+v", r.Chosen)
	}
	replaceIn(t, filepath.Join(dir, "identity.json"), `"log_started": true`, `"log_started": true, "removed": true`)
	if _, err := planRecovery(t.Context(), []string{dir}); err != nil {
		t.Errorf("a voter that was removed does not start, so it is no part of a majority: %v", err)
	}
	renameNode(t, dir, voter)
	r, err := planRecovery(t.Context(), []string{dir})
	must(t, err)
	if !slices.Equal(r.Lost, []string{"n1"}) {
		t.Errorf("lost %v, should be the later n1", r.Lost)
	}
}

// TestRecoveryChoosesTheNewestLog: the order of the directories must not matter.
func TestRecoveryChoosesTheNewestLog(t *testing.T) {
	older, before := clusterOfOne(t)
	newer, voter := clusterOfOne(t)
	if before.Last > voter.Last { // a restored cluster begins at a random index
		older, before, newer, voter = newer, voter, older, before
	}
	replaceIn(t, filepath.Join(older, "identity.json"), before.ClusterID, voter.ClusterID)
	replaceIn(t, filepath.Join(older, "identity.json"), before.RaftID, "n2~older")
	renameNode(t, newer, voter) // the voter is lost
	for _, dirs := range [][]string{{older, newer}, {newer, older}} {
		r, err := planRecovery(t.Context(), dirs)
		must(t, err)
		if r.Chosen.Dir != newer {
			t.Errorf("%v: %+v was chosen", dirs, r.Chosen)
		}
	}
}

// TestRecoveryRefusesADamagedDirectory: a byte of a value is wrong. If a new cluster were created
// from this directory, its only node would stop when it meets the damage. Before this was fixed,
// the error sent the operator to any other directory, which may lack acknowledged writes.
func TestRecoveryRefusesADamagedDirectory(t *testing.T) {
	dir, voter := clusterOfOne(t)
	renameNode(t, dir, voter) // the voter is lost
	_, err := planRecovery(t.Context(), []string{dir})
	must(t, err)
	segments, err := filepath.Glob(filepath.Join(dir, "groups", "*", "cask", "*.seg"))
	must(t, err)
	for _, name := range segments {
		replaceIn(t, name, "the value", "thE value")
	}
	_, err = planRecovery(t.Context(), []string{dir})
	for _, want := range []string{filepath.Join(dir, "groups"), "If the log of another directory has a higher term"} { // the first is the file
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a damaged directory: %v, want %q in it", err, want)
		}
	}
}

// TestRecoveryRepeatedKeepsItsChoice: if the command was interrupted, or its output was lost, a
// second run must say which directory the first run chose. An operator who recovers the other
// directory loses what only the chosen one has.
func TestRecoveryRepeatedKeepsItsChoice(t *testing.T) {
	better, _ := clusterOfOne(t)
	other, _ := clusterOfOne(t)
	replaceIn(t, filepath.Join(other, "identity.json"), "n1~", "n2~")
	for _, dirs := range [][]string{{better, other}, {other, better}} {
		if _, err := planRecovery(t.Context(), dirs); err == nil || !strings.Contains(err.Error(), "start it") {
			t.Errorf("after a recovery: %v", err)
		}
	}
	replaceIn(t, filepath.Join(better, "identity.json"), `"log_started": true`, `"log_started": true, "recovering": true`)
	for _, dirs := range [][]string{{better, other}, {other, better}} {
		if _, err := planRecovery(t.Context(), dirs); err == nil || !strings.Contains(err.Error(), "raftcask recover --yes "+better) {
			t.Errorf("after an interrupted recovery: %v", err)
		}
	}
}

// clusterOfOne creates the directory of a node that has the key "k".
func clusterOfOne(t *testing.T) (dir string, voter *datadir.Recovery) {
	t.Helper()
	backup, dir := t.TempDir(), filepath.Join(t.TempDir(), "n1")
	s, err := engine.Open(backup, nil)
	must(t, err)
	must(t, s.Put([]byte("k"), []byte("the value")))
	must(t, s.Close())
	if voter, err = new(datadir.Computer).Restore(t.Context(), backup, dir, "n1"); err != nil {
		t.Fatal(err)
	}
	return dir, voter
}

// renameNode changes the id in a directory, as if it belonged to an earlier node of the same name.
func renameNode(t *testing.T, dir string, voter *datadir.Recovery) {
	t.Helper()
	replaceIn(t, filepath.Join(dir, "identity.json"), voter.RaftID, "n1~before")
}

func replaceIn(t *testing.T, file, old, text string) {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	must(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte(old), []byte(text)), 0o600))
}
