package fsm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
)

// SnapshotStore is raft's snapshot store. A snapshot is a checkpoint in the engine's manifest,
// which also contains raft's metadata. A received snapshot stays in a staging directory until
// Restore adopts it. Only then does List return it. So after a crash, raft and the engine have the
// same snapshot.
type SnapshotStore struct {
	store *engine.Store
	logs  *LogStore

	arriving atomic.Int64 // see ArrivingBytes

	mu      sync.Mutex
	arrived *received // a verified snapshot that waits for Restore; at most one
}

// NewSnapshotStore returns the snapshot store on the same engine as the given log store.
func NewSnapshotStore(logs *LogStore) *SnapshotStore {
	return &SnapshotStore{store: logs.store, logs: logs}
}

// Create opens a sink for a received snapshot.
func (s *SnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{snapshots: s, began: time.Now(), meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
		Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}, nil
}

// Take saves a snapshot of everything that the engine has applied. If the last snapshot is still up
// to date, Take(false) saves nothing and returns false. Take(true) always saves a new one.
//
// Take does not use raft.Snapshot, which fails until raft has applied an entry since its start. To
// commit that entry, a leader may need the same follower that waits for this snapshot.
func (s *SnapshotStore) Take(again bool) (taken bool, err error) {
	checkpoint, err := s.store.Checkpoint()
	if err != nil {
		return false, fmt.Errorf("take a snapshot: %w", err)
	}
	defer checkpoint.Release()
	if saved := s.logs.saved(); saved != nil && saved.Index >= checkpoint.Index() && !again {
		return false, nil
	}
	configuration, index, err := s.logs.LastConfiguration(checkpoint.Index())
	if err != nil || index == 0 { // 0: nothing is applied yet
		return false, err
	}
	return true, s.save(checkpoint, configuration, index)
}

// replayBytes is the most that one batch of raft's replay should hold in memory.
const replayBytes = 8 << 20

// SpareReplay takes a snapshot if raft would need much memory without one. Call it before raft
// starts. raft passes all entries after the snapshot to the state machine, which has most of them
// already, and it reads batchEntries of them at once. These may be large entries that the node has
// served one at a time.
func (s *SnapshotStore) SpareReplay(batchEntries uint64) error {
	if s.store.Fullness() != engine.HasRoom {
		return nil // only a snapshot of the running node shortens the log, which makes room
	}
	first := max(s.store.FirstIndex(), 1)
	if saved := s.logs.saved(); saved != nil {
		first = max(first, saved.Index+1)
	}
	applied, _ := s.store.Applied()
	for ; first <= applied; first += batchEntries {
		if s.store.LogBytes(first, min(first+batchEntries-1, applied)) > replayBytes {
			_, err := s.Take(false)
			return err
		}
	}
	return nil
}

// Begin saves the first snapshot of a new cluster.
func (s *SnapshotStore) Begin(members raft.Configuration) error {
	checkpoint, err := s.store.Checkpoint()
	if err != nil {
		return err
	}
	defer checkpoint.Release()
	return s.save(checkpoint, members, checkpoint.Index())
}

func (s *SnapshotStore) save(checkpoint *engine.Checkpoint, configuration raft.Configuration, configurationIndex uint64) error {
	described := s.logs.describe(checkpoint.Index(), checkpoint.Term(), configuration, configurationIndex)
	info, err := json.Marshal(described)
	if err != nil {
		return fmt.Errorf("snapshot %q: %w", described.ID, err)
	}
	return checkpoint.Save(described.ID, info)
}

// describe returns the description of a new snapshot that ends with an entry.
func (l *LogStore) describe(index, term uint64, configuration raft.Configuration, configurationIndex uint64) *snapshotinfo.Info {
	return &snapshotinfo.Info{
		SnapshotMeta: raft.SnapshotMeta{
			Version: raft.SnapshotVersionMax, ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
			Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
		},
		LogDigest: l.Digest(index, term),
		Terms:     slices.DeleteFunc(l.terms(index), func(t snapshotinfo.TermStart) bool { return t.Index > index }), // a later snapshot may have been saved
	}
}

// List returns the saved snapshot, if there is one.
func (s *SnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	var list []*raft.SnapshotMeta
	for _, c := range s.store.Checkpoints() {
		info, err := snapshotinfo.Parse(c.Info)
		if err != nil {
			return nil, fmt.Errorf("snapshot %q: %w", c.Name, err)
		}
		list = append(list, &info.SnapshotMeta)
	}
	return list, nil
}

// Open returns the metadata and the stream of a snapshot. For the receiver, Open also keeps the
// snapshot's last entry and the later ones in the log (holds.go). The last entry is needed because
// the first request after the snapshot names it as the previous one. A sender should refresh the
// stream before it reads it (outgoing.Refresh).
func (s *SnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	arrived := s.arrived
	s.mu.Unlock()
	if arrived != nil && arrived.meta.ID == id {
		meta := arrived.meta
		return &meta, arrived, nil
	}
	list, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	for _, meta := range list {
		if meta.ID == id {
			return meta, openOutgoing(s.logs, meta), nil
		}
	}
	return nil, nil, fmt.Errorf("open snapshot %q: there is none of that name", id)
}

// Close deletes a snapshot that was received but not adopted. Such a snapshot takes as much space
// as the data, and raft would not use it after a restart. Call Close after raft has ended.
func (s *SnapshotStore) Close() { s.setArrived(nil) }

// setArrived keeps a verified snapshot until Restore, and deletes an earlier one.
func (s *SnapshotStore) setArrived(r *received) {
	s.mu.Lock()
	old := s.arrived
	s.arrived = r
	s.mu.Unlock()
	if old != nil && old != r {
		old.staging.Abort()
	}
}

// sink receives a snapshot.
type sink struct {
	snapshots *SnapshotStore
	began     time.Time
	meta      raft.SnapshotMeta
	staging   *engine.Staging // nil until all has arrived
}

func (k *sink) ID() string { return k.meta.ID }

// Write exists only because raft needs an io.Writer. raft calls ReadFrom, through io.Copy.
func (k *sink) Write([]byte) (int, error) {
	return 0, errors.New("fsm: a snapshot is received by ReadFrom")
}

// ReadFrom receives and verifies the snapshot.
func (k *sink) ReadFrom(r io.Reader) (int64, error) {
	logs := k.snapshots.logs
	err := logs.makeWay(k.meta.Index, k.meta.Term)
	if err != nil {
		return 0, err
	}
	defer k.snapshots.arriving.Store(0)
	counted := io.TeeReader(r, counter{&k.snapshots.arriving})
	k.staging, err = k.snapshots.store.Receive(counted, logs.checkSnapshot)
	if errors.Is(err, engine.ErrPoisoned) { // but a damaged stream must not stop the node
		logs.OnFatal(err)
	}
	k.meta.Size = k.snapshots.arriving.Load()
	return k.meta.Size, err
}

// counter is a writer that only counts.
type counter struct{ bytes *atomic.Int64 }

func (c counter) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}

// ArrivingBytes returns how much has arrived of a snapshot that is being received, or 0.
func (s *SnapshotStore) ArrivingBytes() int64 { return s.arriving.Load() }

// Close keeps the snapshot for Restore.
func (k *sink) Close() error {
	k.snapshots.setArrived(&received{snapshots: k.snapshots, began: k.began, meta: k.meta, staging: k.staging})
	return nil
}

// Cancel deletes what was received.
func (k *sink) Cancel() error {
	if k.staging != nil {
		k.staging.Abort()
	}
	return nil
}

// received is a verified snapshot that waits for Restore. raft passes it to FSM.Restore as a
// stream, but nobody reads that stream, because the data is on disk already.
type received struct {
	snapshots *SnapshotStore
	began     time.Time
	meta      raft.SnapshotMeta
	staging   *engine.Staging
	sent      *snapshotinfo.Sending // set by adopt, if the sender has told
}

func (r *received) Read([]byte) (int, error) { return 0, io.EOF }
func (r *received) Close() error             { return nil }

func (r *received) adopt() error {
	sent, err := snapshotinfo.Parse(r.staging.Info())
	if err != nil {
		return fmt.Errorf("snapshot %q: %w", r.meta.ID, err)
	}
	r.sent = sent.Sent
	info, err := json.Marshal(&snapshotinfo.Info{SnapshotMeta: r.meta, LogDigest: sent.LogDigest, Terms: sent.Terms})
	if err != nil {
		return fmt.Errorf("snapshot %q: %w", r.meta.ID, err)
	}
	err = r.snapshots.store.Adopt(r.staging, engine.CheckpointInfo{Name: r.meta.ID, Index: r.meta.Index, Term: r.meta.Term, Info: info})
	r.snapshots.setArrived(nil)
	return err
}

// facts returns the attributes for the log.
func (r *received) facts() []any {
	sent := cmp.Or(r.sent, new(snapshotinfo.Sending))
	facts := []any{"reason", sent.Reason, "bytes", r.meta.Size, "took", time.Since(r.began).Round(time.Millisecond), "merged", sent.Unmerged == ""}
	if sent.Unmerged != "" {
		facts = append(facts, "because", sent.Unmerged)
	}
	return facts
}
