package propose

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/command"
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
	p, r, engine := testProposerOnFullDisk(t)
	mustAll(t, do(p, put(string(keyspace.Level), "5")))
	add := []string{"ZADD", "z"}
	for i := range 10_000 {
		add = append(add, strconv.Itoa(i), fmt.Sprintf("%020d", i))
	}
	mustSend(t, p, add...)
	engine.fullness.Store(int32(bitcask.RoomForDeletes))
	trim := callOf(0, "ZREMRANGEBYRANK", "z", "0", "5999")
	var reply command.Reply
	mustAll(t, doLong(p, 1, func(tx *Tx, _ int) { reply = trim.Run(tx, nil) }))
	if reply.Int() != 6000 {
		t.Errorf("the trim answers %v", reply)
	}
	collectAll(t, p, r.store)
	wantSoundTrees(t, r.store)
}
