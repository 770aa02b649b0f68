package rig

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// MemoryS3 is a mock of one bucket, for virtual time and for more objects than a disk would like.
// It checks no signatures and no conditions. The zero value is an empty bucket.
type MemoryS3 struct {
	// PageSize is the length of a listing's page. The default is 1,000.
	PageSize int
	// Order sorts a listing. The default is the order of the names. Set it before the first write.
	Order func(a, b string) int

	mu      sync.Mutex
	names   []string // in Order
	objects map[string]*memoryObject
}

type memoryObject struct {
	data          []byte
	etag, archive string
	modified      time.Time
}

// Put writes an object.
func (s *MemoryS3) Put(name string, data []byte) (etag string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects == nil {
		s.objects = map[string]*memoryObject{}
	}
	if i, found := s.findLocked(name); !found {
		s.names = slices.Insert(s.names, i, name)
	}
	etag = fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(data))
	s.objects[name] = &memoryObject{data: data, etag: etag, modified: time.Now().UTC()}
	return etag
}

// Delete removes an object, and returns its contents.
func (s *MemoryS3) Delete(name string) (data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, found := s.findLocked(name); found {
		s.names, data = slices.Delete(s.names, i, i+1), s.objects[name].data
		delete(s.objects, name)
	}
	return data
}

// Archive moves an object to a storage class in which it cannot be read.
func (s *MemoryS3) Archive(name, class string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[name].archive = class
}

// Names returns the names that contain a text.
func (s *MemoryS3) Names(part string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return !strings.Contains(name, part) })
}

func (s *MemoryS3) findLocked(name string) (int, bool) {
	if s.Order != nil {
		return slices.BinarySearchFunc(s.names, name, s.Order)
	}
	return slices.BinarySearch(s.names, name)
}

// ServeHTTP answers a request that has the bucket's name in its path.
func (s *MemoryS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch _, name, _ := strings.Cut(r.URL.Path[1:], "/"); {
	case name == "":
		fmt.Fprint(w, s.list(r.URL.Query()))
	case r.Method == http.MethodPut:
		if data, err := io.ReadAll(r.Body); err == nil {
			w.Header().Set("ETag", s.Put(name, data))
		}
	case r.Method == http.MethodDelete:
		s.Delete(name)
		w.WriteHeader(http.StatusNoContent)
	default:
		status, body := s.get(name, w.Header())
		w.WriteHeader(status)
		_, _ = w.Write(body) // the client may have gone
	}
}

func (s *MemoryS3) get(name string, h http.Header) (status int, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.objects[name]
	switch {
	case o == nil:
		return http.StatusNotFound, []byte("<Error><Code>NoSuchKey</Code></Error>")
	case o.archive != "":
		return http.StatusForbidden, []byte("<Error><Code>InvalidObjectState</Code></Error>")
	}
	h.Set("ETag", o.etag)
	h.Set("Last-Modified", o.modified.Format(http.TimeFormat))
	return http.StatusOK, o.data
}

func (s *MemoryS3) list(query url.Values) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	prefix, after, names := query.Get("prefix"), cmp.Or(query.Get("continuation-token"), query.Get("start-after")), s.names
	if after != "" || s.Order == nil {
		i, _ := s.findLocked(max(prefix, after))
		names = names[i:]
	}
	var page strings.Builder
	left := cmp.Or(s.PageSize, 1000)
	if limit, err := strconv.Atoi(query.Get("max-keys")); err == nil {
		left = min(left, limit)
	}
	for _, name := range names {
		matches := strings.HasPrefix(name, prefix)
		if !matches && s.Order == nil {
			break
		}
		if !matches || name == after {
			continue
		}
		o := s.objects[name]
		fmt.Fprintf(&page, "<Contents><Key>%s</Key><ETag>%s</ETag><Size>%d</Size><StorageClass>%s</StorageClass><LastModified>%s</LastModified></Contents>",
			name, o.etag, len(o.data), cmp.Or(o.archive, "STANDARD"), o.modified.Format(time.RFC3339))
		if left--; left == 0 {
			fmt.Fprintf(&page, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", name)
			break
		}
	}
	return "<ListBucketResult><Name>bucket</Name>" + page.String() + "</ListBucketResult>"
}
