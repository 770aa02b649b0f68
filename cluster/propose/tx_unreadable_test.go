package propose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// failingEngine fails one read: the one that makes left 0.
type failingEngine struct {
	*engine.Store
	left atomic.Int64
	err  error // default engine.ErrCorrupt
}

func (e *failingEngine) Read(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	if e.left.Add(-1) == 0 {
		return nil, engine.Item{}, cmp.Or(e.err, engine.ErrCorrupt)
	}
	return e.Store.Read(key, maxBytes)
}

func versions(store *engine.Store) map[string]uint64 {
	all := map[string]uint64{}
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		cursor = store.ScanKeys(cursor, 100, func(key []byte, it engine.Item) { all[string(key)] = it.Version })
	}
	return all
}

// TestReadErrorLeavesNoHalfCommandAndLosesNoAcknowledgedOne fails each read of a command in turn.
// Half a LEASE REVOKE would leave a lock that never ends.
func TestReadErrorLeavesNoHalfCommandAndLosesNoAcknowledgedOne(t *testing.T) {
	for _, line := range []string{
		"LEASE REVOKE ONE", "LEASE RENEW ONE", "LEASE GRANT 1000", "SET a w LEASE TWO", "SET expired w", "SETNX expired w", "DEL a", "DEL plain a b",
		"GETDEL a", "PERSIST a", "RENAME plain a", "MSET plain w expired w", "CONSUL WRITE set plain w 7 0 - delete a - 0 0 -",
		"LMOVE jobs done LEFT RIGHT", "RENAME jobs a", "COPY jobs a REPLACE", "LTRIM jobs 100 110", "SORT jobs ALPHA STORE a",
	} {
		t.Run(line, func(t *testing.T) {
			clock := clockAt(1000)
			l := newLeaseLeader(t, clock.now)
			one, two := l.grant(60_000), l.grant(60_000)
			for _, key := range []string{"a", "expired", "b"} {
				mustSend(t, l.Proposer, "SET", key, "v", "LEASE", one)
			}
			mustSend(t, l.Proposer, "PEXPIRE", "expired", "1")
			mustSend(t, l.Proposer, "SET", "plain", "v")
			pushJobs(t, l.Proposer, "jobs", 300)
			pushJobs(t, l.Proposer, "done", 300)
			clock.Add(5)

			p, engine := withFailingReads(l)
			args := strings.Fields(strings.NewReplacer("ONE", one, "TWO", two).Replace(line))
			for i := range args {
				args[i] = strings.TrimPrefix(args[i], "-")
			}
			call := callOf(0, args...)
			if call.Spec, _ = call.Spec.Sub(call.Args); call.Spec.Is(command.NeedsCaller) {
				call = call.By(command.Caller{User: "default"})
			}
			before := versions(engine.Store)
			for failing := int64(1); ; failing++ {
				engine.left.Store(failing)
				var reply command.Reply
				err := <-do(p, func(tx *Tx, _ int) { reply = call.Run(tx, nil) })
				failed, changed := reply.IsErr() || errors.Is(err, ErrNotApplied), !maps.Equal(versions(engine.Store), before)
				answer := fmt.Sprintf("with read %d failing, it answers %v, %v", failing, reply, err)
				switch {
				case failed && changed:
					t.Fatalf("%s, and has changed data", answer)
				case !failed && !changed:
					t.Fatalf("%s, and has changed nothing", answer)
				case !failed:
					return
				case engine.left.Load() > 0:
					t.Fatalf("it fails without a fault: %v, %v", reply, err)
				}
			}
		})
	}
}

func TestErrorReplyKeepsAnExpiredKeyDeleted(t *testing.T) {
	clock := clockAt(1000)
	l := newLeaseLeader(t, clock.now)
	mustSend(t, l.Proposer, "SET", "k", "v", "PX", "1", "LEASE", l.grant(60_000))
	mustSend(t, l.Proposer, "SET", "string", "v")
	clock.Add(5)
	if reply := send(l.Proposer, "SUNIONSTORE", "out", "k", "string"); !reply.IsErr() {
		t.Fatal(reply)
	}
	for _, key := range [][]byte{[]byte("k"), keyspace.AttributesOf([]byte("k"))} {
		if _, found := l.raft.store.Lookup(key); found {
			t.Errorf("%q could come back on a leader whose clock is behind", key)
		}
	}
}

func TestPassingReadErrorLeavesNoNodesBehind(t *testing.T) {
	l := newLeaseLeader(t, clockAt(1000).now)
	pushJobs(t, l.Proposer, "jobs", 300)
	p, engine := withFailingReads(l)
	engine.err = syscall.EIO
	engine.left.Store(1)
	if err := <-do(p, func(tx *Tx, _ int) { _ = tx.Delete([]byte("jobs")) }); !errors.Is(err, ErrNotApplied) {
		t.Errorf("DEL ended with %v", err)
	}
	wantSoundTrees(t, engine.Store)
}

func TestDamagedLeaderLeavesNoNodesOfADeletedListBehind(t *testing.T) {
	l := newLeaseLeader(t, clockAt(1000).now)
	pushJobs(t, l.Proposer, "jobs", 300)
	mustSend(t, l.Proposer, "DEL", "jobs")
	p, engine := withFailingReads(l)
	engine.left.Store(1)
	collectAll(t, p, engine.Store)
	wantSoundTrees(t, engine.Store)
}

// withFailingReads returns a second proposer for the store of l.
func withFailingReads(l leaseLeader) (*Proposer, *failingEngine) {
	engine := &failingEngine{Store: l.raft.store}
	p := New(l.raft, engine, l.opts)
	p.Start()
	l.t.Cleanup(func() { p.Shutdown(5 * time.Second) })
	p.SetTerm(1)
	return p, engine
}

// A client that is told of a failure relies on it, although an earlier try may still be on its way.
func TestOnceThatBrokeOffDoesNotRunLater(t *testing.T) {
	for failing := int64(1); ; failing++ {
		l := newLeaseLeader(t, clockAt(1000).now)
		id := l.grant(60_000)
		mustSend(t, l.Proposer, "SET", "lock", "v", "LEASE", id)
		p, engine := withFailingReads(l)
		call := callOf(0, "LEASE", "REVOKE", id)
		call.Spec, _ = call.Spec.Sub(call.Args)
		call = call.By(command.Caller{User: "default"}).Once(&receipt.Ticket{Key: keyspace.ClientReceipt("default", []byte("s")), Number: 1})
		var first, late command.Reply
		engine.left.Store(failing)
		err := <-do(p, func(tx *Tx, _ int) { first = call.Run(tx, nil) })
		if engine.left.Swap(0) > 0 {
			return
		}
		mustAll(t, do(p, func(tx *Tx, _ int) { late = call.Run(tx, nil) }))
		if err == nil && first.Outcome() == command.OutcomeFailed && !late.IsErr() {
			t.Errorf("with read %d failing, one try answers %v, and the next one %v", failing, first, late)
		}
	}
}

// A read error refuses a whole transaction, also if a command with limits of its own meets it.
func TestReadErrorInANestedWalkRefusesTheTransaction(t *testing.T) {
	l := newLeaseLeader(t, clockAt(1000).now)
	mustSend(t, l.Proposer, "SET", "tree/a", "v")
	p, engine := withFailingReads(l)
	walk := callOf(0, "CONSUL", "WRITE", "get-tree", "tree/", "", "0", "0", "")
	walk.Spec, _ = walk.Spec.Sub(walk.Args)
	call := command.TransactionCall(nil, []command.Call{callOf(0, "SET", "first", "v"), walk})
	for failing := int64(1); ; failing++ {
		var reply command.Reply
		engine.left.Store(failing)
		mustAll(t, do(p, func(tx *Tx, _ int) { reply = call.Run(tx, nil) }))
		if engine.left.Load() > 0 {
			return
		}
		if !reply.IsErr() {
			t.Fatalf("with read %d failing, it answers %v", failing, reply)
		}
	}
}

// The marker for an unreadable receipt must last as long as that receipt, even if there is an older
// marker. The order of a map decides, so the test tries several times.
func TestFlushKeepsTheLaterMarker(t *testing.T) {
	for range 40 {
		clock := clockAt(1000)
		l := newLeaseLeader(t, clock.now)
		ticket := receipt.Ticket{Key: keyspace.ClientReceipt("default", []byte("s")), Number: 1}
		mustAll(t, do(l.Proposer, func(tx *Tx, _ int) {
			tx.PutReceipt(ticket.Key, receipt.Receipt{Number: 1})
			_ = tx.Put([]byte(keyspace.ClientReceipts), nil, 2000) // the marker of an earlier FLUSHALL
		}))
		p, engine := withFailingReads(l)
		mustAll(t, do(p, func(tx *Tx, _ int) { engine.left.Store(1); _ = tx.Clear() }))
		clock.Add(2000)
		var problem error
		mustAll(t, do(p, func(tx *Tx, _ int) {
			if r, _, err := tx.Receipt(ticket); r.Number != 1 && !errors.Is(err, receipt.ErrDropped) {
				problem = fmt.Errorf("after 2 s the slot looks unused, so its write would run again: %v, %w", r, err)
			}
		}))
		must(t, problem)
	}
}
