package bulk

// This file reports what a file or a directory has, and import cannot take. That fails the command,
// unless --exclude names it.

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
)

// subjectOf returns the key or the path with which a remark of a parser or of a tree begins.
func subjectOf(remark string) string {
	if quoted, err := strconv.QuotedPrefix(remark); err == nil {
		subject, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		return subject
	}
	return remark[:max(strings.LastIndex(remark, ": "), 0)]
}

// pathIn returns the file or folder that an error of a tree is about. Its reason may have colons.
func pathIn(err error) string {
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return failure.Path
	}
	remark := strings.TrimPrefix(err.Error(), "left out: ")
	if strings.HasPrefix(remark, `"`) {
		return subjectOf(remark)
	}
	path, _, _ := strings.Cut(remark, ": ")
	return path
}

// isExcluded reports whether --exclude matches a key, by its name without --prefix.
func (o *options) isExcluded(key string) bool {
	return o.exclude.Match(strings.TrimPrefix(key, o.prefix))
}

// isExcludedPath reports whether --exclude matches a path below root, or a folder above that path.
func (o *options) isExcludedPath(root, path string) bool {
	below, err := filepath.Rel(root, path)
	for ; err == nil && filepath.IsLocal(below) && below != "."; below = filepath.Dir(below) {
		if o.exclude.Match(filepath.ToSlash(below)) {
			return true
		}
	}
	return false
}

// reportSkipped counts an entry of the source that is no key, or that cannot be copied whole.
func (j *job) reportSkipped(remark string) {
	j.sum.Skipped++
	j.report(problem("skipped: " + remark + "; --exclude leaves it out"))
}
