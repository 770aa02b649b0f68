package propose

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
)

// TestWatchNoticesEveryWrite lets something happen between a WATCH and its EXEC.
func TestWatchNoticesEveryWrite(t *testing.T) {
	remove := func(key string) func(*Tx, int) {
		return func(tx *Tx, _ int) { _ = tx.Delete([]byte(key)) }
	}
	flush := func(tx *Tx, _ int) { _ = tx.Clear() }
	together := func(evals ...func(*Tx, int)) func(*testing.T, *Proposer) {
		return func(t *testing.T, p *Proposer) {
			must(t, <-doN(p, len(evals), func(tx *Tx, i int) { evals[i](tx, i) }))
		}
	}
	inTurn := func(evals ...func(*Tx, int)) func(*testing.T, *Proposer) {
		return func(t *testing.T, p *Proposer) {
			for _, eval := range evals {
				together(eval)(t, p)
			}
		}
	}
	otherLeader := func(t *testing.T, p *Proposer) {
		p.SetTerm(0)
		var batch engine.Batch
		data, err := encode(&batch, &entry{effects: []effect{{key: "other", value: []byte("v")}}}, 1, 0)
		must(t, err)
		must(t, p.apply(data, nil).Error())
		p.SetTerm(1)
	}

	for _, c := range []struct {
		name, key string
		between   func(*testing.T, *Proposer)
		changed   bool
	}{
		{"nothing", "there", inTurn(), false},
		{"nothing", "absent", inTurn(), false},
		{"another key", "there", inTurn(put("other", "v")), false},
		{"another key", "absent", inTurn(put("other", "v")), false},
		{"the same value", "there", inTurn(put("there", "v")), true},
		{"deleted", "there", inTurn(remove("there")), true},
		{"deleted and created", "there", inTurn(remove("there"), put("there", "v")), true},
		{"deleted and created in one entry", "there", together(remove("there"), put("there", "v")), true},
		{"created", "absent", inTurn(put("absent", "v")), true},
		{"created and deleted", "absent", inTurn(put("absent", "v"), remove("absent")), true},
		{"created and deleted in one entry", "absent", together(put("absent", "v"), remove("absent")), true},
		{"deleted", "absent", inTurn(remove("absent")), false},
		{"flushed", "there", inTurn(flush), true},
		{"flushed", "absent", inTurn(flush), false},
		{"created, and flushed twice in one entry", "absent", together(put("absent", "v"), flush, flush), true},
		{"created and flushed, after a flush that was taken back", "absent", together(func(tx *Tx, i int) {
			put("absent", "v")(tx, i)
			tx.Try(func() bool { flush(tx, i); return false })
		}, flush), true},
		{"created and flushed", "absent", inTurn(put("absent", "v"), flush), true},
		{"created and flushed in one entry", "absent", together(put("absent", "v"), flush), true},
		{"another leader", "there", otherLeader, false},
		{"another leader, and no log", "absent", otherLeader, true},
	} {
		t.Run(c.key+"/"+c.name, func(t *testing.T) {
			p, r := testProposer(t, nil)
			inTurn(put("there", "v"))(t, p) // WATCH follows immediately, and must not count this write
			keys := [][]byte{[]byte(c.key)}
			call := command.WatchCall(keys)
			reply := call.Run(&ReadTx{store: r.store}, nil)
			watched, ok := command.ParseWatched(keys, &reply)
			if !ok {
				t.Fatal(reply)
			}
			c.between(t, p)
			exec := command.TransactionCall(watched, nil)
			must(t, <-do(p, func(tx *Tx, _ int) { reply = exec.Run(tx, nil) }))
			if got := reply.Kind() == command.KindNilArray; got != c.changed {
				t.Errorf("EXEC answers %v; the key has changed: %v", reply, c.changed)
			}
		})
	}
}

// TestWatchNoticesWhatTwoFlushesHide: a key is created, and FLUSHALL deletes it. A second FLUSHALL
// follows before the first is applied.
func TestWatchNoticesWhatTwoFlushesHide(t *testing.T) {
	o, first, second := newOverlay(7), &entry{}, &entry{}
	o.set(first, effect{key: "absent", value: []byte("v")})
	o.clear(first)
	o.clear(second)
	if !o.writtenSince([]byte("absent"), 7) {
		t.Error("EXEC would not notice that the key was written")
	}
	if o.writtenSince([]byte("other"), 7) {
		t.Error("EXEC would fail, although nobody has written to the key")
	}
	for i, applied := range []*entry{first, second} {
		applied.index.Store(uint64(8 + i))
		if o.purge(applied); !o.writtenSince([]byte("absent"), 7) {
			t.Errorf("after %d entries were applied, EXEC would not notice that the key was written", i+1)
		}
	}
}

// TestSetAcceptsTheRevisionThatGetRevReturned: the engine shows a write a moment before raft
// answers the proposer. A client that reads in this moment knows the new revision already.
func TestSetAcceptsTheRevisionThatGetRevReturned(t *testing.T) {
	p, r := testProposer(t, tinyEntries)
	write := r.fly(p, put("k", "old"))
	r.mu.Lock()
	f := r.held[0]
	r.held = nil
	r.showLocked(f)
	r.mu.Unlock()

	read := calls("GETREV k")[0].Run(NewReadTx(r.store), nil)
	revision := read.Elems()[1].Int()
	set := calls("SET k new IFREV " + strconv.FormatInt(revision, 10))[0]
	var reply command.Reply
	swap := do(p, func(tx *Tx, _ int) { reply = set.Run(tx, nil) })
	queued(t, p, 2)
	p.NoteStored()
	r.awaitEntry()
	close(f.done)
	r.release(nil)
	mustAll(t, write, swap)
	if reply.String() != "OK" {
		t.Errorf("nobody has written to the key since revision %d, and SET with IFREV answers %v", revision, &reply)
	}
}

// TestFailedCommandLeavesTheRestOfItsTransaction: the effects of the failed command are taken back.
// Those of the commands before and after it stay.
func TestFailedCommandLeavesTheRestOfItsTransaction(t *testing.T) {
	p, r := testProposer(t, func(o *Options) { o.MaxValueBytes = 3 })
	exec := command.TransactionCall(nil, calls("SET a 1", "MSET a 2 b 2 c long", "GET a", "APPEND a 23", "APPEND a 4", "KEYS *"))
	var reply command.Reply
	must(t, <-do(p, func(tx *Tx, _ int) { reply = exec.Run(tx, nil) }))
	tooLong := "(error) ERR string exceeds maximum allowed size (proto-max-bulk-len) (--max-value-bytes)"
	want := "1) OK\n2) " + tooLong + "\n3) \"1\"\n4) (integer) 3\n5) " + tooLong + "\n6) 1) \"a\""
	if reply.String() != want {
		t.Errorf("got\n%v\nwant\n%s", reply, want)
	}
	if got, _ := r.get("a"); got != "123" || r.store.Len() != 1 {
		t.Errorf("a is %q, and there are %d keys", got, r.store.Len())
	}
}

func calls(lines ...string) []command.Call {
	var out []command.Call
	for _, line := range lines {
		var args [][]byte
		for word := range strings.FieldsSeq(line) {
			args = append(args, []byte(word))
		}
		spec, _ := command.Find(args[0])
		out = append(out, command.Call{Spec: spec, Args: args})
	}
	return out
}

// TestSlowScriptEndsItsEntry: otherwise the writes before it would wait for all scripts that are
// queued.
func TestSlowScriptEndsItsEntry(t *testing.T) {
	p, r := testProposer(t, nil)
	err := <-doN(p, 3, func(tx *Tx, i int) {
		put("k", strconv.Itoa(i))(tx, i)
		if i == 1 {
			tx.Try(func() bool { time.Sleep(2 * slowPart); return true })
		}
	})
	if err != nil || r.count() != 2 {
		t.Errorf("%v; %d entries, want one up to the slow operation and one after it", err, r.count())
	}
}
