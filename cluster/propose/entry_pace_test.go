package propose

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// pacedRaft takes long to store large entries.
type pacedRaft struct{ *fakeRaft }

func (r pacedRaft) ApplyLog(log raft.Log, timeout time.Duration) raft.ApplyFuture {
	if len(log.Data) > 5000 {
		time.Sleep(200 * time.Millisecond)
	} else {
		time.Sleep(2 * time.Millisecond)
	}
	return r.fakeRaft.ApplyLog(log, timeout)
}

// TestFewSmallWritesMeetALargeOne: two clients write large values without a break, and others write
// small ones. All writes have the time-out of a value of 7 MB.
func TestFewSmallWritesMeetALargeOne(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		_, r := testProposer(t, nil)
		p := New(pacedRaft{r}, r.store, Options{
			Timeout: 2200 * time.Millisecond, EntryBytes: 1000, InFlight: 2, QueueBytes: 64 << 20, MaxValueBytes: 8 << 20,
			Doubt: func() time.Duration { return 0 }, Counters: &Counters{}, Logger: clustertest.Quiet(),
		})
		p.Start()
		p.SetTerm(1)
		end := time.Now().Add(10 * time.Second)
		var clients sync.WaitGroup
		client := func(key string, size int, check func(all, slow int)) {
			clients.Go(func() {
				all, slow := 0, 0
				for ; time.Now().Before(end); all++ {
					began := time.Now()
					if err := <-doSized(p, 1, int64(size), put(key, string(make([]byte, size)))); err != nil {
						t.Errorf("%s: %v", key, err)
					}
					if time.Since(began) > 100*time.Millisecond {
						slow++
					}
				}
				check(all, slow)
			})
		}
		for i := range 2 {
			client(fmt.Sprint("large", i), 13_000, func(all, _ int) {
				if all < 3 {
					t.Errorf("a client wrote %d large values in 10 s", all)
				}
			})
		}
		for i := range 4 {
			client(fmt.Sprint("small", i), 10, func(all, slow int) {
				if slow*100 > all {
					t.Errorf("%d of %d small writes waited for a large one, more than one in a hundred", slow, all)
				}
			})
		}
		clients.Wait()
		p.Shutdown(time.Second)
	})
}

// afterLarge returns the pace after a large write, and the next large write. The first argument is
// how long the earlier write takes.
func afterLarge(took, timeout time.Duration) (p *pace, next *waiting) {
	p, next = &pace{timeout: timeout, entryBytes: 512 << 10, wake: wait.NewSignal()}, &waiting{}
	next.add(&request{n: 1, bytes: 7 << 20, large: true})
	began := time.Now()
	time.Sleep(took)
	p.applied(&entry{largeSince: began, sentBytes: 7 << 20})
	return p, next
}

// TestLargeWritesDoNotWaitForNobody: while nobody writes small values, large writes follow each
// other without pauses.
func TestLargeWritesDoNotWaitForNobody(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, next := afterLarge(time.Second, time.Minute)
		if !p.due(next) {
			t.Error("a large write waits although there are no small ones")
		}
		p.smallAt = time.Now()
		if p.due(next) {
			t.Error("a large write follows another one at once, although there are small ones")
		}
	})
}

// TestSmallWritesGetHalfOfASlowLog, although large writes run out of time meanwhile.
func TestSmallWritesGetHalfOfASlowLog(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, next := afterLarge(time.Second, 1500*time.Millisecond)
		for range 99 {
			time.Sleep(10 * time.Millisecond)
			p.smallAt = time.Now()
			p.small(4)
			if p.due(next) {
				t.Fatalf("the next large write comes %v after one that took a second", time.Since(p.ended))
			}
		}
		time.Sleep(10 * time.Millisecond)
		if !p.due(next) {
			t.Error("large writes get no turn")
		}
	})
}

// TestLargeWritesGoOnAfterAPause: a large write took long only because the machine was paused. If
// the next one had to wait in proportion, it would time out.
func TestLargeWritesGoOnAfterAPause(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, next := afterLarge(20*time.Second, 1500*time.Millisecond)
		p.smallAt = time.Now()
		for !p.due(next) {
			time.Sleep(10 * time.Millisecond)
			p.smallAt = time.Now()
			p.small(500) // the first call says how many small writes had to wait
			p.since = 0
		}
		if waited := time.Since(p.ended); waited > p.timeout+10*time.Millisecond {
			t.Errorf("the next large write had to wait for %v", waited)
		}
	})
}

// TestSlowSmallWritesCountWhileTheyAreUnderWay: otherwise, on a busy machine, it could seem that
// nobody writes small values, and one large write would follow the other.
func TestSlowSmallWritesCountWhileTheyAreUnderWay(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, next := afterLarge(100*time.Millisecond, time.Minute)
		p.smallAt = time.Now()
		time.Sleep(200 * time.Millisecond)
		p.applied(&entry{})
		if p.due(next) {
			t.Error("a large write is due when a small one has just been answered")
		}
	})
}

func TestSlightlyLargerValueIsOnlySlightlySlower(t *testing.T) {
	p := pace{entryBytes: 512 << 10}
	for bytes := 100; bytes < 64<<20; bytes += bytes / 20 {
		smaller, larger := 1+p.pauseFactor(bytes), 1+p.pauseFactor(bytes+bytes/20)
		if larger > 1.12*smaller {
			t.Errorf("5 %% more than %d bytes take %.2f times as long for each byte", bytes, larger/smaller)
		}
	}
}
