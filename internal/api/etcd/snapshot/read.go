package snapshot

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// HeadBytes is how much of a file Is needs.
const HeadBytes = headerBytes + 4

// Is reports whether a file begins as those of bbolt do.
func Is(head []byte) bool { return len(head) >= HeadBytes && order.Uint32(head[headerBytes:]) == magic }

// File is a snapshot, or the file member/snap/db of an etcd that has stopped.
type File struct {
	Revision int64
	Leases   []Lease
	Users    int
	// Applied is the index of the last entry of etcd's log that the file has, or 0 if it does not say.
	Applied uint64

	in        io.ReaderAt
	size      int64
	pageBytes int64
	buckets   map[string][]byte

	// The file has all versions in the order of their revisions. One pass sorts them in runs, each
	// with as many keys as fit into windowBytes, and keeps only where they are. Next merges the
	// runs.
	windowBytes int
	sorted      bool
	runs        []*run // by their next keys; of equal ones, the newest comes first
}

// run has the newest version of each key in a part of the file, in the order of the keys.
type run struct {
	number  int
	next    *mvccpb.KeyValue
	deleted bool // next is a deletion
	rest    []stored
}

// Lease has its times in seconds. Left is 0 if the file does not know it.
type Lease struct{ ID, TTL, Left int64 }

// stored is where the file has an mvccpb.KeyValue.
type stored struct {
	offset  int64
	bytes   int32
	deleted bool
}

const (
	defaultWindowBytes = 64 << 20
	// bytesPerKey is what a key takes in a window besides its name.
	bytesPerKey = 96
	// maxNodeBytes limits a page with its further ones, and maxDepth a tree.
	maxNodeBytes = 256 << 20
	maxDepth     = 32
)

var errDamaged = errors.New("the file is damaged or incomplete")

// Open reads the whole file once, so that damage is found before the first key is used.
func Open(in io.ReaderAt, size int64) (*File, error) {
	f := &File{in: in, size: size, Revision: 1, buckets: map[string][]byte{}, windowBytes: defaultWindowBytes}
	if err := f.verify(); err != nil {
		return nil, err
	}
	root, err := f.readMeta()
	if err == nil {
		err = f.walk(root, func(name, bucket []byte, _ int64) error { f.buckets[string(name)] = bucket; return nil })
	}
	if err != nil {
		return nil, err
	}
	if f.buckets[keyBucket] == nil || f.buckets[metaBucket] == nil {
		return nil, errors.New("this is a file of bbolt, but not one of etcd")
	}
	return f, errors.Join(f.walk(f.buckets[keyBucket], f.checkVersion), f.walk(f.buckets[metaBucket], f.readProgress), f.walk(f.buckets[leaseBucket], f.readLease),
		f.walk(f.buckets[usersBucket], func([]byte, []byte, int64) error { f.Users++; return nil }))
}

// verify checks the checksum, if the file has one.
func (f *File) verify() error {
	const sector = 512
	switch f.size % sector {
	case 0:
		return nil
	case sha256.Size:
	default:
		return errDamaged
	}
	f.size -= sha256.Size
	sum, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.Copy(sum, io.NewSectionReader(f.in, 0, f.size)); err != nil {
		return err
	}
	if n, err := f.in.ReadAt(want, f.size); n < len(want) {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return fmt.Errorf("%w: its checksum is wrong", errDamaged)
	}
	return nil
}

func (f *File) read(offset, n int64) ([]byte, error) {
	if offset < 0 || n > maxNodeBytes || offset > f.size-n {
		return nil, errDamaged
	}
	b := make([]byte, n)
	if got, err := f.in.ReadAt(b, offset); got < len(b) {
		return nil, err
	}
	return b, nil
}

// readMeta returns the bucket of the newer meta. The older one may lack writes, so both must be
// whole.
func (f *File) readMeta() (root []byte, err error) {
	newest := uint64(0)
	for page := range int64(2) {
		meta, err := f.read(page*f.pageBytes+headerBytes, metaBytes+8)
		if err != nil {
			return nil, err
		}
		f.pageBytes = int64(order.Uint32(meta[8:]))
		if order.Uint32(meta) != magic || order.Uint32(meta[4:]) != formatVersion || order.Uint64(meta[metaBytes:]) != checksumOf(meta[:metaBytes]) ||
			f.pageBytes < headerBytes+metaBytes || order.Uint64(meta[40:]) > uint64(f.size/f.pageBytes) {
			return nil, errDamaged
		}
		if number := order.Uint64(meta[48:]); root == nil || number > newest {
			root, newest = meta[16:16+bucketBytes], number
		}
	}
	return root, nil
}

// visitor gets an element of a leaf, and the offset of its value in the file.
type visitor func(key, value []byte, offset int64) error

// walk passes the elements of a bucket in order. A missing bucket has none.
func (f *File) walk(bucket []byte, visit visitor) error {
	w := walker{f, visit, f.size}
	switch {
	case bucket == nil:
		return nil
	case len(bucket) < bucketBytes:
		return errDamaged
	case order.Uint64(bucket) == 0:
		return w.node(bucket[bucketBytes:], inline, maxDepth)
	}
	return w.page(order.Uint64(bucket), 0)
}

// inline is the offset of a page that is a part of its bucket. All offsets within it stay negative.
const inline = -2 * maxNodeBytes

type walker struct {
	*File
	visit visitor
	left  int64 // bytes; a tree has each page once
}

func (w *walker) page(id uint64, depth int) error {
	if id > uint64(w.size/w.pageBytes) || depth > maxDepth {
		return errDamaged
	}
	offset := int64(id) * w.pageBytes
	page, err := w.read(offset, w.pageBytes)
	if err != nil {
		return err
	}
	if further := int64(order.Uint32(page[headerBytes-4:])); further > maxNodeBytes/w.pageBytes {
		return errDamaged
	} else if further > 0 {
		if page, err = w.read(offset, (1+further)*w.pageBytes); err != nil {
			return err
		}
	}
	if w.left -= int64(len(page)); w.left < 0 || order.Uint64(page) != id {
		return errDamaged
	}
	return w.node(page, offset, depth)
}

func (w *walker) node(page []byte, offset int64, depth int) (err error) {
	if len(page) < headerBytes {
		return errDamaged
	}
	kind, count := order.Uint16(page[8:]), int(order.Uint16(page[10:]))
	if kind != leafPage && kind != branchPage || headerBytes+count*elementBytes > len(page) {
		return errDamaged
	}
	for at := headerBytes; at < headerBytes+count*elementBytes && err == nil; at += elementBytes {
		if kind == branchPage {
			err = w.page(order.Uint64(page[at+8:]), depth+1)
			continue
		}
		key := int64(at) + int64(order.Uint32(page[at+4:]))
		value := key + int64(order.Uint32(page[at+8:]))
		end := value + int64(order.Uint32(page[at+12:]))
		if end > int64(len(page)) {
			return errDamaged
		}
		err = w.visit(page[key:value], page[value:end], offset+value)
	}
	return err
}

func (f *File) raise(place []byte) error {
	if len(place) < placeBytes || place[8] != '_' {
		return errDamaged
	}
	f.Revision = max(f.Revision, int64(binary.BigEndian.Uint64(place)))
	return nil
}

func (f *File) checkVersion(place, value []byte, _ int64) error {
	var kv mvccpb.KeyValue
	if proto.Unmarshal(value, &kv) != nil || f.raise(place) != nil {
		return errDamaged
	}
	// A file without a checksum may have records that an import would refuse half-way.
	if isPut := len(place) == placeBytes && len(value) > 0; isPut && (len(kv.Key) == 0 || kv.Version < 1 || kv.CreateRevision < 1 ||
		kv.CreateRevision > kv.ModRevision || kv.ModRevision != int64(binary.BigEndian.Uint64(place))) {
		return errDamaged
	}
	return nil
}

// readProgress reads how far etcd has applied its log, and how far it has compacted its history.
func (f *File) readProgress(key, value []byte, _ int64) error {
	if string(key) == appliedKey && len(value) == 8 {
		f.Applied = binary.BigEndian.Uint64(value)
	}
	if string(key) != finishedKey && string(key) != scheduledKey {
		return nil
	}
	return f.raise(value)
}

func (f *File) readLease(_, value []byte, _ int64) error {
	var fields [4]int64
	for len(value) > 0 {
		field, kind, n := protowire.ConsumeField(value)
		if n < 0 {
			return errDamaged
		}
		if kind == protowire.VarintType && int(field) < len(fields) {
			number, _ := protowire.ConsumeVarint(value[1:])
			fields[field] = int64(number)
		}
		value = value[n:]
	}
	f.Leases = append(f.Leases, Lease{fields[1], fields[2], fields[3]})
	return nil
}

// Next returns the keys that exist at File.Revision, in order, and then nil.
func (f *File) Next() (*mvcc.KeyValue, error) {
	if !f.sorted {
		if err := f.sort(); err != nil {
			return nil, err
		}
	}
	for len(f.runs) > 0 {
		kv, deleted := f.runs[0].next, f.runs[0].deleted
		for len(f.runs) > 0 && bytes.Equal(f.runs[0].next.Key, kv.Key) {
			first := f.runs[0]
			f.runs = slices.Delete(f.runs, 0, 1)
			if err := f.advance(first); err != nil {
				return nil, err
			}
		}
		if !deleted {
			return &mvcc.KeyValue{Key: kv.Key, Value: kv.Value, Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version, Lease: kv.Lease}, nil
		}
	}
	return nil, nil
}

// sort makes the runs.
func (f *File) sort() error {
	f.sorted = true
	newest, size, runs := map[string]stored{}, 0, 0
	endRun := func() error {
		r := &run{number: runs, rest: make([]stored, 0, len(newest))}
		for _, key := range slices.Sorted(maps.Keys(newest)) {
			r.rest = append(r.rest, newest[key])
		}
		clear(newest)
		size, runs = 0, runs+1
		return f.advance(r)
	}
	err := f.walk(f.buckets[keyBucket], func(place, value []byte, offset int64) error {
		field, _, n := protowire.ConsumeTag(value)
		if field != 1 { // "etcdutl snapshot restore --bump-revision" adds a version without a key
			return nil
		}
		name, _ := protowire.ConsumeBytes(value[n:])
		before := len(newest)
		if newest[string(name)] = (stored{offset, int32(len(value)), len(place) != placeBytes}); len(newest) > before {
			size += bytesPerKey + len(name)
		}
		if size > f.windowBytes {
			return endRun()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return endRun()
}

// advance reads the next version of a run, and puts the run in its place, unless it has ended.
func (f *File) advance(r *run) (err error) {
	if len(r.rest) == 0 {
		return nil
	}
	at := r.rest[0]
	var value []byte
	if at.offset < 0 {
		value = f.buckets[keyBucket][bucketBytes+at.offset-inline:][:at.bytes]
	} else if value, err = f.read(at.offset, int64(at.bytes)); err != nil {
		return err
	}
	r.next, r.deleted, r.rest = new(mvccpb.KeyValue), at.deleted, r.rest[1:]
	if proto.Unmarshal(value, r.next) != nil {
		return errDamaged
	}
	place, _ := slices.BinarySearchFunc(f.runs, r, func(a, b *run) int {
		return cmp.Or(bytes.Compare(a.next.Key, b.next.Key), cmp.Compare(b.number, a.number))
	})
	f.runs = slices.Insert(f.runs, place, r)
	return nil
}
