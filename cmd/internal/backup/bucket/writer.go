package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// deleters is how many objects are deleted at a time. A day has up to 86,400 log objects.
const deleters = 16

// ErrOtherCluster means that the bucket holds the backups of an unrelated cluster.
var ErrOtherCluster = errors.New("it holds the backup of another cluster")

// Writer writes the backups of one cluster. After Join, one goroutine may write the log, while
// another one adds and removes whole copies. The Writer holds the lock, so it lists the bucket only
// when it has work to do.
type Writer struct {
	place
	lock   *s3.Lock
	to     *seal.Recipients
	marker marker

	bases    []Base
	lastKeys string // the fingerprint in the last base
	littered bool   // there may be objects that no base needs

	mu  sync.Mutex
	end *Log // the last log object; nil unless this process follows the log
}

// NewWriter takes the lock. It refuses to go on without encryption where that was used.
func NewWriter(ctx context.Context, store *s3.Store, to *seal.Recipients) (_ *Writer, err error) {
	w := &Writer{place: place{store: store}, to: to}
	if w.lock, err = store.Lock(ctx); err != nil {
		return nil, err
	}
	if w.marker, err = readMarker(ctx, store); err == nil {
		err = cmp.Or(w.checkEncryption(), w.checkPrefix(ctx))
	}
	if err != nil {
		_ = w.Close(ctx) // the first error is the one to report
		return nil, err
	}
	return w, nil
}

func (w *Writer) checkEncryption() error {
	if (w.marker.Encrypted || w.lastKeys != "") && w.to.Fingerprint() == "" {
		return errors.New("the backup there is encrypted, and is never continued without encryption: give --encrypt-to")
	}
	return nil
}

// checkPrefix refuses the place of a cluster. A backup there would not know of the lock and the
// encryption above it, and would hide the cluster's own backups.
func (w *Writer) checkPrefix(ctx context.Context) error {
	bases, err := w.place.bases(ctx)
	if len(bases) > 0 {
		return errors.New("this is the folder of one cluster's backups: leave the last part of the address out")
	}
	return err
}

// Close releases the lock.
func (w *Writer) Close(ctx context.Context) error { return w.lock.Release(ctx) }

// LastNode returns the address that the last whole copy came from, or "" if that is not known.
func (w *Writer) LastNode(ctx context.Context) string {
	if len(w.marker.Clusters) == 0 {
		return ""
	}
	p := place{w.store, w.marker.Clusters[len(w.marker.Clusters)-1] + "/"}
	bases, _ := p.bases(ctx) // Join meets the error again
	if len(bases) == 0 {
		return ""
	}
	x, _ := p.readIndex(ctx, bases[len(bases)-1])
	return x.Node
}

// Join chooses the place of a cluster whose log has reached the entry applied. Besides the first
// cluster, only restored and recovered ones get a place. Otherwise a cluster that has lost its data
// and begun anew would supply the latest backup. A keep of 0 leaves the retention as it is.
func (w *Writer) Join(ctx context.Context, cluster string, applied uint64, keep time.Duration) (err error) {
	if !clusterID.MatchString(cluster) {
		return fmt.Errorf("%.80q is not the id of a cluster", cluster)
	}
	m := w.marker
	if !slices.Contains(m.Clusters, cluster) && applied < keyspace.SkippedIndexes {
		for _, other := range m.Clusters {
			bases, err := place{w.store, other + "/"}.bases(ctx)
			if err != nil {
				return err
			}
			if len(bases) > 0 {
				return fmt.Errorf("%w, %q, and this one was not restored: back up to another prefix", ErrOtherCluster, other)
			}
		}
	}
	w.dir = cluster + "/"
	if w.bases, err = w.place.bases(ctx); err != nil {
		return err
	}
	if n := len(w.bases); n > 0 {
		x, err := w.readIndex(ctx, w.bases[n-1])
		if err != nil && !errors.Is(err, ErrDamaged) { // the next base makes up for a damaged one
			return err
		}
		w.lastKeys = x.Keys
	}
	if err := w.checkEncryption(); err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(m.Clusters), func(id string) bool { return id == cluster })
	w.marker = marker{Format: format, Clusters: append(others, cluster), Encrypted: w.to.Fingerprint() != "", Keep: cmp.Or(keep, m.Keep)}
	text, _ := json.Marshal(w.marker) // these types always encode
	_, err = w.store.Put(ctx, markerName, append(text, '\n'))
	return err
}

// Keep returns the retention that was given last, or 0.
func (w *Writer) Keep() time.Duration { return w.marker.Keep }

// Address returns that of the cluster's place.
func (w *Writer) Address() string { return w.store.Address(w.dir) }

// Bases returns the whole copies, oldest first.
func (w *Writer) Bases() []Base { return w.bases }

// HasNewKeys reports whether the last base is encrypted to other keys than the next one will be.
func (w *Writer) HasNewKeys() bool { return w.lastKeys != w.to.Fingerprint() }

// ResumeLog finds the last log object.
func (w *Writer) ResumeLog(ctx context.Context) error {
	visit := func(l Log) bool {
		w.setEnd(l)
		return true
	}
	if n := len(w.bases); n > 0 { // mostly this saves the listing of all earlier days
		if err := w.logs(ctx, w.bases[n-1].Index, visit); err != nil || w.end != nil {
			return err
		}
	}
	return w.logs(ctx, 0, visit)
}

// End returns the last log object.
func (w *Writer) End() (_ Log, exists bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.end == nil {
		return Log{}, false
	}
	return *w.end, true
}

func (w *Writer) setEnd(l Log) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.end = &l
}

// AddLog stores the records that l describes. It overwrites them.
func (w *Writer) AddLog(ctx context.Context, l Log, records []byte) error {
	sealed, _, err := w.to.Seal(records, nil)
	if err != nil {
		return err
	}
	l.Object = nameOf(logPrefix+l.stem(), len(records), sealed, w.to)
	if _, err := w.store.Put(ctx, w.dir+l.Object.name, sealed); err != nil {
		return err
	}
	w.setEnd(l)
	return nil
}

func nameOf(stem string, length int, sealed []byte, to *seal.Recipients) Object {
	name := fmt.Sprintf("%s-%d-%d-%08x.zst", stem, length, len(sealed), crc32.Checksum(sealed, castagnoli))
	if to.Fingerprint() != "" {
		name += ".age"
	}
	o, _ := parseObject(name) // no caller has more than s3.MaxObjectBytes
	return o
}

// Prune removes the oldest n bases, and then all that the others do not need. It also renews the
// lock, so call it at least once a minute.
func (w *Writer) Prune(ctx context.Context, n int) error {
	if n == 0 && !w.littered {
		return w.lock.Hold(ctx)
	}
	if err := w.lock.Confirm(ctx); err != nil {
		return err
	}
	for w.littered = true; n > 0; n-- {
		if err := w.store.Delete(ctx, w.dir+w.bases[0].object.name); err != nil {
			return err
		}
		w.bases = w.bases[1:]
	}
	err := w.pruneLog(ctx)
	if err == nil {
		err = w.prunePieces(ctx)
	}
	w.littered = err != nil && !errors.Is(err, ErrDamaged)
	return err
}

func (w *Writer) pruneLog(ctx context.Context) error {
	end, following := w.End()
	return w.deleteAll(ctx, func(ctx context.Context, remove func(Object)) error {
		return w.logs(ctx, 0, func(l Log) bool {
			old := l.Last <= w.bases[0].Index && (!following || l.Last < end.Last)
			if old {
				remove(l.Object)
			}
			return old
		})
	})
}

// prunePieces deletes nothing while an index is damaged, because that may need any piece.
func (w *Writer) prunePieces(ctx context.Context) error {
	bases, err := w.place.bases(ctx) // an index may have arrived though its write has failed
	if err != nil {
		return err
	}
	if !slices.Contains(bases, w.bases[len(w.bases)-1]) {
		return errors.New("the store's listing lacks the last whole copy")
	}
	needed := map[string]bool{}
	for _, b := range bases {
		x, err := w.readIndex(ctx, b)
		if err != nil {
			return err
		}
		for _, f := range x.Files {
			for _, piece := range f.Pieces {
				needed[piece.name] = true
			}
		}
	}
	return w.deleteAll(ctx, func(ctx context.Context, remove func(Object)) error {
		var litter []Object
		err := w.pieces(ctx, func(_ position, o Object, _ s3.Object) {
			if !needed[o.name] {
				litter = append(litter, o)
			}
		})
		if err != nil {
			return err
		}
		// If another writer has taken over, the listing may have the pieces of its unfinished copy.
		if err := w.lock.Confirm(ctx); err != nil {
			return err
		}
		for _, o := range litter {
			remove(o)
		}
		return nil
	})
}

// deleteAll deletes the objects that find passes to remove.
func (w *Writer) deleteAll(ctx context.Context, find func(ctx context.Context, remove func(Object)) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(deleters)
	err := find(ctx, func(o Object) {
		group.Go(func() error { return w.store.Delete(ctx, w.dir+o.name) })
	})
	return cmp.Or(group.Wait(), err)
}
