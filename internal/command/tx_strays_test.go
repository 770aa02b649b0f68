package command_test

import (
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// The test makes the strays from real records, by taking the level away.
func TestKeysOfClientsAtLevel0AreNoHiddenRecords(t *testing.T) {
	s := newRunner(t)
	s.do("LEASE", "GRANT", 5000)
	s.db = 1
	s.do("SET", "k", "v")
	etcd := func(r mvcc.Request) mvcc.Result {
		result, err := mvcc.Run(command.EtcdRecords(s.mem), &r, "")
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	etcd(mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte("k")}})
	if err := s.mem.Delete(keyspace.Level); err != nil {
		t.Fatal(err)
	}
	strays, stray := s.mem.Len(), strconv.Quote(string(keyspace.InDatabase(1, []byte("k"))))
	want := func(line, want string) {
		t.Helper()
		if got := s.run(words(t, line)).String(); got != want {
			t.Errorf("%s in database %d: got %s, want %s", line, s.db, got, want)
		}
	}
	want("GET k", "(nil)")
	want("MGET k", "1) (nil)")
	want("TYPE k", "none")
	want("EXISTS k k", "(integer) 0")
	want("DBSIZE", "(integer) 0")
	want("KEYS *", "(empty)")
	want("SCAN 0", "1) \"0\"\n2) (empty)")
	want("RANDOMKEY", "(nil)")
	want("DEL k", "(integer) 0")
	want("DELPREFIX k", "(integer) 0")
	want("FLUSHDB", "OK")
	s.db = 0
	want("LEASE LIST 10", "1) (nil)\n2) (empty)")
	if found := etcd(mvcc.Request{Span: mvcc.All()}); found.Count != 0 || found.Revision != 1 {
		t.Errorf("etcd has %d keys at revision %d", found.Count, found.Revision)
	}
	want("DBSIZE", "(integer) "+strconv.Itoa(strays))
	want("GET "+stray, `"v"`)
	want("DEL "+stray, "(integer) 1")
	want("DBSIZE", "(integer) "+strconv.Itoa(strays-1))
}
