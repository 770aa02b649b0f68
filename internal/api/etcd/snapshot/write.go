// Package snapshot writes and reads the file of "etcdctl snapshot save".
//
//	w := snapshot.NewWriter(out, size)
//	err := w.Add(place, deleted, keyValue)
//	size, err = w.Finish(revision, leases)
//
//	f, err := snapshot.Open(file, size)
//	kv, err := f.Next()
//
// The file is a database of bbolt, followed by its SHA-256. That library needs a file on a disk,
// maps it whole, and panics at damage. A node must stream a snapshot even if its disk is full, so
// this package has the format itself. All numbers are little-endian, except those within keys.
//
//	page     id(8) kind(2) count(2) further pages(4), count elements, their keys and values
//	leaf     flags(4) offset(4) key bytes(4) value bytes(4); the offset counts from the element
//	branch   offset(4) key bytes(4) page(8)
//	meta     magic(4) version(4) page size(4) flags(4) bucket(16) free list(8) pages(8) number(8) FNV(8)
//	bucket   root page(8) sequence(8); if the root is 0, a leaf page follows
//
// The pages 0 and 1 have a meta each. Its bucket has the other buckets:
//
//	key      revision(8) '_' number(8), and 't' for a deletion → mvccpb.KeyValue
//	lease    id(8) → protobuf: 1 id, 2 seconds granted, 3 seconds left
//	meta     finishedCompactRev, scheduledCompactRev → a revision as in the bucket key
package snapshot

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"hash/fnv"
	"io"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	pageBytes    = 4096
	headerBytes  = 16 // of a page
	elementBytes = 16
	bucketBytes  = 16
	metaBytes    = 56 // without the checksum

	magic, formatVersion = 0xED0CDAED, 2

	branchPage, leafPage, metaPage, freeListPage = 1, 2, 4, 0x10
	isBucket                                     = 1 // a flag of a leaf's element

	placeBytes = 17
	tombstone  = 't'
	// fanOut elements, and one more, fit into a branch page.
	fanOut = 100
)

// The buckets that have contents, and the keys of the bucket meta.
const (
	keyBucket, leaseBucket, metaBucket, usersBucket = "key", "lease", "meta", "authUsers"
	finishedKey, scheduledKey                       = "finishedCompactRev", "scheduledCompactRev"
)

var order = binary.LittleEndian

// Writer writes one file. It keeps a page for each level of the tree.
type Writer struct {
	out   io.Writer // nil if the writer only counts
	sum   hash.Hash
	size  int64
	pages uint64
	err   error
	page  []byte

	leaf      []element
	leafBytes int
	branches  [][]element // by their height
}

type element struct {
	key, value []byte
	flags      uint32
	page       uint64
}

// NewWriter begins a file. Its size is what Finish has returned for the same contents and a nil
// out.
func NewWriter(out io.Writer, size int64) *Writer {
	w := &Writer{out: out, sum: sha256.New(), size: size}
	const freeList = 2
	pages := uint64(size / pageBytes)
	for number := range uint64(2) {
		meta := order.AppendUint32(order.AppendUint32(order.AppendUint32(order.AppendUint32(nil, magic), formatVersion), pageBytes), 0)
		for _, n := range [...]uint64{pages - 1, 0, freeList, pages, number} { // the last page has the buckets
			meta = order.AppendUint64(meta, n)
		}
		w.begin(metaPage, 0)
		w.page = order.AppendUint64(append(w.page, meta...), checksumOf(meta))
		w.end()
	}
	w.begin(freeListPage, 0)
	w.end()
	return w
}

func checksumOf(meta []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(meta) // never fails
	return h.Sum64()
}

// Add adds an encoded mvccpb.KeyValue, which it may keep. The places must ascend.
func (w *Writer) Add(at mvcc.Place, deleted bool, keyValue []byte) error {
	key := placeKey(at)
	if deleted {
		key = append(key, tombstone)
	}
	w.add(element{key: key, value: keyValue})
	return w.err
}

func placeKey(at mvcc.Place) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, placeBytes+1), uint64(at.Revision))
	return binary.BigEndian.AppendUint64(append(key, '_'), uint64(at.Number))
}

// Finish adds the leases with their seconds, and says that history before a revision is compacted.
// It returns the size of the file without its checksum.
func (w *Writer) Finish(revision int64, leases iter.Seq2[int64, int64]) (size int64, err error) {
	roots := map[string]uint64{keyBucket: w.endBucket()}
	var sorted [][2]uint64
	for id, seconds := range leases {
		sorted = append(sorted, [2]uint64{uint64(id), uint64(seconds)})
	}
	slices.SortFunc(sorted, func(a, b [2]uint64) int { return cmp.Compare(a[0], b[0]) })
	for _, l := range sorted { // etcd would never renew a lease beyond the seconds left, so they stay out
		value := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), l[0])
		w.add(element{key: binary.BigEndian.AppendUint64(nil, l[0]), value: protowire.AppendVarint(protowire.AppendTag(value, 2, protowire.VarintType), l[1])})
	}
	if roots[leaseBucket] = w.endBucket(); revision > 1 {
		w.add(element{key: []byte(finishedKey), value: placeKey(mvcc.Place{Revision: revision})})
		w.add(element{key: []byte(scheduledKey), value: placeKey(mvcc.Place{Revision: revision})})
	}
	roots[metaBucket] = w.endBucket()
	var buckets []element
	for _, name := range []string{"alarm", "auth", "authRoles", usersBucket, "cluster", keyBucket, leaseBucket, "members", "members_removed", metaBucket} {
		root, written := roots[name]
		if !written {
			root = w.endBucket()
		}
		buckets = append(buckets, element{key: []byte(name), value: order.AppendUint64(order.AppendUint64(nil, root), 0), flags: isBucket})
	}
	w.writeNode(leafPage, buckets)
	switch size = int64(w.pages) * pageBytes; {
	case w.out == nil || w.err != nil:
	case size != w.size:
		w.err = errors.New("the contents have changed since they were measured")
	default:
		_, w.err = w.out.Write(w.sum.Sum(nil))
	}
	return size, w.err
}

func (w *Writer) add(e element) {
	size := elementBytes + len(e.key) + len(e.value)
	// Two elements share their pages, as in bbolt. That halves what is lost at the end of a page.
	if len(w.leaf) >= 2 && headerBytes+w.leafBytes+size > pageBytes {
		w.endLeaf()
	}
	w.leaf, w.leafBytes = append(w.leaf, e), w.leafBytes+size
}

func (w *Writer) endLeaf() {
	w.link(0, w.writeNode(leafPage, w.leaf))
	w.leaf, w.leafBytes = w.leaf[:0], 0
}

// link adds a page to the branches of a height. Two stay for the last branch, which bbolt requires.
func (w *Writer) link(height int, child element) {
	if height == len(w.branches) {
		w.branches = append(w.branches, nil)
	}
	children := append(w.branches[height], child)
	if w.branches[height] = children; len(children) == fanOut+2 {
		w.branches[height] = slices.Clone(children[fanOut:])
		w.link(height+1, w.writeNode(branchPage, children[:fanOut]))
	}
}

// endBucket writes what is left of a tree, and returns its root.
func (w *Writer) endBucket() uint64 {
	w.endLeaf()
	height := 0
	for ; len(w.branches[height]) > 1; height++ {
		w.link(height+1, w.writeNode(branchPage, w.branches[height]))
	}
	root := w.branches[height][0].page
	w.branches = nil
	return root
}

// writeNode writes a leaf or a branch, and returns the element by which its parent finds it.
func (w *Writer) writeNode(kind uint16, elements []element) (link element) {
	link.page = w.pages
	w.begin(kind, len(elements))
	offset := len(elements) * elementBytes
	for _, e := range elements {
		if kind == leafPage {
			w.page = order.AppendUint32(w.page, e.flags)
		}
		if w.page = order.AppendUint32(order.AppendUint32(w.page, uint32(offset)), uint32(len(e.key))); kind == leafPage {
			w.page = order.AppendUint32(w.page, uint32(len(e.value)))
		} else {
			w.page = order.AppendUint64(w.page, e.page)
		}
		offset += len(e.key) + len(e.value) - elementBytes
	}
	for _, e := range elements {
		w.page = append(append(w.page, e.key...), e.value...)
	}
	if w.end(); len(elements) > 0 {
		link.key = bytes.Clone(elements[0].key)
	}
	return link
}

func (w *Writer) begin(kind uint16, count int) {
	w.page = order.AppendUint32(order.AppendUint16(order.AppendUint16(order.AppendUint64(w.page[:0], w.pages), kind), uint16(count)), 0)
}

func (w *Writer) end() {
	n := (len(w.page) + pageBytes - 1) / pageBytes
	w.page = append(w.page, make([]byte, n*pageBytes-len(w.page))...)
	order.PutUint32(w.page[headerBytes-4:], uint32(n-1))
	if w.pages += uint64(n); w.out != nil && w.err == nil {
		_, _ = w.sum.Write(w.page) // never fails
		_, w.err = w.out.Write(w.page)
	}
}
