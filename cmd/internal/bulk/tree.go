package bulk

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// valuesMark names a file with which export says that the files beside it are values, although they
// look like the data or the users of a database, or are as long as only a bitmap may be. No key has
// this name, because isClutter matches it.
const valuesMark = "._raftcask-export"

// file is one regular file of a tree, with its key in the store.
type file struct {
	path, key string
	exported  bool // a valuesMark is beside it
}

// size returns how long the file is, and an error if no value may be that long.
func (f file) size() (int64, error) {
	info, err := os.Stat(f.path)
	if err != nil {
		return 0, err
	}
	if info.Size() > maxValueBytes {
		return 0, fmt.Errorf("%s is longer than %s, the limit for a value", f.path, flagset.FormatSize(maxValueBytes))
	}
	return info.Size(), nil
}

// tree is what import and verify work on.
type tree struct {
	root       string // without links
	follow     bool   // follow links that stay below root
	files      []file
	skipped    []string // a path and the reason, for each entry that is neither a file nor a directory
	unreadable []error  // for each directory that cannot be listed, and for the data and users of databases
}

// readTree lists the regular files under dir. The key of a file is the prefix, followed by the path
// below dir, with slashes on every system.
func readTree(dir, prefix string, follow bool) (*tree, error) {
	dir, err := realPath(dir)
	if err != nil {
		return nil, err
	}
	t := &tree{root: dir, follow: follow}
	if what := t.walk([]string{dir}, prefix); what != "" {
		return nil, fmt.Errorf("%s: %s", printable(dir), what)
	}
	return t, nil
}

// realPath returns an absolute path without links.
func realPath(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}

// walk adds the contents of the last directory in trail. The others are those that led to it.
// If the directory has the data of a database, walk adds no file, and says what it is.
//
// Kubernetes mounts a ConfigMap or a Secret as links into the link "..data", which leads to a
// directory "..DATE". Its user sees only the former, so walk follows them, and hides the rest.
func (t *tree) walk(trail []string, prefix string) (foreign string) {
	dir, before := trail[len(trail)-1], len(t.files)
	_, err := os.Lstat(filepath.Join(dir, valuesMark))
	marked := err == nil
	if what := foreignDirectory(dir); what != "" && !marked {
		return what
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.unreadable = append(t.unreadable, err)
	}
	target, _ := os.Readlink(filepath.Join(dir, "..data"))
	mounted := strings.HasPrefix(target, "..") && !strings.Contains(target, "/")
	for _, entry := range entries {
		if isClutter(entry.Name()) || mounted && strings.HasPrefix(entry.Name(), "..") {
			continue
		}
		name := filepath.Join(dir, entry.Name())
		path, kind, reason := name, entry.Type(), "a link; --follow-links follows it"
		if kind&fs.ModeSymlink == 0 {
			reason = ""
		} else if t.follow || mounted {
			path, kind, reason = t.target(name)
		}
		switch {
		case reason != "":
		case kind.IsRegular() && marked:
			t.files = append(t.files, file{path: path, key: prefix + entry.Name(), exported: true})
		case kind.IsRegular():
			if what := t.add(name, file{path: path, key: prefix + entry.Name()}); what != "" {
				t.files = t.files[:before]
				return what
			}
		case !kind.IsDir():
			reason = "not a regular file"
		case slices.Contains(trail, path):
			reason = "a link that leads in a circle"
		default:
			if what := t.walk(append(trail, path), prefix+entry.Name()+"/"); what != "" {
				t.unreadable = append(t.unreadable, fmt.Errorf("left out: %s: %s", printable(name), what))
			}
		}
		if reason != "" {
			t.skipped = append(t.skipped, printable(name)+": "+reason)
		}
	}
	return ""
}

// add takes a file unless it has users, or the data of a database. It says what such data is.
func (t *tree) add(name string, f file) (foreign string) {
	var hasUsers bool
	if contents, err := os.Open(f.path); err == nil {
		foreign, hasUsers = inspect(name, contents)
		_ = contents.Close() // nothing was written
	}
	if hasUsers {
		const hint = `import that file by itself; "raftcask set KEY - < FILE" stores it as a value`
		t.unreadable = append(t.unreadable, fmt.Errorf("left out: %s: it has users of Redis: %s", printable(name), hint))
	} else {
		t.files = append(t.files, f)
	}
	return foreign
}

// target returns what a link leads to, or the reason not to follow it.
func (t *tree) target(link string) (path string, kind fs.FileMode, reason string) {
	path, err := filepath.EvalSymlinks(link)
	if err != nil {
		return "", 0, "a link that leads nowhere"
	}
	if below, err := filepath.Rel(t.root, path); err != nil || !filepath.IsLocal(below) {
		return "", 0, "a link that leads out of the tree"
	}
	info, err := os.Stat(path)
	if err != nil {
		return "", 0, "a link that leads nowhere"
	}
	return path, info.Mode().Type(), ""
}

// printable quotes a name if it would not stay one plain line on a terminal.
func printable(name string) string {
	if quoted := strconv.Quote(name); quoted[1:len(quoted)-1] != name {
		return quoted
	}
	return name
}
