package frometcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/api/etcd/snapshot"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// isSnapshot does not open a pipe, whose first bytes would then be missing.
func isSnapshot(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // it was only read
	head := make([]byte, snapshot.HeadBytes)
	_, err = io.ReadFull(file, head)
	return err == nil && snapshot.Is(head)
}

// saved is a snapshot as a source.
type saved struct {
	file     *os.File
	contents *snapshot.File
	byID     map[int64]snapshot.Lease
}

func openSnapshot(name string) (source, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	s := &saved{file: file, byID: map[int64]snapshot.Lease{}}
	info, err := file.Stat()
	if err == nil {
		s.contents, err = snapshot.Open(file, info.Size())
	}
	if err == nil {
		err = checkLog(name, s.contents.Applied)
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("no key is taken from the snapshot %s: %w", name, err)
	}
	for _, l := range s.contents.Leases {
		s.byID[l.ID] = l
	}
	return s, nil
}

// checkLog refuses a file in a member's folder snap, if the member's log has later writes. The keys
// are not copied first, because a second import needs a cluster without etcd's keys.
func checkLog(name string, applied uint64) error {
	absolute, err := filepath.Abs(name)
	if err != nil || filepath.Base(filepath.Dir(absolute)) != "snap" {
		return err
	}
	dir := filepath.Join(filepath.Dir(filepath.Dir(absolute)), "wal")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".wal" {
			continue
		}
		writes, err := countLaterWrites(filepath.Join(dir, entry.Name()), applied)
		if err == nil && writes > 0 {
			err = fmt.Errorf("the log %s has %s that it may lack", dir, cli.Counted(writes, "later write"))
		}
		if err != nil {
			return fmt.Errorf(`%w: start etcd, and run "raftcask import etcd://HOST:PORT"`, err)
		}
	}
	return nil
}

func countLaterWrites(name string, applied uint64) (int, error) {
	log, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = log.Close() }() // it was only read
	writes, err := snapshot.CountLaterWrites(log, applied)
	if err != nil {
		return 0, fmt.Errorf("read the log %s: %w", name, err)
	}
	return writes, nil
}

func (s *saved) close() { _ = s.file.Close() } // it was only read

func (s *saved) state() (revision, keys int64) { return s.contents.Revision, 0 }

func (s *saved) present(context.Context) (int64, error) { return s.contents.Revision, nil }

func (s *saved) all() *cursor {
	return &cursor{from: []byte{0}, read: func(_ context.Context, from []byte) ([]mvcc.KeyValue, []byte, error) {
		kv, err := s.contents.Next()
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("read %s: %w", s.file.Name(), err)
		case kv == nil:
			return nil, nil, nil
		}
		return []mvcc.KeyValue{*kv}, from, nil
	}}
}

func (s *saved) leases(context.Context) (ids []int64, _ error) {
	for _, l := range s.contents.Leases {
		ids = append(ids, l.ID)
	}
	return ids, nil
}

// lease gives a lease its whole time, as etcd does, unless the file knows what was left.
func (s *saved) lease(_ context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	l, exists := s.byID[id]
	if !exists {
		return nil, nil
	}
	if l.Left <= 0 {
		l.Left = l.TTL
	}
	return &pb.LeaseTimeToLiveResponse{ID: id, GrantedTTL: l.TTL, TTL: l.Left}, nil
}

// hasUsers reports whether a source is known to have users.
func hasUsers(from source) bool {
	switch s := from.(type) {
	case *saved:
		return s.contents.Users > 0
	case *running:
		return s.user != "" && !s.open
	}
	return false
}
