package kv

import (
	"cmp"
	"slices"
	"strings"
)

// sized is a key, or a folder with the sum of its keys.
type sized struct {
	name  string
	bytes int64
	keys  int64 // in a folder; 0 for a key
}

// ranking keeps the n largest of the keys and folders that it is given. The keys must come in
// order. Those of a folder then follow each other, so only one folder is open at a time, and the
// memory depends on n alone.
type ranking struct {
	n                 int
	prefix, separator string

	folder sized   // the open one, if it has keys
	kept   []sized // up to 2n candidates
	least  int64   // at least n candidates have this size or more
}

func newRanking(n int, prefix, separator string) *ranking {
	return &ranking{n: n, prefix: prefix, separator: separator}
}

func (r *ranking) add(key string, bytes int64) {
	if r.folder.keys > 0 && !strings.HasPrefix(key, r.folder.name) {
		r.closeFolder()
	}
	_, inside, found := strings.Cut(key[len(r.prefix):], r.separator)
	if r.separator == "" || !found {
		r.offer(sized{name: key, bytes: bytes})
		return
	}
	r.folder = sized{key[:len(key)-len(inside)], r.folder.bytes + bytes, r.folder.keys + 1}
}

func (r *ranking) closeFolder() {
	r.offer(r.folder)
	r.folder = sized{}
}

func (r *ranking) offer(s sized) {
	if s.bytes <= r.least { // of two equal sizes, the earlier name wins
		return
	}
	r.kept = append(r.kept, s)
	if len(r.kept) == 2*r.n {
		r.trim()
		r.least = r.kept[r.n-1].bytes
	}
}

func (r *ranking) trim() {
	slices.SortFunc(r.kept, func(a, b sized) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), strings.Compare(a.name, b.name))
	})
	r.kept = r.kept[:min(len(r.kept), r.n)]
}

// end returns the result, the largest first.
func (r *ranking) end() []sized {
	r.closeFolder()
	r.trim()
	return r.kept
}
