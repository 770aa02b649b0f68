package command_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// TestCommandBeyondALimitHasNoEffect has the figures of docs/reference/limits.md.
func TestCommandBeyondALimitHasNoEffect(t *testing.T) {
	s := newRunner(t)
	text := func(n int) string { return strings.Repeat("x", n) }
	repeat := func(n int, args ...any) []any { return slices.Repeat(args, n) }
	numbers := []any{"SADD", "set"}
	for i := range 1024 {
		numbers = append(numbers, i)
	}
	s.do(numbers...)
	s.do("SET", "large", text(8<<20))
	s.do("MSET", "a", text(4095), "b", text(4096))
	s.do("RPUSH", "list", "large")
	lease := string(s.do("LEASE", "GRANT", 1000).Bytes())
	for _, tc := range []struct {
		within, beyond []any // within may be nil
		want           string
	}{
		{[]any{"LCS", "a", "a", "LEN"}, []any{"LCS", "a", "b", "LEN"}, "Insufficient memory"},
		{nil, append([]any{"BITOP", "OR", "result"}, repeat(17, "large")...), "longer than 134217728 bytes together"},
		{nil, append([]any{"SORT", "list", "ALPHA"}, repeat(9, "GET", "*")...), "longer than 67108864 bytes"},
		{nil, append([]any{"SUNIONSTORE", "result"}, repeat(1<<16+1, "set")...), "examine more than 67108864 members"},
		{nil, []any{"SRANDMEMBER", "set", -1<<20 - 1}, "at most 1048576 members"},
		{nil, []any{"PUBLISH", text(65<<10 + 1), "m"}, "the limit is 66560"},
		{[]any{"KEYS", "?" + text(4095)}, []any{"KEYS", "?" + text(4096)}, "the limit is 4096"},
		{[]any{"LEASE", "GRANT", 100}, []any{"LEASE", "GRANT", 99}, "from 100 to 31536000000"},
		{[]any{"LEASE", "GRANT", "31536000000"}, []any{"LEASE", "GRANT", "31536000001"}, "from 100 to 31536000000"},
		{[]any{"SET", text(1024), "v", "LEASE", lease}, []any{"SET", text(1025), "v", "LEASE", lease}, "may have 1024 bytes"},
		{nil, []any{"COPY", "a", text(command.MaxKeyBytes), "DB", 1}, "the limit outside database 0"},
		{nil, append([]any{"CONSUL", "WRITE"}, repeat(129, "set", "result", "v", 0, 0, "")...), "the limit is 128"},
		{nil, []any{"CONSUL", "GRANT", 10_000, 0, "DELETE", text(4097)}, "the limit is 4096"},
		{nil, append([]any{"COMMAND", "GETKEYSANDFLAGS", "DEL"}, repeat(65_537, "k")...), "the limit is 65536"},
	} {
		if tc.within != nil {
			s.do(tc.within...)
		}
		s.wantRefused(tc.want, func() command.Reply { return s.try(tc.beyond...) })
	}

	large, _, _, _ := s.mem.Get([]byte("large"))
	for want, args := range map[string][][]byte{"answers": {[]byte("GET"), []byte("large")}, "writes": {[]byte("SET"), []byte("result"), large}} {
		spec, _ := command.Find(args[0])
		transaction := command.TransactionCall(nil, slices.Repeat([]command.Call{{Spec: spec, Args: args}}, 9))
		s.wantRefused(want+" more than 67108864 bytes", func() command.Reply { return s.mem.Exec([]command.Call{transaction})[0] })
	}

	for i := range 10_000 - 1 {
		s.do("SET", i, "", "LEASE", lease)
	}
	s.wantRefused("10000 keys, which is the limit", func() command.Reply { return s.try("SET", "result", "v", "LEASE", lease) })
	if err := s.mem.Put(bytes.Clone(keyspace.LeaseCount), fmt.Append(nil, 1_000_000), 0); err != nil {
		t.Fatal(err)
	}
	s.wantRefused("1000000 leases, which is the limit", func() command.Reply { return s.try("LEASE", "GRANT", 1000) })
}

func (s runner) wantRefused(want string, run func() command.Reply) {
	s.t.Helper()
	before := s.mem.Len()
	if reply := run(); !reply.IsErr() || !strings.Contains(reply.Text(), want) || s.mem.Len() != before {
		s.t.Errorf("got %.200v and %d new records, want an error with %q", reply, s.mem.Len()-before, want)
	}
}

// A union takes one range of hashes at a time.
func TestLargeUnionHasEachMemberOnce(t *testing.T) {
	s := newRunner(t)
	const n = 20_000
	set, sorted := []any{"SADD", "set"}, []any{"ZADD", "sorted"}
	for i := range n {
		set, sorted = append(set, i), append(sorted, 10, i+n/2)
	}
	s.do(set...)
	s.do(sorted...)
	if got := s.do("ZUNIONSTORE", "all", 2, "set", "sorted").Int(); got != n+n/2 {
		t.Errorf("the union has %d members", got)
	}
	for _, score := range []int{1, 10, 11} {
		if got := s.do("ZCOUNT", "all", score, score).Int(); got != n/2 {
			t.Errorf("%d members have the score %d", got, score)
		}
	}
}

func TestRestoreOfAnExpiredCollectionLeavesNothing(t *testing.T) {
	s := newRunner(t)
	s.do("SADD", "set", strings.Repeat("a", 2000), strings.Repeat("b", 2000))
	payload, before := string(s.do("DUMP", "set").Bytes()), s.mem.Len()
	if s.do("RESTORE", "copy", 1, payload, "ABSTTL"); s.mem.Len() != before {
		t.Errorf("%d records are left", s.mem.Len()-before)
	}
}
