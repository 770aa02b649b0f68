package propose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

func setLevel(t *testing.T, p *Proposer, level int) {
	t.Helper()
	mustAll(t, do(p, put(string(keyspace.Level), string(keyspace.FormatLevel(level)))))
}

// logged runs a command, and returns the length of the keys and values in its entry.
func logged(t *testing.T, p *Proposer, line string) (bytes int) {
	t.Helper()
	call := callOf(0, strings.Fields(line)...)
	mustAll(t, do(p, func(tx *Tx, _ int) {
		if reply := call.Run(tx, nil); reply.IsErr() {
			t.Errorf("%s: %v", line, reply)
		}
		for _, e := range tx.entry.effects {
			bytes += len(e.key) + len(e.value)
		}
	}))
	return bytes
}

func TestRenewalsOfALongStringDoNotLogItsValue(t *testing.T) {
	p, r := testProposer(t, nil)
	setLevel(t, p, keyspace.LevelBodies)
	for _, length := range []int{1025, 20_000, 250_000, 1_000_000} { // the pieces of 250 KB fill a head
		for _, change := range []string{"STRLEN k", "SETRANGE k 9 v"} {
			value := strings.Repeat("v", length)
			mustSend(t, p, "SET", "k", value, "EX", "900")
			mustSend(t, p, strings.Fields(change)...)
			mustSend(t, p, "EXPIRE", "k", "800")
			for _, line := range []string{"EXPIRE k 700", "PEXPIREAT k 9999999999999", "PERSIST k", "GETEX k EX 600", "GETEX k PX 500000"} {
				if bytes := logged(t, p, line); bytes == 0 || bytes > 150 {
					t.Errorf("after %s of %d bytes, %s logs %d", change, length, line, bytes)
				}
			}
			if got, ttl := mustSend(t, p, "GET", "k").Bytes(), mustSend(t, p, "TTL", "k").Int(); string(got) != value || ttl < 400 || ttl > 501 {
				t.Errorf("after %s of %d bytes, the key has %d for %d s", change, length, len(got), ttl)
			}
			if got := mustSend(t, p, "APPEND", "k", strings.Repeat("a", 9000)).Int(); got != int64(length+9000) {
				t.Errorf("after %s of %d bytes, APPEND answers %d", change, length, got)
			}
			collectAll(t, p, r.store)
			wantSoundTrees(t, r.store)
		}
	}
}

func TestAppendDoesNotLogTheWholeString(t *testing.T) {
	p, _ := testProposer(t, nil)
	setLevel(t, p, keyspace.FloorLevel)
	mustSend(t, p, "SET", "k", strings.Repeat("v", 1_000_000))
	mustSend(t, p, "APPEND", "k", "x")
	for _, line := range []string{"APPEND k x", "SETRANGE k 500000 x"} {
		if bytes := logged(t, p, line); bytes > 3000 {
			t.Errorf("%s logs %d bytes", line, bytes)
		}
	}
}

func TestRenewedStringStaysOneRecordWhereABodyWouldDoHarm(t *testing.T) {
	value := strings.Repeat("v", 5000)
	set, renew := callOf(3, "SET", "k", value, "EX", "900"), callOf(3, "EXPIRE", "k", "800")
	type writes [][]command.Call // of one entry
	for name, test := range map[string]struct {
		level       int
		memory      int64
		writes      writes
		isOneRecord bool
	}{
		"nowhere":                          {keyspace.LevelBodies, 1 << 30, writes{{renew}}, false},
		"nor in a pipeline of renewals":    {keyspace.LevelBodies, 1 << 30, writes{{set}, {renew}, {renew}}, false},
		"the last release could not read":  {keyspace.FloorLevel, 1 << 30, writes{{renew}}, true},
		"renewals would fill the memory":   {keyspace.LevelBodies, 1, writes{{renew}}, true},
		"the log would not have the value": {keyspace.LevelBodies, 1 << 30, writes{{set, renew, renew}}, true},
		"each value would get a body":      {keyspace.LevelBodies, 1 << 30, writes{{set}, {renew}}, true},
	} {
		p, r, memory := testProposerWithMemory(t, 1<<30)
		setLevel(t, p, test.level)
		mustAll(t, do(p, func(tx *Tx, _ int) { set.Run(tx, nil) }))
		memory.limit.Store(test.memory)
		mustAll(t, doN(p, len(test.writes), func(tx *Tx, i int) {
			tx.Attempt(func() {
				for _, call := range test.writes[i] {
					call.Run(tx, nil)
				}
			})
		}))
		it, _ := r.store.Lookup(keyspace.InDatabase(3, []byte("k")))
		if got, ttl := it.Kind == keyspace.String, it.ExpireAt-r.store.Now(); got != test.isOneRecord || ttl <= 0 || ttl > 801_000 {
			t.Errorf("%s: one record is %t, and the key lives for %d ms", name, got, ttl)
		}
	}
}

func TestGetOfARenewedStringSurvivesTheCollectionOfItsBody(t *testing.T) {
	p, r := testProposer(t, nil)
	setLevel(t, p, keyspace.LevelBodies)
	writes, byRevision := 0, map[int64]string{}
	replace := func() {
		writes++
		value := strings.Repeat(fmt.Sprintf("%4d", writes), 1000)
		mustSend(t, p, "SET", "k", value, "EX", "900")
		mustSend(t, p, "EXPIRE", "k", "800")
		it, _ := r.store.Lookup([]byte("k"))
		byRevision[int64(it.Version)] = value
		collectAll(t, p, r.store)
	}
	replace()
	call := callOf(0, "GETREV", "k")
	reply := call.Run(&overtaken{ReadTx: NewReadTx(r.store), meanwhile: replace}, nil)
	if reply.IsErr() {
		t.Fatal(reply)
	}
	if value, revision := reply.Elems()[0].Bytes(), reply.Elems()[1].Int(); string(value) != byRevision[revision] {
		t.Errorf("revision %d has %.8q, want %.8q", revision, value, byRevision[revision])
	}
}

func TestRenewedStringOfAnyDatabaseIsRenewedOnFullDisks(t *testing.T) {
	p, _, full := testProposerOnFullDisk(t)
	setLevel(t, p, keyspace.LevelBodies)
	wantOne := func(args ...string) {
		for _, db := range []int{0, 3} {
			var reply command.Reply
			call := callOf(db, args...)
			mustAll(t, do(p, func(tx *Tx, _ int) { tx.Attempt(func() { reply = call.Run(tx, nil) }) }))
			if reply.Int() != 1 {
				t.Errorf("%s in database %d answers %v", args[0], db, reply)
			}
		}
	}
	wantOne("MSETEX", "1", "k", strings.Repeat("v", 5000), "EX", "900")
	wantOne("EXPIRE", "k", "800")
	full.fullness.Store(int32(engine.RoomForDeletes))
	wantOne("EXPIRE", "k", "700")
}
