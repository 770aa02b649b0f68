package s3

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// orderProof is how many names in order show that a store sorts a listing. They are in order by
	// chance once in 10^18 times.
	orderProof = 20
	// tieringAge is that at which Intelligent-Tiering may archive an object. A listing does not show
	// whether it has.
	tieringAge = 90 * 24 * time.Hour
	// tieringMargin is how long before that a new backup stops using the object.
	tieringMargin = 10 * 24 * time.Hour
)

// Object is an entry of a listing.
type Object struct {
	Name, ETag, Class string
	Size              int64
	Modified          time.Time
}

// Archived reports whether the storage class may keep a restore from reading the object.
func (o Object) Archived() bool { return o.archivedWithin(0) }

// ArchivedSoon is like Archived, for a restore in the next days.
func (o Object) ArchivedSoon() bool { return o.archivedWithin(tieringMargin) }

func (o Object) archivedWithin(d time.Duration) bool {
	return o.Class == "GLACIER" || o.Class == "DEEP_ARCHIVE" || o.Class == "INTELLIGENT_TIERING" && time.Since(o.Modified)+d > tieringAge
}

// List calls visit for the objects whose names begin with prefix+after or a later text with that
// prefix, in the order of the names, until visit returns false.
//
// Some stores list in another order, and would then skip the wrong names. So each listing begins
// with the first names. Unless these are in order, List reads all names, and sorts them.
func (s *Store) List(ctx context.Context, prefix, after string, visit func(Object) bool) error {
	byName := func(a, b Object) int { return strings.Compare(a.Name, b.Name) }
	l := &listing{store: s, prefix: prefix}
	if after != "" { // the first names mostly serve only as the proof
		l.limit = orderProof
	}
	var objects []Object
	for !l.ended && (len(objects) < orderProof || !slices.IsSortedFunc(objects, byName)) {
		page, err := l.next(ctx)
		if err != nil {
			return err
		}
		objects = append(objects, page...)
	}
	slices.SortFunc(objects, byName)
	if !l.ended && objects[len(objects)-1].Name < prefix+after {
		l.token, l.startAfter, objects = "", s.prefix+prefix+after, nil
	}
	for last := ""; ; {
		for _, o := range objects {
			if o.Name < last {
				return fmt.Errorf("list %s: the store sorts only a part of the names, so its listings cannot be trusted", s.Address(prefix))
			}
			wanted := o.Name != last && o.Name >= prefix+after
			if wanted && !visit(o) {
				return nil
			}
			last = o.Name
		}
		if l.ended {
			return nil
		}
		var err error
		if objects, err = l.next(ctx); err != nil {
			return err
		}
	}
}

// listing is a position in the pages of a listing. It never has both startAfter and token, because
// some stores refuse that.
type listing struct {
	store                     *Store
	prefix, startAfter, token string
	limit                     int // of the next page; 0 is that of the store
	ended                     bool
}

// next returns the next page. Each page has its own retries.
func (l *listing) next(ctx context.Context) (objects []Object, _ error) {
	var page minio.ListBucketV2Result
	err := l.store.retry(ctx, "list", l.prefix, func() (err error) {
		page, err = l.request(ctx)
		if err == nil && page.IsTruncated && page.NextContinuationToken == l.token {
			return final{errors.New("the store repeats a page of the listing")}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	l.startAfter, l.token, l.limit, l.ended = "", page.NextContinuationToken, 0, !page.IsTruncated
	for _, o := range page.Contents {
		objects = append(objects, Object{strings.TrimPrefix(o.Key, l.store.prefix), strings.Trim(o.ETag, `"`), o.StorageClass, o.Size, o.LastModified})
	}
	return objects, nil
}

// request asks for one page. The library's call takes no context, so an interrupted request goes on
// in the background until its reply or the timeout.
func (l *listing) request(ctx context.Context) (minio.ListBucketV2Result, error) {
	var page minio.ListBucketV2Result
	done := make(chan error, 1)
	go func() {
		var err error
		page, err = l.store.core.ListObjectsV2(l.store.bucket, l.store.prefix+l.prefix, l.startAfter, l.token, "", l.limit)
		done <- err
	}()
	select {
	case err := <-done:
		return page, err
	case <-ctx.Done():
		return minio.ListBucketV2Result{}, ctx.Err()
	}
}
