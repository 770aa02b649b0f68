package votes

// BoltDB trusts its pages. With a damaged one, it panics on a goroutine of its own, allocates
// without end, or keeps a lock for ever. So this file checks the pages before BoltDB uses them.
//
//	page     number u64, flags u16, count u16, overflow u32, then a meta or count elements
//	meta     magic, version, page size, flags: u32; root, …, pages, txid, FNV-1a: u64
//	branch   offset u32, key bytes u32, child u64
//	leaf     flags u32, offset u32, key bytes u32, value bytes u32
//	bucket   root u64, sequence u64, and its only page if root is 0

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/raftcask/raftcask/bitcask/engine"
)

const (
	headerBytes  = 16 // of a page, an element and a bucket
	metaBytes    = 64
	branchPage   = 1
	leafPage     = 2
	bucketFlag   = 1
	minPageBytes = 1 << 10
	maxPageBytes = 1 << 24
)

var order = binary.NativeEndian

// checkPages returns engine.ErrCorrupt unless the pages that BoltDB would use form a tree.
func checkPages(file []byte) error {
	m := metaAt(file, 0)
	for size := minPageBytes; size <= maxPageBytes; size *= 2 { // the second page has the other meta
		if other := metaAt(file, size); other.pageBytes == uint64(size) && (m.pageBytes == 0 || other.txid > m.txid) {
			m = other
		}
	}
	err := errors.New("no root page is valid, or the file is too short")
	if m.pageBytes > 0 && m.pages <= uint64(len(file))/m.pageBytes {
		err = (&pageWalk{file: file, meta: m, seen: map[uint64]bool{0: true, 1: true}}).visit(m.root, nil, nil)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// meta describes one state of the file. The zero value stands for an invalid one.
type meta struct{ pageBytes, root, pages, txid uint64 }

func metaAt(file []byte, at int) meta {
	if len(file) < at+headerBytes+metaBytes {
		return meta{}
	}
	b, sum := file[at+headerBytes:], fnv.New64a()
	_, _ = sum.Write(b[:metaBytes-8]) // never fails
	if sum.Sum64() != order.Uint64(b[metaBytes-8:]) {
		return meta{}
	}
	return meta{uint64(order.Uint32(b[8:])), order.Uint64(b[16:]), order.Uint64(b[40:]), order.Uint64(b[48:])}
}

type pageWalk struct {
	file []byte
	meta
	seen map[uint64]bool
}

// visit checks a page and all below it. Its keys must be from low on, and below high unless that is
// nil.
func (w *pageWalk) visit(number uint64, low, high []byte) error {
	if number >= w.pages {
		return fmt.Errorf("page %d does not exist", number)
	}
	page := w.file[number*w.pageBytes:]
	end := number + 1 + uint64(order.Uint32(page[12:]))
	if order.Uint64(page) != number || end > w.pages {
		return fmt.Errorf("page %d has a wrong header", number)
	}
	for n := number; n < end; n++ {
		if w.seen[n] {
			return fmt.Errorf("page %d is used twice", n)
		}
		w.seen[n] = true
	}
	return w.visitElements(page[:(end-number)*w.pageBytes], low, high)
}

var errElements = errors.New("the keys of a page are malformed or out of order")

func (w *pageWalk) visitElements(page, low, high []byte) error {
	elements, branch, ok := elementsOf(page)
	if !ok {
		return errElements
	}
	for i, e := range elements {
		next := high
		if i+1 < len(elements) {
			next = elements[i+1].key
		}
		var err error
		switch {
		case bytes.Compare(e.key, low) < 0, next != nil && bytes.Compare(e.key, next) >= 0:
			err = errElements
		case branch:
			err = w.visit(e.child, e.key, next)
		case !e.bucket:
		case len(e.value) < headerBytes:
			err = errElements
		case order.Uint64(e.value) == 0:
			err = w.visitElements(e.value[headerBytes:], nil, nil)
		default:
			err = w.visit(order.Uint64(e.value), nil, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type element struct {
	key, value []byte
	child      uint64 // in a branch
	bucket     bool   // the value is one
}

// elementsOf returns false if an element does not lie within its page.
func elementsOf(page []byte) (elements []element, branch, ok bool) {
	if len(page) < headerBytes {
		return nil, false, false
	}
	flags, count := order.Uint16(page[8:]), int(order.Uint16(page[10:]))
	branch = flags == branchPage
	if !branch && flags != leafPage || branch && count == 0 || len(page) < (1+count)*headerBytes {
		return nil, false, false
	}
	for i := range count {
		rest := page[(1+i)*headerBytes:]
		field := func(n int) uint64 { return uint64(order.Uint32(rest[4*n:])) }
		e := element{bucket: field(0)&bucketFlag != 0}
		offset, keyBytes, valueBytes := field(1), field(2), field(3)
		if branch {
			e = element{child: order.Uint64(rest[8:])}
			offset, keyBytes, valueBytes = field(0), field(1), 0
		}
		if keyBytes == 0 || offset+keyBytes+valueBytes > uint64(len(rest)) {
			return nil, false, false
		}
		e.key, e.value = rest[offset:][:keyBytes], rest[offset+keyBytes:][:valueBytes]
		elements = append(elements, e)
	}
	return elements, branch, true
}
