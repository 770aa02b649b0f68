package propose

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

func TestEndOfALeaseWithManyKeysStopsNoOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := newLeveled(t)
		run := func(r mvcc.Request) (result mvcc.Result) {
			t.Helper()
			var err error
			mustAll(t, do(p, func(tx *Tx, _ int) { result, err = mvcc.Run(command.EtcdRecords(tx), &r, "user") }))
			must(t, err)
			return result
		}
		const large, small, keys = 1, 2, 3 * mvcc.MaxOperations // too many for an attempt beside a long command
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
		time.Sleep(20 * time.Second)
		if state := run(mvcc.Request{Verb: mvcc.Status}).State; state.Keys != keys || state.Leases != 1 {
			t.Errorf("beside a long command, only the small lease can end without stopping all writes: %+v", state)
		}
		must(t, script.end())
		time.Sleep(5 * time.Second)
		if state := run(mvcc.Request{Verb: mvcc.Status}).State; state.Keys != 0 || state.Leases != 0 || state.Revision != revision+2 {
			t.Errorf("each lease must end in one revision after %d: %+v", revision, state)
		}
		if n := p.opts.Counters.LongCommands.Load(); n != 2 {
			t.Errorf("%d long commands, want the script and one end", n)
		}
	})
}
