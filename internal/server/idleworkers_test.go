package server

// Whole nodes in virtual time, whose disks are full, and workers that wait on empty queues.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
)

func TestIdleWorkersLeaveTheRoomThatFullDisksKeepForDeletes(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		other := h.call(h.machines[0])
		other.want("RPUSH later job", "1")
		for _, m := range h.machines {
			m.disk.SetLimit(m.disk.Used() + 200<<10)
		}
		// A full leader gives way to a node with room, and merges make some, so the filling goes
		// on.
		for i, refusals := 0, 0; refusals < 20; i++ {
			if reply := h.leader().do(fmt.Sprintf("SET filler%d %030001d", i, 0)); strings.Contains(reply, "full") {
				refusals++
				time.Sleep(200 * time.Millisecond)
			} else if refusals = 0; i > 1000 {
				h.t.Fatalf("the disks must be full: %s", reply)
			}
		}
		group := h.leader().node().Group()
		index := group.AppliedIndex()

		db, err := client.New(client.Options{Addrs: []string{h.leader().ip.String()}, Dialer: h.client.DialContext, Timeout: 2 * time.Second})
		h.must(err)
		defer db.Close()
		ctx, cancel := context.WithCancel(h.ctx)
		time.AfterFunc(10*time.Second, cancel)
		if _, _, err := db.BLPop(ctx, "jobs"); !errors.Is(err, context.Canceled) {
			h.t.Errorf("the SDK must go on waiting: %v", err)
		}
		for _, m := range h.roles() { // nil would promise that no copy takes a job
			h.call(m).want("ONCE s 1 BLPOP jobs 0.1", "closed")
		}
		if entries := group.AppliedIndex() - index; entries > 0 {
			h.t.Errorf("the waits have cost %d entries", entries)
		}

		other.want("ONCE s 1", "nil") // a client can still settle, and take a job
		other.want("ONCE s 1 BLPOP jobs 0.1", "nil")
		other.want("ONCE s 2 BLPOP later 0.1", "[later job]")
	})
}
