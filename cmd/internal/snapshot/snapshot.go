// Package snapshot reads the keys of a running cluster as they were at one moment, for list and
// export. Its memory does not grow with the number of keys, nor with the changes during the read.
//
//	s, err := snapshot.Take(ctx, sdk, snapshot.Options{Prefixes: []string{"app/"}, Values: true})
//	defer s.Close()
//	err = s.Each(ctx, func(k snapshot.Key) error { … })
//
// Each page of RANGE shows a moment of its own. Take also reads every change from the first of
// these moments to the last. A key is then either as its last change has left it, or has been the
// same all the time. Take reads the changes after each page, because the cluster's log would not
// keep them during a long read.
//
// A listing with a separator skips the keys inside the folders. If one of those is deleted during a
// listing of several pages, it reads them all. The length of a collection, and the value of a
// string in chunks that keeps changing, may be newer than the snapshot.
//
// With keys of 16 bytes and values of 32, from one node on the same Linux machine with 2 cores, the
// peak memory (RSS) was:
//
//	                                        1 million keys   10 million keys
//	raftcask list                           66 MiB           65 MiB
//	raftcask export - --format jsonl        69 MiB           73 MiB
//	the same, with 2 million changes        103 MiB
//
// Files: details.go reads what a page lacks, changes.go follows the changes, and spool.go keeps
// pages and changes on disk, and merges them.
package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/client"
)

const (
	// pageKeys is the highest COUNT of RANGE and CHANGES.
	pageKeys = 10_000
	// maxAttempts is how often Take begins, if the log moves on faster than it reads.
	maxAttempts = 3
)

// Options says what Take reads. The zero value reads the names of all keys of database 0.
type Options struct {
	Database int      // the one that the client uses
	Prefixes []string // they may overlap; none means all keys
	// Separator makes folders, as in client.RangeOptions. It needs exactly one prefix.
	Separator string
	Values    bool           // read the values and the types
	Details   bool           // read the expiry times, flags and leases; it needs Values
	Progress  func(keys int) // if set, it is told the number of keys of each page
}

// Key is a key, or a folder, which has only a name.
type Key struct {
	Name     string
	Revision int64
	Type     string // as TYPE answers; "" without Options.Values
	Value    []byte // nil unless the type is string

	ExpiresMillis int64  // a Unix time; 0: never
	Flags         uint64 // as in Consul
	Lease         string // its id, or ""
}

// Snapshot is the result of Take. It belongs to one goroutine.
type Snapshot struct {
	Options
	sdk     *client.Client
	spool   spool
	cursor  int64 // the spool has all changes up to this revision
	flushed bool  // all keys were deleted, so the changes alone have those that exist
	// allKeys says that the pages have the keys inside the folders. Otherwise RANGE skips those,
	// which is much faster.
	allKeys bool
}

// errFolderShrank means that a key was deleted in a folder whose other keys were not read.
var errFolderShrank = errors.New("a folder may have become empty")

// Take reads the keys. The caller must close the result.
func Take(ctx context.Context, sdk *client.Client, o Options) (*Snapshot, error) {
	o.Prefixes = outermost(o.Prefixes)
	allKeys := o.Separator == ""
	for attempts := 1; ; attempts++ {
		s := &Snapshot{Options: o, sdk: sdk, allKeys: allKeys}
		err := s.read(ctx)
		if err == nil {
			return s, nil
		}
		s.Close()
		switch {
		case errors.Is(err, errFolderShrank):
			allKeys = true
		case !errors.Is(err, client.ErrTooOld):
			return nil, err
		case attempts >= maxAttempts:
			return nil, errors.New("the cluster drops its log faster than the changes can be read: try again when there are fewer writes, or raise --trailing-bytes")
		}
	}
}

// Each passes the keys to visit in order, until that returns an error.
func (s *Snapshot) Each(ctx context.Context, visit func(Key) error) error {
	lastFolder := ""
	return s.spool.eachKey(func(k Key) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if folder := s.folderOf(k.Name); folder != "" {
			if folder == lastFolder {
				return nil
			}
			lastFolder = folder
			return visit(Key{Name: folder})
		}
		if k.Type == "string" && k.Value == nil {
			if err := s.readBitmap(ctx, &k); err != nil {
				return err
			}
		}
		return visit(k)
	})
}

// Close frees the temporary file.
func (s *Snapshot) Close() { s.spool.close() }

// outermost returns, in order, the prefixes that no other one covers. No prefix means all keys.
func outermost(prefixes []string) (outer []string) {
	for _, prefix := range slices.Sorted(slices.Values(prefixes)) {
		if outer == nil || !strings.HasPrefix(prefix, outer[len(outer)-1]) {
			outer = append(outer, prefix)
		}
	}
	if outer == nil {
		return []string{""}
	}
	return outer
}

func (s *Snapshot) read(ctx context.Context) error {
	o := client.RangeOptions{Count: pageKeys, NoValues: !s.Values}
	if !s.allKeys {
		o.Separator = s.Separator
	}
	first, readLater := true, false
	for _, prefix := range s.Prefixes {
		for page, err := range s.sdk.Pages(ctx, prefix, o) {
			if err != nil {
				return err
			}
			if first {
				s.cursor, first = page.Revision, false
			}
			if readLater, err = s.addPage(ctx, page); err != nil {
				return err
			}
			if err := s.follow(ctx, page.Revision); err != nil || s.flushed {
				return err
			}
		}
	}
	if !readLater {
		return nil
	}
	now, err := s.sdk.Range(ctx, s.Prefixes[0], client.RangeOptions{Count: 1, NoValues: true})
	if err != nil {
		return err
	}
	return s.follow(ctx, now.Revision)
}

// addPage spools a page. It reports whether it has read anything that may be newer than the page.
func (s *Snapshot) addPage(ctx context.Context, page client.Page) (readLater bool, _ error) {
	keys := make([]Key, len(page.Entries))
	var incomplete []*Key
	for i, e := range page.Entries {
		k := &keys[i]
		*k = Key{Name: e.Key, Revision: e.Revision, Value: e.Value}
		if !s.Values || s.folderOf(k.Name) != "" {
			k.Value = nil
			continue
		}
		if k.Value != nil {
			k.Type = "string"
		}
		if s.Details || k.Type == "" {
			incomplete = append(incomplete, k)
		}
	}
	if err := complete(ctx, s.sdk, s.Options, incomplete); err != nil {
		return false, err
	}
	if s.Progress != nil {
		s.Progress(len(keys))
	}
	keys = slices.DeleteFunc(keys, func(k Key) bool { return k.Type == gone })
	return incomplete != nil, s.spool.addPage(keys)
}

// folderOf returns the folder in which a key appears, or "".
func (s *Snapshot) folderOf(key string) string {
	if s.Separator == "" {
		return ""
	}
	_, inside, found := strings.Cut(key[len(s.Prefixes[0]):], s.Separator)
	if !found {
		return ""
	}
	return key[:len(key)-len(inside)]
}

// readBitmap reads a long bitmap that has changed again after its last event, which then has no
// value. So this value is newer than the snapshot.
func (s *Snapshot) readBitmap(ctx context.Context, k *Key) (err error) {
	k.Value, k.Revision, err = s.sdk.GetRevision(ctx, k.Name)
	if err != nil {
		return fmt.Errorf("the bitmap %.100q has changed during the read, and cannot be read again: %w", k.Name, err)
	}
	return nil
}
