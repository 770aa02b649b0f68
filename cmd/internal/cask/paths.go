package cask

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
)

// find returns the store in a directory, which may also be the data directory of a node. It returns
// a backup directory as it is: the engine finds the generations.
func find(ctx context.Context, dir string) (string, error) {
	on := cli.ComputerOf(ctx)
	isDir, err := on.IsDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if paths.IsAddress(dir) {
			return "", cli.Usagef("%s looks like the address of a node, but this command reads a local directory", dir)
		}
		if err := paths.CheckLocal("the store", dir); err != nil {
			return "", err
		}
	}
	if err != nil {
		return "", err
	}
	if !isDir {
		return "", fmt.Errorf("%s is not a directory", dir)
	}
	if backup.HasGenerations(on, dir) {
		history, err := engine.ReadBackups(dir, &engine.Options{FS: on.FS})
		if history != nil && len(history.Logs) > 0 {
			return "", fmt.Errorf(`%s is a continuous backup, not a store: "raftcask inspect %s" checks it, and shows what it holds`, dir, paths.ShellWord(dir))
		}
		return dir, err
	}
	below := filepath.Join(datadir.Group(dir), "cask")
	// A manifest can be found without the permission to list a directory. Salvage also works on a
	// store that has lost it.
	for _, holds := range []func(*cli.Computer, string) (bool, error){holdsManifest, holdsSegment} {
		for _, place := range []string{dir, below} {
			if held, err := holds(on, place); held || err != nil && !errors.Is(err, fs.ErrNotExist) {
				return place, err
			}
		}
	}
	return "", fmt.Errorf("%s holds no store: there is neither a MANIFEST nor a segment in it, nor in %s", dir, below)
}

func holdsManifest(on *cli.Computer, dir string) (bool, error) {
	_, err := on.IsDir(filepath.Join(dir, "MANIFEST"))
	return err == nil, err
}

func holdsSegment(on *cli.Computer, dir string) (bool, error) {
	names, err := on.Disk().List(dir)
	return slices.ContainsFunc(names, func(name string) bool { return filepath.Ext(name) == ".seg" }), err
}

// nodeOf returns the data directory of the node that a store belongs to, or "" if there is none.
func nodeOf(store string) string {
	dir := filepath.Join(store, "..", "..", "..")
	if _, err := os.Stat(filepath.Join(dir, datadir.IdentityFile)); err != nil {
		return ""
	}
	own, err := os.Stat(filepath.Join(datadir.Group(dir), "cask"))
	if given, givenErr := os.Stat(store); err != nil || givenErr != nil || !os.SameFile(own, given) {
		return ""
	}
	return dir
}
