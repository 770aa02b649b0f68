package propose

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// overtaken runs a function before each of its first walks and gets.
type overtaken struct {
	*ReadTx
	calls     int
	meanwhile func()
}

func (tx *overtaken) pass() {
	tx.calls++
	if tx.calls <= 12 {
		tx.meanwhile()
	}
}

func (tx *overtaken) Get(key []byte) ([]byte, command.Meta, bool, error) {
	tx.pass()
	return tx.ReadTx.Get(key)
}

func (tx *overtaken) Walk(prefix, from []byte, visit func([]byte, command.Meta) command.Step) (uint64, [][]byte, error) {
	if tx.calls < 3 {
		tx.pass()
	}
	return tx.ReadTx.Walk(prefix, from, visit)
}

func TestReadOfABitmapShowsTheValueOfItsRevision(t *testing.T) {
	for line, parse := range map[string]func(r []command.Reply) (value []byte, revision int64){
		"GETREV b": func(r []command.Reply) ([]byte, int64) { return r[0].Bytes(), r[1].Int() },
		"RANGE b": func(r []command.Reply) ([]byte, int64) {
			entry := r[2].Elems()[0].Elems()
			return entry[1].Bytes(), entry[2].Int()
		},
	} {
		p, r := testProposer(t, nil)
		mustAll(t, do(p, put(string(keyspace.Level), "5")))
		writes, byRevision := 0, map[int64]byte{}
		write := func() {
			writes++
			n := strconv.Itoa(writes)
			mustSend(t, p, "BITFIELD", "b", "SET", "u8", "0", n, "SET", "u8", "#99999", n)
			it, _ := r.store.Lookup([]byte("b"))
			byRevision[int64(it.Version)] = byte(writes)
		}
		write()
		call := callOf(0, strings.Fields(line)...)
		reply := call.Run(&overtaken{ReadTx: NewReadTx(r.store), meanwhile: write}, nil)
		if reply.IsErr() {
			t.Fatal(line, reply)
		}
		value, revision := parse(reply.Elems())
		if want := byRevision[revision]; value[0] != want || value[99_999] != want {
			t.Errorf("%s shows the writes %d and %d with the revision of write %d", line, value[0], value[99_999], want)
		}
	}
}

func TestStringInPiecesKeepsToTheLimitForBitmaps(t *testing.T) {
	p, _ := testProposer(t, nil)
	mustAll(t, do(p, put(string(keyspace.Level), "5")))
	const limit = 64 << 20
	mustSend(t, p, "SETBIT", "b", strconv.Itoa(8*limit-1), "1")
	if reply := send(p, "APPEND", "b", "x"); !reply.IsErr() {
		t.Errorf("APPEND answers %v", reply)
	}
	if got := mustSend(t, p, "STRLEN", "b").Int(); got != int64(limit) {
		t.Errorf("the string has %d bytes, want %d", got, limit)
	}
}

func TestSortedSetCanBeTrimmedOnAFullDisk(t *testing.T) {
	p, r, full := testProposerOnFullDisk(t)
	mustAll(t, do(p, put(string(keyspace.Level), "5")))
	add := []string{"ZADD", "z"}
	for i := range 10_000 {
		add = append(add, strconv.Itoa(i), fmt.Sprintf("%020d", i))
	}
	mustSend(t, p, add...)
	full.fullness.Store(int32(engine.RoomForDeletes))
	trim := callOf(0, "ZREMRANGEBYRANK", "z", "0", "5999")
	var reply command.Reply
	mustAll(t, doLong(p, 1, func(tx *Tx, _ int) { reply = trim.Run(tx, nil) }))
	if reply.Int() != 6000 {
		t.Errorf("the trim answers %v", reply)
	}
	collectAll(t, p, r.store)
	wantSoundTrees(t, r.store)
}

func TestKeyKeepsItsLeaseAndFlagsWhenALongBitmapReplacesIt(t *testing.T) {
	const lastBit = 8 * command.DefaultMaxValueBytes // BITOP stores a shorter result as one record
	for _, line := range []string{"RENAME new k", "COPY new k REPLACE", "BITOP OR k new"} {
		for bit, oldBit := range []int{9, 999_999} { // the old value is one record, or in pieces
			l := newLeaseLeader(t, time.Now)
			mustAll(t, do(l.Proposer, put(string(keyspace.Level), "5")))
			lease := l.grant(1e9)
			l.ask("CONSUL WRITE lock k v 7 0 %s", lease)
			l.ask("SETBIT k %d 1", oldBit)
			l.ask("SETBIT new %d %d", lastBit, bit)

			if reply := l.through(doLong, command.Caller{}, "%s", line); reply.IsErr() {
				t.Fatal(line, reply)
			}
			if length, ones := l.ask("STRLEN k").Int(), l.ask("BITCOUNT k").Int(); length != lastBit/8+1 || ones != int64(bit) {
				t.Errorf("%s: %d bytes with %d ones, want %d with %d", line, length, ones, lastBit/8+1, bit)
			}
			if flags := l.ask("CONSUL GET k").Elems()[1].Elems()[0].Elems()[4].Bytes(); string(flags) != "7" {
				t.Errorf("%s: the flags are %s, want 7", line, flags)
			}
			l.ask("LEASE REVOKE %s", lease)
			if l.ask("EXISTS k").Int() != 0 {
				t.Errorf("%s: the key has outlived its lease", line)
			}
		}
	}
}
