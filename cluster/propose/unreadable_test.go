package propose

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/keyspace"
)

// failingEngine fails one read: the one that makes left 0.
type failingEngine struct {
	*bitcask.Store
	left atomic.Int64
}

func (e *failingEngine) Read(key []byte, maxBytes int) ([]byte, bitcask.Item, error) {
	if e.left.Add(-1) == 0 {
		return nil, bitcask.Item{}, bitcask.ErrCorrupt
	}
	return e.Store.Read(key, maxBytes)
}

func versions(store *bitcask.Store) map[string]uint64 {
	all := map[string]uint64{}
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		cursor = store.ScanKeys(cursor, 100, func(key []byte, it bitcask.Item) { all[string(key)] = it.Version })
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

			engine := &failingEngine{Store: l.raft.store}
			p := New(l.raft, engine, l.opts)
			p.Start()
			t.Cleanup(func() { p.Shutdown(5 * time.Second) })
			p.SetTerm(1)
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
