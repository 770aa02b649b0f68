package engine

// This file has calls that the first release offered, and that nodes don't use. Each is a thin
// layer over the rest of the package (docs/compatibility.md).

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/bitcask/internal/repair"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// LostKey is a key whose newest value Salvage could not read.
type LostKey = repair.LostKey

// Clear is [Batch.DeleteAll]: writing the batch then removes every key of the store.
//
// Deprecated: The name suggests that it empties the batch. For that, call Reset(0, 0). To empty the
// store, call DeleteAll.
func (b *Batch) Clear() { b.DeleteAll() }

// String returns "always", "interval" or "never".
func (d Durability) String() string {
	if d > Never {
		return fmt.Sprintf("Durability(%d)", uint8(d))
	}
	return [...]string{Always: "always", Interval: "interval", Never: "never"}[d]
}

// ParseDurability is the inverse of Durability.String.
func ParseDurability(name string) (Durability, error) {
	for d := range Never + 1 {
		if d.String() == name {
			return d, nil
		}
	}
	return 0, fmt.Errorf("durability %q is not one of always, interval, never", name)
}

// MergeWindow is a part of the day in local time. It begins at From and ends before To, both
// counted from midnight. If To is less than From, it ends on the next day. The zero value is the
// whole day.
type MergeWindow struct {
	From, To time.Duration
}

func (w MergeWindow) contains(now time.Time) bool {
	hour, minute, second := now.Local().Clock()
	t := time.Duration((hour*60+minute)*60+second) * time.Second
	if w.From < w.To {
		return w.From <= t && t < w.To
	}
	return w.From <= t || t < w.To
}

func (w MergeWindow) validate() error {
	const day = 24 * time.Hour
	empty := w.From == w.To && w.From != 0
	if empty || w.From < 0 || w.From >= day || w.To < 0 || w.To > day {
		return fmt.Errorf("bitcask: option Merge.Window: from %s to %s is no part of a day", w.From, w.To)
	}
	return nil
}

// Fold is Scan of all keys, with the expiry time of each in ms since 1970, or 0 for never.
func (s *Store) Fold(fn func(key, value []byte, expireAt int64) error) error {
	sc, err := s.beginStringScan()
	if err != nil {
		return err
	}
	defer sc.end()
	return sc.eachString(nil, fn)
}

// Keys calls fn for every key that begins with prefix and was live when Keys was called, in no
// particular order. It reads nothing from the disk. The key is valid only during fn. After an error
// from fn, Keys does not call it again, and returns the error.
func (s *Store) Keys(prefix []byte, fn func(key []byte, it Item) error) error {
	sc, err := s.beginScan()
	if err != nil {
		return err
	}
	defer sc.end()
	sc.view.Range(prefix, func(key []byte, found keydir.Item) {
		if it := itemOf(sc.segments[found.Segment], key, found); err == nil && it.liveString(sc.now) == nil {
			err = fn(key, it)
		}
	})
	return err
}

// Freeze holds commits back until thaw is called, so that several reads see one state. Several
// goroutines may freeze the store at once. A goroutine that has frozen it may only read keys.
//
// Deprecated: Use At, which lets writers continue.
func (s *Store) Freeze() (thaw func()) {
	s.committer.mu.RLock()
	return s.committer.mu.RUnlock
}

// PutFrom sets key to the next size bytes of r. A ttl of 0 means no expiry. If r fails, or ends
// early (io.ErrUnexpectedEOF), nothing is applied.
//
// Deprecated: Use Put or PutWithTTL. PutFrom reads the whole value into memory and calls them.
func (s *Store) PutFrom(key []byte, r io.Reader, size int64, ttl time.Duration) error {
	if s.opts.Replicated {
		return ErrReplicated
	}
	if err := errors.Join(checkKey(key), s.health.writable()); err != nil {
		return err
	}
	if limit := s.opts.MaxValueBytes; size < 0 || size > int64(limit) {
		return fmt.Errorf("%w: value of %d bytes, the limit is %d (Options.MaxValueBytes)", ErrTooLarge, size, limit)
	}
	value := make([]byte, size)
	if _, err := io.ReadFull(r, value); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return fmt.Errorf("bitcask: read the value: %w; nothing was applied", err)
	}
	if ttl == 0 {
		return s.Put(key, value)
	}
	return s.PutWithTTL(key, value, ttl)
}

// GetReader returns a reader of the value of key, or ErrNotFound. The value has passed its
// checksum.
//
// Deprecated: Use Get or GetInto. GetReader holds the whole value in memory too.
func (s *Store) GetReader(key []byte) (*ValueReader, error) {
	value, it, err := s.readString(key)
	if err != nil {
		return nil, err
	}
	return &ValueReader{value: bytes.NewReader(value), item: it}, nil
}

// ValueReader reads one value. It is not safe for concurrent use.
//
// Deprecated: Use Store.Get or Store.GetInto.
type ValueReader struct {
	value *bytes.Reader // nil after Close
	item  Item
}

// Size returns the length of the value in bytes.
func (r *ValueReader) Size() int64 { return int64(r.item.ValueLen) }

// Item returns what the keydir knew about the value.
func (r *ValueReader) Item() Item { return r.item }

// Read implements io.Reader.
func (r *ValueReader) Read(p []byte) (int, error) {
	if r.value == nil {
		return 0, ErrClosed
	}
	return r.value.Read(p)
}

// WriteTo implements io.WriterTo.
func (r *ValueReader) WriteTo(w io.Writer) (int64, error) {
	if r.value == nil {
		return 0, ErrClosed
	}
	return r.value.WriteTo(w)
}

// Close releases the value. It may be called twice.
func (r *ValueReader) Close() error {
	r.value = nil
	return nil
}

// ScrubReport is what one pass of the scrub found.
type ScrubReport struct {
	Segments int   // number of segments that were read
	Bytes    int64 // their size
	Damage   []Damage
	// RebuiltHints are the hints that were damaged or missing, and were made again.
	RebuiltHints []Damage
}

// ScrubStats sums up the passes of the scrub since Open.
type ScrubStats struct {
	Passes       uint64
	Bytes        int64
	RebuiltHints uint64
	LastPass     time.Time // when the last whole pass ended; zero if there was none
	Damage       []Damage  // the same as Stats.Damage
}

// Scrub runs one pass of the scrub now, as fast as the disk allows (see ScrubPolicy). It also
// checks the hints, and makes damaged ones again. Reads, writes and merges continue.
func (s *Store) Scrub(ctx context.Context) (report ScrubReport, err error) {
	err = s.inForeground(ctx, func(ctx context.Context) error {
		if s.health.closed.Load() {
			return ErrClosed
		}
		if report, err = s.scrubber.pass(func(int64) error { return context.Cause(ctx) }); err != nil {
			return err
		}
		for _, seg := range disk.ByID(s.visible.liveSegments()) {
			if err := s.scrubber.checkHint(seg, &report); err != nil {
				return err
			}
		}
		return context.Cause(ctx)
	})
	return report, err
}

// checkHint checks the hint of an undamaged segment, and adds what it finds to the report.
func (sc *scrubber) checkHint(seg *segment, report *ScrubReport) error {
	s := sc.store
	s.merges.lock.Lock() // so nobody else writes the hint, or removes the segment
	defer s.merges.lock.Unlock()
	if !seg.hinted.Load() || s.visible.liveSegments()[seg.ID] != seg || len(seg.foundDamage()) > 0 {
		return nil
	}
	cause := disk.CheckHint(s.fs, s.path, seg.Segment, nil, false)
	if cause == nil || vfs.IsOutOfDescriptors(cause) {
		return cause
	}
	damage := disk.DamageOf(disk.HintName(s.path, seg.ID), cause)
	if s.readOnly {
		report.Damage = append(report.Damage, damage)
		return nil
	}
	if err := s.health.writable(); err != nil {
		return err
	}
	if err := s.merges.buildHint(seg, nil); err != nil {
		return s.health.failWrite(fmt.Errorf("write a hint: %w", err))
	}
	report.RebuiltHints = append(report.RebuiltHints, damage)
	sc.rebuiltHints.Add(1)
	return nil
}

// completeStats fills in the fields that repeat other fields and calls.
func (s *Store) completeStats(st *Stats) {
	st.AppliedIndex, _ = s.Applied()
	st.Poisoned = s.Poisoned() != nil
	st.Scrub = ScrubStats{Passes: st.ScrubPasses, Bytes: s.scrubber.readBytes.Load(), RebuiltHints: s.scrubber.rebuiltHints.Load(), Damage: st.Damage}
	if ended := s.scrubber.lastPass.Load(); ended != nil {
		st.Scrub.LastPass = *ended
	}
}
