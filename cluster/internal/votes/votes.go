// Package votes stores raft's term, and the vote that this node has cast in it.
//
//	s, err := votes.Open(host, path, watch, onFatal)   // a BoltDB file
//	r, err := raft.NewRaft(conf, machine, logs, s, snapshots, transport)
package votes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// raft v1.7.3 uses the first three keys for its term and vote. Store stores both as one value
// under keyBallot. Earlier versions of this program stored the term under keyCurrentTerm, and the
// vote under keyVote.
var (
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
	keyCurrentTerm  = []byte("CurrentTerm")
	keyVote         = []byte("Vote")
	keyBallot       = []byte("Ballot")
)

// Store keeps raft's term and vote in a BoltDB file of its own.
//
// raft writes a vote as two values, first the term and then the candidate. After a crash between
// the two, the disk would have the new term with the old candidate. If that candidate asked again,
// it would get a vote without a check of its log (hashicorp/raft#661). So the store holds back the
// term until the candidate arrives.
//
// Term and vote are stored as one value with a checksum. BoltDB has no checksums for values, and if
// a disk changed a vote, the node could vote again.
//
// If the newer root page of the file is damaged, BoltDB takes the older one, and the last vote is
// forgotten.
type Store struct {
	path  string
	db    KeyValues
	watch *saferaft.DiskWatch
	// onFatal is called after every failed write: nobody knows which term and vote are on disk, so
	// the process must end.
	onFatal func(error)

	// mu is held during a write and its fsync, so that nobody sees what is not on disk yet.
	mu       sync.Mutex
	stored   ballot
	heldTerm uint64 // the term of a vote whose candidate has not arrived yet
	held     bool
}

// ballot is the current term, and the last vote. A term of 0 means none.
type ballot struct {
	term, voteTerm uint64
	candidate      []byte
}

// KeyValues is the part of raftboltdb.BoltStore that Store uses.
type KeyValues interface {
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
	Close() error
}

// Open opens or creates the file. If the term or the vote is damaged, the error is
// engine.ErrCorrupt.
func Open(on *host.Host, path string, watch *saferaft.DiskWatch, onFatal func(error)) (*Store, error) {
	s, open := &Store{path: path, watch: watch, onFatal: onFatal}, on.OpenVotes
	if open == nil {
		open = openBolt
	}
	err := saferaft.WithoutPanic(func() error {
		db, err := open(path)
		if err != nil {
			return err
		}
		s.db = db
		return s.load()
	})
	if err != nil {
		if s.db != nil {
			err = errors.Join(err, s.db.Close())
		}
		return nil, fmt.Errorf("open %s: %w", path, asDamage(err))
	}
	return s, nil
}

// asDamage marks the error for a file that stays unreadable, or that BoltDB does not recognize.
func asDamage(err error) error {
	if errors.Is(err, vfs.ErrUnreadable) || errors.Is(err, bolterrors.ErrIncompatibleValue) || errors.Is(err, bolterrors.ErrInvalid) {
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return err
}

// boltFile reads its few pages before BoltDB uses them. BoltDB reads through a memory map, where a
// single failed read is a fault, and would count as damage.
type boltFile struct {
	*raftboltdb.BoltStore
	path string
	mu   sync.Mutex // is held during Set, so that no write changes the pages while they are checked
}

func (f *boltFile) Set(key, value []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	data, err := vfs.ReadFile(vfs.OS(), f.path)
	if errors.Is(err, vfs.ErrUnreadable) {
		return asDamage(err)
	}
	if err == nil { // otherwise the open file may still be sound
		if err := checkPages(data); err != nil {
			return err
		}
	}
	return f.BoltStore.Set(key, value)
}

func openBolt(path string) (host.Votes, error) {
	if err := checkBolt(path); err != nil {
		return nil, err
	}
	if f, err := vfs.OS().Create(path); err == nil { // BoltDB reports any error that matters
		vfs.WriteInPlace(f) // a node must be able to vote on a full disk
		_ = f.Close()       // nothing was written
	}
	db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(), MsgpackUseNewTimeFormat: true})
	return &boltFile{BoltStore: db, path: path}, err
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{
		Timeout:        time.Second, // a second process gets an error instead of waiting for ever
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
	}
}

func checkBolt(path string) error {
	data, err := vfs.ReadFile(vfs.OS(), path) // see boltFile
	if errors.Is(err, iofs.ErrNotExist) || (err == nil && len(data) == 0) {
		return nil // the file will be created
	}
	if err != nil {
		return err
	}
	return checkPages(data)
}

// load reads the stored values. An earlier version of this program may have stored a term and a
// vote under other keys. In that case, the values with the higher terms count.
func (s *Store) load() error {
	value, err := s.get(keyBallot)
	if err == nil && value != nil {
		s.stored, err = decodeBallot(value)
	}
	if err != nil {
		return err
	}
	term, err := s.get(keyCurrentTerm)
	if err != nil {
		return err
	}
	vote, err := s.get(keyVote)
	if err != nil {
		return err
	}
	if (term != nil && len(term) != 8) || (vote != nil && len(vote) < 8) {
		return fmt.Errorf("%w: the term has %d bytes, the vote %d", engine.ErrCorrupt, len(term), len(vote))
	}
	if term != nil {
		s.stored.term = max(s.stored.term, binary.BigEndian.Uint64(term))
	}
	if vote != nil && binary.BigEndian.Uint64(vote) > s.stored.voteTerm {
		s.stored.voteTerm, s.stored.candidate = binary.BigEndian.Uint64(vote), vote[8:]
	}
	return nil
}

// get returns nil for a missing key.
func (s *Store) get(key []byte) ([]byte, error) {
	value, err := s.db.Get(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode returns the stored form: a CRC-32C of the rest; then the term, the term of the vote, and
// the candidate. Numbers are big-endian.
func (b *ballot) encode() []byte {
	out := make([]byte, 4, 20+len(b.candidate))
	out = binary.BigEndian.AppendUint64(out, b.term)
	out = binary.BigEndian.AppendUint64(out, b.voteTerm)
	out = append(out, b.candidate...)
	binary.BigEndian.PutUint32(out, crc32.Checksum(out[4:], castagnoli))
	return out
}

func decodeBallot(value []byte) (ballot, error) {
	if len(value) < 20 || binary.BigEndian.Uint32(value) != crc32.Checksum(value[4:], castagnoli) {
		return ballot{}, fmt.Errorf("%w: the term and the vote do not match their checksum", engine.ErrCorrupt)
	}
	return ballot{binary.BigEndian.Uint64(value[4:]), binary.BigEndian.Uint64(value[12:]), bytes.Clone(value[20:])}, nil
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.stored
	switch {
	case bytes.Equal(key, keyCurrentTerm) && len(value) == 8:
		next.term = binary.BigEndian.Uint64(value)
	case bytes.Equal(key, keyLastVoteCand) && s.held:
		next.voteTerm, next.candidate = s.heldTerm, bytes.Clone(value)
		s.held = false
	default:
		return fmt.Errorf("raft.db has no place for %d bytes of %q", len(value), key)
	}
	done := s.watch.BeginSyncs("write to raft.db", 2) // BoltDB syncs the pages, and then their root
	err := saferaft.WithoutPanic(func() error { return s.db.Set(keyBallot, next.encode()) })
	done()
	if err != nil {
		err = fmt.Errorf("write raft's term and vote to %s: %w", s.path, err)
		s.onFatal(err)
		return err
	}
	s.stored = next
	return nil
}

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if !bytes.Equal(key, keyLastVoteTerm) {
		return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heldTerm, s.held = value, true
	return nil
}

// Get implements raft.StableStore. For a missing key, raft expects the error text "not found".
func (s *Store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch b := &s.stored; {
	case bytes.Equal(key, keyCurrentTerm) && b.term != 0:
		return binary.BigEndian.AppendUint64(nil, b.term), nil
	case bytes.Equal(key, keyLastVoteTerm) && b.voteTerm != 0: // not heldTerm, because that vote was not cast
		return binary.BigEndian.AppendUint64(nil, b.voteTerm), nil
	case bytes.Equal(key, keyLastVoteCand) && b.voteTerm != 0:
		return bytes.Clone(b.candidate), nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

// NoteOnce stores a value for a key if there is none, and returns the stored value.
func (s *Store) NoteOnce(key, value string) (first string, err error) {
	known, err := s.get([]byte(key))
	if err != nil || known != nil {
		return string(known), err
	}
	return value, s.Note(key, value)
}

// Note stores a value for a key.
func (s *Store) Note(key, value string) error { return s.db.Set([]byte(key), []byte(value)) }

// SetTerm stores raft's current term.
func (s *Store) SetTerm(term uint64) error { return s.SetUint64(keyCurrentTerm, term) }

// Term returns raft's current term on disk, 0 if there is none.
func (s *Store) Term() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored.term
}

// Wrap puts something between the store and its file, for simulations.
func (s *Store) Wrap(wrap func(KeyValues) KeyValues) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.db = wrap(s.db)
}

// Close closes the file.
func (s *Store) Close() error { return s.db.Close() }

var _ raft.StableStore = (*Store)(nil)
