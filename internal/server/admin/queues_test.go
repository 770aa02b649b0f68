package admin

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// words flattens a reply, without its numbers.
func words(r command.Reply) (all []string) {
	switch r.Kind() {
	case command.KindInt:
	case command.KindNil:
		all = []string{"nil"}
	case command.KindBulk:
		all = []string{string(r.Bytes())}
	case command.KindError:
		all = []string{r.Text()}
	default:
		for element := range r.All() {
			all = append(all, words(element)...)
		}
	}
	return all
}

func TestQueuesAreListedByDatabaseAndFollowEveryWrite(t *testing.T) {
	store, err := engine.Open(t.TempDir(), &engine.Options{Ordered: true, Durability: engine.Never})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer func() { must(store.Close()) }()
	put := func(db int, key string, kind keyspace.Kind, expireAt int64) {
		t.Helper()
		var b engine.Batch
		must(b.PutKind(keyspace.InDatabase(db, []byte(key)), []byte("head"), expireAt, kind))
		must(store.Write(&b))
	}
	check := func(db int, want string, args ...string) {
		t.Helper()
		var raw [][]byte
		for _, arg := range args {
			raw = append(raw, []byte(arg))
		}
		if got := strings.Join(words(listQueues(store, db, raw)), " "); got != want {
			t.Errorf("database %d, %q: got %q, want %q", db, args, got, want)
		}
	}
	put(0, "a", keyspace.List, 0)
	put(0, "hash", keyspace.Hash, 0)
	put(0, "q:a", keyspace.List|keyspace.HasNodes, 0)
	put(0, "q:b", keyspace.SortedSet, 0)
	put(0, "q:expired", keyspace.List, 1)
	put(0, "q:string", keyspace.String, 0)
	put(0, "z", keyspace.Stream, 0)
	put(1, "q:one", keyspace.List, 0)
	put(2, "q:two", keyspace.List, 0)

	check(0, "nil a list q:a list q:b zset z stream", "", "10")
	check(0, "a a list", "", "1")
	check(0, "q:a q:a list", "", "1", "a")
	check(0, "nil q:b zset", "q:", "10", "q:a")
	check(0, "nil q:a list q:b zset", "q:", "10", "a")
	check(0, "nil", keyspace.DatabasePrefix, "10")
	check(1, "nil q:one list", "", "1")
	check(2, "nil q:two list", "q", "10", "q:")
	check(0, "ERR the count must be a whole number from 1 to 1000", "", "1001")

	put(0, "q:a", keyspace.String, 0)
	put(0, "q:string", keyspace.List, 0)
	must(store.Delete([]byte("q:b")))
	check(0, "nil q:string list", "q:", "10")
	var b engine.Batch
	b.DeleteAll()
	must(store.Write(&b))
	check(0, "nil", "", "10")
}
