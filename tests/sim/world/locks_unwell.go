package world

import (
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client/lock"
)

// unwellTime is how long contenders share a lock beside an unwell follower.
const unwellTime = 6 * time.Second

// lockBesideUnwellFollower is a trial. It reports whether the run can go on.
func (w *world) lockBesideUnwellFollower() bool {
	leader := w.awaitRest("a follower becomes unwell")
	if leader == nil {
		return false
	}
	t := w.newTrial("unwell follower", longestLockTTL)
	var mu sync.Mutex
	var lastTurn time.Time
	var longest time.Duration
	noteTurn := func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if !lastTurn.IsZero() {
			longest = max(longest, time.Since(lastTurn))
		}
		lastTurn = time.Now()
		return longest
	}
	for range 6 {
		t.running.Go(func() { t.takeTurns(noteTurn) })
	}
	time.Sleep(2*time.Second + 20*w.plan.trip)
	mu.Lock()
	longest = 0 // the contenders have connected
	mu.Unlock()

	follower := pick(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == leader })...)
	faults := map[string]func() func(){
		"slow":    func() func() { return follower.slowDisk(time.Second) },
		"frozen":  follower.freeze,
		"cut off": func() func() { return follower.isolate(true, true) },
	}
	fault := pick("slow", "slow", "frozen", "cut off")
	w.note("", "PHASE unwell follower: %s is %s", follower.name, fault)
	heal := faults[fault]()
	time.Sleep(unwellTime)
	idle := noteTurn()
	t.end()
	heal()
	// A gap in the line takes a few writes, and the rotation of a segment a dozen syncs.
	limit := 500*time.Millisecond + 12*w.plan.trip + 30*w.plan.syncTime
	if w.objects(lineIgnoresFollower, idle > limit, w.plan.hiccups > 0) {
		t.object(lineIgnoresFollower, "%s was %s, and nobody has got the lock for %v", follower.name, fault, idle)
	}
	return w.await(comesBack, "all nodes are ready after the unwell follower", w.allReady)
}

func (t *trial) takeTurns(noteTurn func() time.Duration) {
	db := t.newSDK()
	defer func() { _ = db.Close() }() // never fails
	for t.over.Err() == nil {
		held, err := lock.Acquire(t.over, db, t.name+"/lock", t.ttl)
		if err != nil {
			t.say("gives up: %v", err)
			return
		}
		noteTurn()
		time.Sleep(50 * time.Millisecond)
		_ = held.Release() // otherwise the lock stays unused, which counts
	}
}
