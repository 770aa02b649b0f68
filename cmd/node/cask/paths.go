package cask

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/node/cli"
)

// remote matches the beginning of what other tools take for a place on another machine:
// s3://bucket, host:/path, user@host:path.
var remote = regexp.MustCompile(`^([^/:]{2,}:(/|$)|[^/:@]+@[^/:]+:)`)

// checkLocal refuses a path whose author cannot have meant a local directory of that name. role is
// the name of the argument in the usage line.
func checkLocal(role, path string) error {
	switch {
	case path == "":
		return cli.Usagef("%s is a local directory, and its name is empty", role)
	case path == "-":
		return cli.Usagef(`%s is a local directory, not standard input or output; write "./-" for a directory of that name`, role)
	case path == "~" || strings.HasPrefix(path, "~/"):
		return cli.Usagef("%s is a local directory, and the shell has not expanded the ~ in %q", role, path)
	case remote.MatchString(path): // without the path, because a URL may contain a password
		return cli.Usagef(`%s is a local directory, not a URL or a path on another machine: copy the directory with another tool, or put "./" before a local name`, role)
	}
	return nil
}

// find returns the store in a directory, which may also be the data directory of a node.
func find(dir string) (string, error) {
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if isAddress(dir) {
			return "", cli.Usagef("%s looks like the address of a node, but this command reads a local directory", dir)
		}
		if err := checkLocal("the store", dir); err != nil {
			return "", err
		}
	}
	if err != nil {
		return "", err
	}
	if !info.IsDir() {
		return "", fmt.Errorf("%s is not a directory", dir)
	}
	below := filepath.Join(datadir.Group(dir), "cask")
	// A manifest can be found without the permission to list a directory. Salvage also works on a
	// store that has lost it.
	for _, holds := range []func(string) (bool, error){holdsManifest, holdsSegment} {
		for _, place := range []string{dir, below} {
			if held, err := holds(place); held || err != nil && !errors.Is(err, fs.ErrNotExist) {
				return place, err
			}
		}
	}
	return "", fmt.Errorf("%s holds no store: there is neither a MANIFEST nor a segment in it, nor in %s", dir, below)
}

func isAddress(text string) bool {
	host, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil && !strings.Contains(host, "/")
}

func holdsManifest(dir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dir, "MANIFEST"))
	return err == nil, err
}

func holdsSegment(dir string) (bool, error) {
	files, err := os.ReadDir(dir)
	return slices.ContainsFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".seg" }), err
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

// plainWord matches what a shell reads as it is written.
var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellWord quotes a path for a command that people paste into a shell.
func shellWord(path string) string {
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
