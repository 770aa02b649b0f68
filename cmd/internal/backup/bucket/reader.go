package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"sort"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
)

const (
	// A read of a file also fetches the objects after it, up to these limits.
	aheadBytes, aheadObjects = 6 * pieceBytes, 32
	checkers                 = 8
)

// Reader reads the backups of one cluster, as they were when it listed them.
type Reader struct {
	place
	Cluster string
	Bases   []Base // oldest first
	Logs    []Log  // each ends later than the one before
	with    *seal.Identities

	fetching sync.WaitGroup
	mu       sync.Mutex
	window   map[string]*download // the object that was read last, and those after it
}

type download struct {
	done chan struct{}
	data []byte
	err  error
}

// Readers returns a Reader for each cluster, the latest first. At least one has a whole copy. Their
// Logs are not listed yet. The store's address may also be that of one cluster's place.
func Readers(ctx context.Context, store *s3.Store, with *seal.Identities) (readers []*Reader, err error) {
	m, err := readMarker(ctx, store)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Backward(m.Clusters) {
		readers = append(readers, &Reader{place: place{store, id + "/"}, Cluster: id, with: with})
	}
	if len(readers) == 0 {
		readers = append(readers, &Reader{place: place{store: store}, Cluster: path.Base(store.Address("")), with: with})
	}
	for _, r := range readers {
		if r.Bases, err = r.bases(ctx); err != nil {
			return nil, err
		}
	}
	switch {
	case slices.ContainsFunc(readers, func(r *Reader) bool { return len(r.Bases) > 0 }):
		return readers, nil
	case len(m.Clusters) > 0:
		return nil, errors.New("its first whole copy is not complete")
	}
	return nil, fmt.Errorf("there is no backup: %s is missing", store.Address(markerName))
}

// Address returns that of the cluster's place.
func (r *Reader) Address() string { return r.store.Address(r.dir) }

// ListLogs sets Logs to those that end with the entry from or a later one.
func (r *Reader) ListLogs(ctx context.Context, from uint64) error {
	var all []Log
	err := r.logs(ctx, from, func(l Log) bool {
		all = append(all, l)
		return true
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
	window, bytes := map[string]*download{}, int64(0)
	for _, o := range objects[:min(len(objects), aheadObjects)] {
		d := r.window[o.name]
		if d == nil {
			d = &download{done: make(chan struct{})}
			r.fetching.Go(func() {
				defer close(d.done)
				d.data, d.err = r.read(ctx, o, r.with)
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
func (r *Reader) Wait() { r.fetching.Wait() }

// Encrypted reports whether a listed log object or the last whole copy is encrypted.
func (r *Reader) Encrypted(ctx context.Context) bool {
	x, _ := r.readIndex(ctx, r.Bases[len(r.Bases)-1]) // Check reports the error
	return x.Keys != "" || slices.ContainsFunc(r.Logs, func(l Log) bool { return l.Object.encrypted })
}

// Check reads the pieces of all whole copies, each once, and returns the damage and the bases
// without any. It needs no key.
func (r *Reader) Check(ctx context.Context) (whole []Base, damage []string, err error) {
	sound := map[string]bool{}
	for _, b := range r.Bases {
		x, err := r.readIndex(ctx, b)
		if errors.Is(err, ErrDamaged) {
			damage = append(damage, err.Error())
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		var pieces []Object
		for _, f := range x.Files {
			pieces = append(pieces, f.Pieces...)
		}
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

// Holes describes the places where log objects are missing. A gap, after which the log has begun
// anew, is no hole.
func (r *Reader) Holes() (damage []string) {
	for i, l := range r.Logs {
		have := max(l.Start, r.Bases[0].Index)
		if i > 0 {
			have = max(have, r.Logs[i-1].Last)
		}
		if l.First > have+1 {
			damage = append(damage, fmt.Sprintf("%v: %s lacks the objects with the entries %d to %d", ErrDamaged, r.store.Address(r.dir+logPrefix), have+1, l.First-1))
		}
	}
	return damage
}

// Verify compares objects with the checksums in their names, and returns the damage of each, or
// nil.
func (r *Reader) Verify(ctx context.Context, objects []Object) (faults []error, _ error) {
	faults = make([]error, len(objects))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(checkers)
	for i, o := range objects {
		group.Go(func() error {
			_, err := r.fetch(ctx, o)
			if errors.Is(err, ErrDamaged) {
				faults[i], err = err, nil
			}
			return err
		})
	}
	return faults, group.Wait()
}
