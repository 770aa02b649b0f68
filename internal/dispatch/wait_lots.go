package dispatch

// This file shares the jobs of a quiet queue among the waiters of all nodes.

import (
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// The leader hears of a push first, and would win every race for a job. No node knows who waits at
// the others, so the nodes draw lots:
//
//   - A node that has recently lost a race delays its attempts by a random part of the window.
//     Of 240 jobs, a leader and its two followers then took 130, 55 and 55.
//   - A node that always wins cannot know that there are others. So it lets the whole window pass
//     before one attempt in eight. All nodes pick the same pushes for that, by their revision.
//   - For one push in 128, the window is wide enough for a distant node. The rest of such a delay
//     is dropped when the key changes, so that a busy queue does not stand still.
const (
	nearWindow   = 8 * time.Millisecond
	farWindow    = 128 * time.Millisecond
	nearOdds     = 8
	farOdds      = 128
	contestedFor = 32 // pops
	fewJobs      = 8  // for more, no lots are drawn
)

// race is attempt for a waiter that competes with those of other nodes.
func (b *blocked) race(from supply) (reply *command.Reply) {
	queues, name, left := &b.c.d.waiting, b.waiter.names[from.key], true
	for delay := queues.delay(name, from.revision); delay > 0; delay -= nearWindow {
		if refused := b.pause(min(delay, nearWindow)); refused != nil {
			return refused
		}
		supplies, fails := b.probe()
		left = fails || len(supplies) > 0
		if !slices.Contains(supplies, from) {
			break
		}
	}
	if left {
		reply = b.attempt()
	}
	queues.raced(name, reply != nil)
	return reply
}

// delay returns how long a waiter that a push has woken lets the other nodes go first.
func (qs *waitQueues) delay(name queueName, revision uint64) time.Duration {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	lot := rand.NewPCG(revision, revision).Uint64()
	window := nearWindow
	if lot%farOdds == 0 {
		window = farWindow
	}
	switch {
	case *qs.contestedLocked(name) > 0:
		return rand.N(window)
	case lot%nearOdds == 0:
		return window
	}
	return 0
}

// raced notes whether a waiter that a push has woken got something.
func (qs *waitQueues) raced(name queueName, won bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if left := qs.contestedLocked(name); !won {
		*left = contestedFor
	} else if *left > 0 {
		*left--
	}
}

func (qs *waitQueues) contestedLocked(name queueName) *uint8 {
	return &qs.contested[uint8(maphash.Comparable(qs.seed, name))]
}
