package s3

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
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
		l.limit = new(int32(orderProof))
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
		l.token, l.startAfter, objects = nil, new(s.prefix+prefix+after), nil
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
	store             *Store
	prefix            string
	startAfter, token *string
	limit             *int32 // of the next page; nil is that of the store
	ended             bool
}

// next returns the next page. Each page has its own retries.
func (l *listing) next(ctx context.Context) (objects []Object, _ error) {
	s := l.store
	in := &awss3.ListObjectsV2Input{
		Bucket: &s.bucket, Prefix: new(s.prefix + l.prefix), StartAfter: l.startAfter, ContinuationToken: l.token, MaxKeys: l.limit,
		EncodingType: types.EncodingTypeUrl, // XML cannot hold every name
	}
	var page *awss3.ListObjectsV2Output
	err := s.retry(ctx, "list", l.prefix, func() (err error) {
		if page, err = s.client.ListObjectsV2(ctx, in, s.inRegion); err != nil {
			return err
		}
		token := aws.ToString(page.NextContinuationToken)
		switch {
		case page.Name == nil && page.IsTruncated == nil: // the library takes it for an empty folder
			return errors.New("the reply is no listing")
		case aws.ToBool(page.IsTruncated) && (token == "" || token == aws.ToString(l.token)):
			return final{errors.New("the store repeats a page of the listing")}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	l.startAfter, l.token, l.limit, l.ended = nil, page.NextContinuationToken, nil, !aws.ToBool(page.IsTruncated)
	for _, o := range page.Contents {
		key := aws.ToString(o.Key)
		if page.EncodingType == types.EncodingTypeUrl {
			if key, err = url.QueryUnescape(key); err != nil {
				return nil, fmt.Errorf("list %s: %w", s.Address(l.prefix), err)
			}
		}
		objects = append(objects, Object{strings.TrimPrefix(key, s.prefix), unquote(o.ETag), string(o.StorageClass), aws.ToInt64(o.Size), aws.ToTime(o.LastModified)})
	}
	return objects, nil
}
