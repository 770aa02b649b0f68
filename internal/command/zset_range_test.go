package command_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func TestRemovingMostOfACollectionCostsWhatRemains(t *testing.T) {
	const n = 20_000
	s := newScale(t)
	s.fill(n)
	members := []string{"ZADD", "lex"}
	for i := range n {
		members = append(members, "0", fmt.Sprintf("%05d", i))
	}
	s.do(members...)
	for line := range strings.Lines(`z ZREMRANGEBYSCORE k -inf 19899
		z ZREMRANGEBYRANK k 50 -51
		lex ZREMRANGEBYLEX k [00100 +
		l LTRIM k 9000 9099`) {
		args := strings.Fields(line)
		s.do("COPY", args[0], "k", "REPLACE")
		if reply := s.weigh(args[1:]...); reply.IsErr() || s.bytes > 20<<10 || s.grows {
			t.Errorf("%s reads and writes %d bytes, and is refused on a full disk: %t; %v", args[1:], s.bytes, s.grows, reply)
		}
	}
	if problems := s.Audit(); problems != nil {
		t.Error(problems)
	}
}

func TestTrimmedSortedSetFindsExactlyTheMembersThatRemain(t *testing.T) {
	seed := seedtest.New(t)
	rng, s := rand.New(rand.NewPCG(seed, 0)), newScale(t)
	for range 40 {
		padding := strings.Repeat("x", []int{0, 0, 60, 1500}[rng.IntN(4)])
		all, add := make([]string, 1+rng.IntN(1000)), []string{"ZADD", "z"}
		for i := range all {
			all[i] = padding + strconv.Itoa(i)
			add = append(add, strconv.Itoa(i), all[i])
		}
		s.do("DEL", "z")
		s.do(add...)
		from := rng.IntN(len(all)/3 + 1)
		last := max(from, len(all)-1-rng.IntN(len(all)/2+1))
		s.do("ZREMRANGEBYRANK", "z", strconv.Itoa(from), strconv.Itoa(last))
		kept := slices.Concat(all[:from], all[last+1:])
		for i, member := range all {
			want := "(nil)"
			if i < from || i > last {
				want = fmt.Sprint("(integer) ", slices.Index(kept, member))
			}
			if got := s.do("ZRANK", "z", member).String(); got != want {
				t.Fatalf("seed %d: without %d to %d, member %d has the rank %s, want %s", seed, from, last, i, got, want)
			}
		}
		if problems := s.Audit(); problems != nil || s.do("ZCARD", "z").Int() != int64(len(kept)) {
			t.Fatalf("seed %d: %v members, want %d; %v", seed, s.do("ZCARD", "z"), len(kept), problems)
		}
	}
}

func TestTrimDoesNotRewriteTheLongMembersThatRemain(t *testing.T) {
	s := newScale(t)
	s.fill(100)
	for i := range 20 {
		s.do("ZADD", "z", "1000", strings.Repeat("x", 100_000)+strconv.Itoa(i))
	}
	if reply := s.weigh("ZREMRANGEBYSCORE", "z", "0", "99"); reply.Int() != 100 || s.bytes > 3<<20 {
		t.Errorf("%v, after reading and writing %d bytes", reply, s.bytes)
	}
}

// BenchmarkZAdd gives random members of a large set new scores. Most leaves are not in the cache.
func BenchmarkZAdd(b *testing.B) {
	const n = 100_000
	c := newObserved(b)
	c.fill(n)
	b.ReportAllocs()
	for b.Loop() {
		callOf("ZADD", "z", strconv.Itoa(rand.IntN(n)), strconv.Itoa(rand.IntN(n))).Run(c.Memory, nil)
	}
}
