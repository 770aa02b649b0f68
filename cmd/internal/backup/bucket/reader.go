package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
)

const (
	// A read of a file also fetches the objects after it, up to these limits.
	aheadBytes, aheadObjects = 6 * pieceBytes, s3.Connections
	// checkBytes is how much Verify downloads at a time.
	checkBytes = 8 * pieceBytes
)

// Reader reads the backups of one cluster, as they were when it listed them.
type Reader struct {
	*Cluster
	Logs  []Log // each ends later than the one before
	with  *seal.Identities
	sound map[string]bool // the pieces that Check has read
	// The objects and bytes that were downloaded, and those that are expected.
	objects, bytes, allObjects, allBytes atomic.Int64

	fetching sync.WaitGroup
	mu       sync.Mutex
	window   map[string]*download // the object that was read last, and those after it
}

type download struct {
	done chan struct{}
	data []byte
	err  error
}

// Open returns the clusters below an address, which may also be that of one cluster's place. Line
// has one cluster: Open refuses an ambiguous address. If there are several, each End includes the
// log.
func Open(ctx context.Context, source Source) (*Prefix, error) {
	m, markerErr := readMarker(ctx, source)
	if markerErr != nil && !errors.Is(markerErr, errMarker) && !errors.Is(markerErr, s3.ErrArchived) {
		return nil, markerErr
	}
	if markerErr != nil || len(m.Clusters) == 0 {
		c, err := readCluster(ctx, place{source: source}, filepath.Base(source.Address("")), marker{})
		switch {
		case err != nil:
			return nil, err
		case len(c.Bases) > 0:
			c.record.Copies = nil
			return resolveOwner([]*Cluster{c}), nil
		case m.Format == 0 || markerErr != nil:
			return nil, cmp.Or(markerErr, fmt.Errorf("there is no backup: %s is missing", source.Address(markerName)))
		}
	}
	p, err := readPrefix(ctx, source, m)
	if err != nil {
		return nil, err
	}
	if len(p.Line) == 0 {
		return nil, errors.New("its first whole copy is not complete")
	}
	if err := p.ambiguity(); err != nil || len(p.All) == 1 {
		return p, err
	}
	for _, c := range p.All {
		if err := c.FindEnd(ctx); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Reader returns a Reader whose Logs are not listed yet.
func (c *Cluster) Reader(with *seal.Identities) *Reader {
	return &Reader{Cluster: c, with: with, sound: map[string]bool{}}
}

// Refresh lists the whole copies again if the oldest one has been pruned, and reports whether it
// has.
func (r *Reader) Refresh(ctx context.Context) (pruned bool) {
	bases, err := r.bases(ctx)
	if err != nil || len(bases) == 0 || bases[0] == r.Bases[0] {
		return false
	}
	r.Bases = bases
	return true
}

// ListLogs sets Logs to those that end with the entry from or a later one, up to the first for which
// isLast is true.
func (r *Reader) ListLogs(ctx context.Context, from uint64, isLast func(Log) bool) error {
	var all []Log
	err := r.logs(ctx, from, func(l Log) bool {
		all = append(all, l)
		return !isLast(l)
	})
	slices.SortFunc(all, func(a, b Log) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Last, a.Last)) })
	r.Logs = all[:0]
	for _, l := range all {
		if n := len(r.Logs); n == 0 || l.Last > r.Logs[n-1].Last {
			r.Logs = append(r.Logs, l)
		}
	}
	return err
}

// ExpectBase begins the count of a download with a whole copy. It returns the damage that a listing
// shows.
func (r *Reader) ExpectBase(ctx context.Context, b Base) error {
	for _, count := range []*atomic.Int64{&r.objects, &r.bytes, &r.allObjects, &r.allBytes} {
		count.Store(0)
	}
	x, err := r.readIndex(ctx, b)
	if err != nil {
		return err
	}
	listed, err := r.listPieces(ctx)
	if err != nil {
		return err
	}
	var suspects []Object
	for _, o := range x.pieces() {
		r.expect(o)
		if o.isSuspect(listed[o.name].listed) {
			suspects = append(suspects, o)
		}
	}
	return r.try(ctx, suspects)
}

// ExpectLogs adds log objects to the download. It returns the damage that their listing has shown,
// or that a key is missing.
func (r *Reader) ExpectLogs(ctx context.Context, logs []Log) error {
	var suspects []Object
	for _, l := range logs {
		r.expect(l.Object)
		if l.suspect {
			suspects = append(suspects, l.Object)
		}
	}
	if err := r.try(ctx, suspects); err != nil || len(logs) == 0 {
		return err
	}
	_, err := r.read(ctx, logs[len(logs)-1].Object, r.with) // its key may be newer than the base's
	return err
}

func (r *Reader) expect(o Object) {
	r.allObjects.Add(1)
	r.allBytes.Add(o.size)
}

// try reads a few suspects. An archived object that was brought back is still listed as archived.
func (r *Reader) try(ctx context.Context, suspects []Object) error {
	const samples = 8
	for i := 0; i < len(suspects); i += 1 + len(suspects)/samples {
		if _, err := r.fetch(ctx, suspects[i]); err != nil {
			return err
		}
	}
	return nil
}

// Downloaded returns what has been read. An object that was read twice counts twice.
func (r *Reader) Downloaded() (objects, bytes int64) { return r.objects.Load(), r.bytes.Load() }

// Expected returns the sums of ExpectBase and ExpectLogs.
func (r *Reader) Expected() (objects, bytes int64) { return r.allObjects.Load(), r.allBytes.Load() }

func (r *Reader) count(o Object) {
	r.objects.Add(1)
	r.bytes.Add(o.size)
}

// Files returns the files of a whole copy.
func (r *Reader) Files(ctx context.Context, b Base) ([]File, error) {
	x, err := r.readIndex(ctx, b)
	return x.Files, err
}

// Joined is a file that consists of objects. It is fast only for reads in order.
type Joined struct {
	reader  *Reader
	ctx     context.Context
	objects []Object
	ends    []int64 // the offset after each object
}

// Join returns the file that consists of these objects. ctx ends its reads.
func (r *Reader) Join(ctx context.Context, objects []Object) *Joined {
	j := &Joined{reader: r, ctx: ctx, objects: objects}
	for _, o := range objects {
		j.ends = append(j.ends, j.Size()+o.Length)
	}
	return j
}

// Size returns the length of the file.
func (j *Joined) Size() int64 {
	if len(j.ends) == 0 {
		return 0
	}
	return j.ends[len(j.ends)-1]
}

// ReadAt implements io.ReaderAt.
func (j *Joined) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		i := sort.Search(len(j.ends), func(i int) bool { return j.ends[i] > offset })
		if i == len(j.ends) {
			return n, io.EOF
		}
		wanted := j.objects[i:]
		if offset == 0 && len(p) <= headBytes { // the engine checks the headers of all segments first
			wanted = wanted[:1]
		}
		d := j.reader.slide(j.ctx, wanted)
		if <-d.done; d.err != nil {
			return n, d.err
		}
		copied := copy(p[n:], d.data[offset-(j.ends[i]-j.objects[i].Length):])
		n, offset = n+copied, offset+int64(copied)
	}
	return n, nil
}

// slide moves the window to the first objects, and returns the download of the first.
func (r *Reader) slide(ctx context.Context, objects []Object) *download {
	r.mu.Lock()
	defer r.mu.Unlock()
	window, bytes := make(map[string]*download, len(r.window)), int64(0)
	for _, o := range objects[:min(len(objects), aheadObjects)] {
		d := r.window[o.name]
		if d == nil {
			d = &download{done: make(chan struct{})}
			r.fetching.Go(func() {
				defer close(d.done)
				d.data, d.err = r.read(ctx, o, r.with)
				r.count(o)
			})
		}
		window[o.name] = d
		if bytes += o.Length; bytes >= aheadBytes {
			break
		}
	}
	r.window = window
	return window[objects[0].name]
}

// Wait returns when all downloads have ended. End their context first.
func (r *Reader) Wait() {
	r.fetching.Wait()
	r.window = nil
}

// Encrypted reports whether a listed log object or the last whole copy is encrypted.
func (r *Reader) Encrypted(ctx context.Context) bool {
	x, _ := r.readIndex(ctx, r.Bases[len(r.Bases)-1]) // Check reports the error
	return x.Keys != "" || slices.ContainsFunc(r.Logs, func(l Log) bool { return l.Object.encrypted })
}

// Check reads the pieces of all whole copies, each once, and returns the damage and the bases
// without any. It needs no key.
func (r *Reader) Check(ctx context.Context) (whole []Base, damage []string, err error) {
	sound := r.sound
	maps.DeleteFunc(sound, func(_ string, ok bool) bool { return !ok }) // a second call reports them again
	for _, b := range r.Bases {
		x, err := r.readIndex(ctx, b)
		if errors.Is(err, ErrDamaged) {
			damage = append(damage, err.Error())
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		pieces := x.pieces()
		fresh := slices.DeleteFunc(slices.Clone(pieces), func(o Object) bool { _, seen := sound[o.name]; return seen })
		faults, err := r.Verify(ctx, fresh)
		if err != nil {
			return nil, nil, err
		}
		for i, fault := range faults {
			if sound[fresh[i].name] = fault == nil; fault != nil {
				damage = append(damage, fault.Error())
			}
		}
		if !slices.ContainsFunc(pieces, func(o Object) bool { return !sound[o.name] }) {
			whole = append(whole, b)
		}
	}
	return whole, damage, nil
}

// Holes describes the places after an entry where log objects are missing. A gap, after which the
// log has begun anew, is no hole.
func (r *Reader) Holes(after uint64) (damage []string) {
	for i, l := range r.Logs {
		have := max(l.Start, after)
		if i > 0 {
			have = max(have, r.Logs[i-1].Last)
		}
		if l.First > have+1 {
			damage = append(damage, r.hole(have+1, l.First-1).Error())
		}
	}
	return damage
}

// Verify compares objects with the checksums in their names, and returns the damage of each, or
// nil.
func (r *Reader) Verify(ctx context.Context, objects []Object) (faults []error, _ error) {
	faults = make([]error, len(objects))
	group, ctx := errgroup.WithContext(ctx)
	largest := int64(checkBytes / s3.Connections)
	for _, o := range objects {
		largest = max(largest, min(o.size, pieceBytes))
	}
	group.SetLimit(int(checkBytes / largest))
	for i, o := range objects {
		group.Go(func() error {
			_, err := r.fetch(ctx, o)
			r.count(o)
			if errors.Is(err, ErrDamaged) {
				faults[i], err = err, nil
			}
			return err
		})
	}
	return faults, group.Wait()
}
