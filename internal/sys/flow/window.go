// Package flow bounds the bytes in flight by the time that they take.
//
// Work that waits in a socket or on a disk cannot be overtaken, and has an unknown outcome if its
// time ends there. So only as much is sent as arrives within a short time, and the rest waits in
// front. A Window measures how much that is. The leader's proposer has one for its log entries. A
// Gate is a Window with a queue, for callers that send on their own goroutines:
//
//	pass := gate.Enter(ctx, since, deadline, bytes)
//	answer := send(message)
//	pass.Arrive(usual, 0)
package flow

import (
	"sync/atomic"
	"time"
)

const (
	// A flight may take usualTimes as long as a small one on an idle way. With a smaller factor, the
	// window would not grow where syncs or round trips take most of the time.
	usualTimes = 3
	// Margin is added to that, for the time that the bytes themselves take.
	Margin = 100 * time.Millisecond

	// quietTime is a little longer than nodes remember a slow round trip.
	quietTime = 4 * time.Second
	// jitter is how much longer than usual a message may take without having waited behind another.
	jitter = 10 * time.Millisecond

	// LeastBytes is the smallest window. Fewer bytes tell nothing about a bandwidth.
	LeastBytes = 64 << 10
	// firstBytes delays no heartbeat for long, even on a slow link. On a fast one, the first answer
	// opens the window.
	firstBytes = 128 << 10

	// narrowBytes and throttledDiskRate, in bytes a second, are for followDisks.
	narrowBytes       = 1 << 20
	throttledDiskRate = 32 << 20
)

// Flight is the measurement of one message.
type Flight struct {
	// Bytes were in flight when it left, including itself.
	Bytes int
	// Alone says that hardly anything else was in flight then.
	Alone bool
	// Took is the time until its answer.
	Took time.Duration
	// Usual is how long a small message takes, by other measurements; 0 if that is unknown.
	Usual time.Duration
	// Sync is the part of Usual that the disks take; 0 if that is unknown.
	Sync time.Duration
	// Queued is how long the receiver may keep it in a queue of its own, where others can still
	// overtake it. That time is no sign of a slow way.
	Queued time.Duration
}

// Window is how many bytes may be in flight. Only one goroutine at a time may call Note. All other
// methods are safe at any time.
type Window struct {
	mostBytes int
	bytes     atomic.Int64
	perSecond atomic.Int64  // bytes, by the last flight that had LeastBytes; 0 before that
	usual     time.Duration // see follow
	quickAt   time.Time     // see follow
	busyAt    time.Time     // see follow
}

// NewWindow returns a window that grows up to mostBytes.
func NewWindow(mostBytes int) *Window {
	w := &Window{mostBytes: mostBytes}
	w.bytes.Store(int64(min(firstBytes, mostBytes)))
	return w
}

// Bytes returns the size of the window.
func (w *Window) Bytes() int { return int(w.bytes.Load()) }

// Wide reports whether the way carries at least as much as the window can grow to.
func (w *Window) Wide() bool { return w.Bytes() == w.mostBytes }

// TimeFor estimates how long the way needs for so many bytes. It is 0 if they fit into the window.
func (w *Window) TimeFor(bytes int64) time.Duration {
	rate := w.perSecond.Load()
	if rate == 0 || bytes <= int64(w.Bytes()) {
		return 0
	}
	return time.Duration(float64(bytes) / float64(rate) * float64(time.Second))
}

// BytesIn estimates how many bytes the way carries in a time, by the last flight alone.
func (w *Window) BytesIn(d time.Duration) int {
	return int(min(float64(w.perSecond.Load())*d.Seconds(), float64(w.mostBytes)))
}

// Note adjusts the window after an answer. A flight that was in time shows only that at least so
// much is possible. A late one may have met a pause, so it leaves half of what was in flight.
func (w *Window) Note(f Flight) {
	w.follow(f)
	w.followDisks(f)
	if f.Bytes < LeastBytes {
		return
	}
	rate := float64(f.Bytes) / max(f.Took, time.Microsecond).Seconds()
	w.perSecond.Store(max(int64(rate), 1))
	allowed := usualTimes*w.usual + Margin + f.Queued
	carried := int(min(rate*allowed.Seconds(), float64(w.mostBytes)))
	if f.Took <= allowed {
		w.bytes.Store(int64(max(carried, w.Bytes())))
		return
	}
	w.bytes.Store(int64(max(carried, min(w.Bytes(), f.Bytes)/2, LeastBytes)))
}

// follow takes over the usual time. Our own bytes in a router's queue lengthen all round trips. If
// that counted, the window would grow, and the queue with it. So a longer time counts only if the
// way has been nearly empty for a while. It becomes so when the window has shrunk.
//
// Single values may fill the way even then, and for ever. They count as a queue only while some
// measurements are as short as before. Otherwise a longer route would never be noticed.
func (w *Window) follow(f Flight) {
	now := time.Now()
	if min(f.Took, f.Usual) <= w.usual+jitter {
		w.quickAt = now
	}
	crowded := !f.Alone && w.Bytes() > LeastBytes
	filled := f.Took > max(usualTimes*f.Usual, Margin)+f.Queued && now.Sub(w.quickAt) < quietTime
	if f.Bytes >= LeastBytes && (crowded || filled) {
		w.busyAt = now
	}
	quiet := now.Sub(w.busyAt) > quietTime
	switch {
	case f.Usual == 0:
	case quiet, w.usual == 0, f.Usual < w.usual:
		w.usual = f.Usual
	}
}

// followDisks takes over the time of a sync without waiting for an empty way. A volume is throttled
// while it is busy, and the window would stay narrow for as long as its writers go on.
//
// No router lengthens a sync, but our own bytes do. So their time does not count, and nothing
// counts once the window is wide. On a disk with very little bandwidth, the window and the syncs
// would still lengthen each other, so Margin counts at most. Longer syncs empty the way anyhow.
func (w *Window) followDisks(f Flight) {
	if w.Bytes() > narrowBytes {
		return
	}
	writing := time.Duration(f.Bytes) * time.Second / throttledDiskRate
	w.usual = max(w.usual, min(f.Usual, f.Sync-writing, Margin))
}
