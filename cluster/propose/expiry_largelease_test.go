package propose

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestEndOfALeaseWithManyKeysStopsNoOtherWrites(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _ := newLeveled(t)
		run := func(r mvcc.Request) (result mvcc.Result) {
			t.Helper()
			var err error
			mustAll(t, do(p, func(tx *Tx, _ int) { result, err = mvcc.Run(command.EtcdRecords(tx), &r, "user") }))
			must(t, err)
			return result
		}
		const large, small, keys = 1, 2, mvcc.MaxOperations // more than end in one step
		put := func(key any, lease int64) mvcc.Request {
			return mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: fmt.Append(nil, key)}, Lease: lease}
		}
		run(mvcc.Request{Verb: mvcc.Grant, Lease: large, TTL: 5})
		run(mvcc.Request{Verb: mvcc.Grant, Lease: small, TTL: 10})
		run(put("small", small))
		var revision int64
		for from := 0; from < keys; from += mvcc.MaxOperations {
			fill := mvcc.Request{Verb: mvcc.Txn}
			for i := range mvcc.MaxOperations {
				fill.Then = append(fill.Then, put(from+i, large))
			}
			revision = run(fill).Revision
		}

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go p.SweepExpired(ctx, 100*time.Millisecond)
		script := beginPaused(p, lines("INCR n"), nil)
		for run(mvcc.Request{Verb: mvcc.TimeToLive, Lease: large}).TTL >= 0 {
			time.Sleep(50 * time.Millisecond)
		}
		// The lease has ended for its holder, and others write between the steps.
		renewal := mvcc.Request{Verb: mvcc.Renew, Then: []mvcc.Request{{Lease: large}}}
		if state := run(mvcc.Request{Verb: mvcc.Status}).State; state.Keys < keys/2 || run(renewal).Results[0].TTL != 0 {
			t.Errorf("after the first step, want most keys and no renewal: %+v", state)
		}
		run(put(9999, 0)) // this key leaves the lease in time
		time.Sleep(7 * time.Second)
		if state := run(mvcc.Request{Verb: mvcc.Status}).State; state.Keys != 1 || state.Leases != 0 || state.Revision < revision+4 {
			t.Errorf("both leases must end beside the long command, after revision %d: %+v", revision, state)
		}
		must(t, script.end())
	})
}
