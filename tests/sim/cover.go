package main

// With -cover, the product counts the statements that it runs. Each run writes its counters when
// its process exits, and the search merges them at its end.

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const module = "github.com/raftcask/raftcask/"

// coverFlags are the flags of the build. They leave the folder tests out, because the cover tool
// does not see the files of an overlay, and package goruntime has one.
func coverFlags() []string {
	var patterns []string
	for _, folder := range []string{"bitcask", "client", "cluster", "cmd", "fsm", "internal", "transport"} {
		patterns = append(patterns, module+folder+"/...")
	}
	return []string{"-covermode=set", "-coverpkg=" + strings.Join(patterns, ",")}
}

// countInto gives a run a directory of its own for its counters. Go names their file by the pid and
// the time, which are not unique here.
func (p program) countInto(cmd *exec.Cmd, seed uint64) error {
	if p.counters == "" {
		return nil
	}
	dir := filepath.Join(p.counters, strconv.FormatUint(seed, 10))
	cmd.Env = append(cmd.Env, "GOCOVERDIR="+dir)
	return os.MkdirAll(dir, 0o700)
}

// printCoverage merges the counters of all runs into a profile that stays, and prints its summary.
func (p program) printCoverage() error {
	if p.counters == "" {
		return nil
	}
	dirs, err := filepath.Glob(filepath.Join(p.counters, "*"))
	if err != nil || len(dirs) == 0 {
		return errors.Join(err, errors.New("no run has counted statements"))
	}
	file, err := os.CreateTemp("", "raftcask-sim-*.cover")
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return err
	}
	if out, err := exec.Command("go", "tool", "covdata", "textfmt", "-i="+strings.Join(dirs, ","), "-o="+file.Name()).CombinedOutput(); err != nil {
		return fmt.Errorf("merge the counters: %w\n%s", err, out)
	}
	profile, err := os.ReadFile(file.Name())
	if err != nil {
		return err
	}
	fmt.Printf("statements reached\n%sprofile for go tool cover: %s\n", coverageTable(string(profile)), file.Name())
	return nil
}

// coverageTable has a line for each package. A package with others below it has a second line, for
// all of them together.
func coverageTable(profile string) string {
	type share struct{ reached, all int }
	shares := map[string]share{}
	for line := range strings.Lines(profile) {
		var place string
		var statements, runs int
		if _, err := fmt.Sscan(line, &place, &statements, &runs); err != nil {
			continue // the first line names the mode
		}
		dir := path.Dir(strings.TrimPrefix(place, module))
		names := []string{dir, "./..."}
		for ; dir != "."; dir = path.Dir(dir) {
			names = append(names, dir+"/...")
		}
		for _, name := range names {
			shares[name] = share{shares[name].reached + statements*min(runs, 1), shares[name].all + statements}
		}
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(shares)) {
		s := shares[name]
		if dir, isTree := strings.CutSuffix(name, "/..."); s.all > 0 && (!isTree || shares[dir] != s) {
			fmt.Fprintf(&b, "%6.1f %% %s (%d of %d)\n", 100*float64(s.reached)/float64(s.all), name, s.reached, s.all)
		}
	}
	return b.String()
}
