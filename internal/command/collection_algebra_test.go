package command_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
)

// stepCounter is a data set that counts the work of commands.
type stepCounter struct {
	*commandtest.Memory
	steps int
}

func (c *stepCounter) Spend(steps int) (stop bool) {
	c.steps += steps
	return false
}

func membersOf(r command.Reply) (all []string) {
	for member := range r.All() {
		all = append(all, string(member.Bytes()))
	}
	return all
}

func TestOperationOnManySetsTakesTimeForTheirMembersOnly(t *testing.T) {
	const users, groups = 3000, 300
	c := newObserved(t)
	c.fill(users)
	var keys []string
	for g := range groups {
		key := "group:" + strconv.Itoa(g)
		c.do("SADD", key, strconv.Itoa(g), "guest")
		keys = append(keys, key, "missing:"+key, "wide")
	}
	c.do("SADD", "guest", "guest")
	c.do("SADD", "wide", "guest")
	for i := range users {
		c.do("SADD", "wide", "other"+strconv.Itoa(i))
	}
	all, n := strings.Join(keys, " "), len(keys)+1
	once := strings.ReplaceAll(all, "wide", "guest") // a union reads a key as often as it is named
	for line, want := range map[string]int{
		"SDIFF s " + all:                             users - groups,
		"SDIFFSTORE d s " + all:                      users - groups,
		fmt.Sprint("ZDIFF ", n, " z ", all):          users - groups,
		fmt.Sprint("ZDIFFSTORE d ", n, " z ", all):   users - groups,
		"SINTER s " + all:                            0,
		"SUNION s " + once:                           users + 1,
		fmt.Sprint("ZUNIONSTORE d ", n, " z ", once): users + 1,
	} {
		tx := &stepCounter{Memory: c.Memory}
		reply := callOf(strings.Fields(line)...).Run(tx, nil)
		got := len(membersOf(reply))
		if strings.Contains(line, "STORE") {
			got = int(reply.Int())
		}
		if reply.IsErr() || got != want || tx.steps > 15*users {
			t.Errorf("%.20s: %d members after %d steps, want %d", line, got, tx.steps, want)
		}
	}
}

func TestDifferenceReadsNoMoreSetsOnceNothingIsLeft(t *testing.T) {
	const size, sets = 2000, 60
	c := newObserved(t)
	c.fill(size)
	args := []string{"SDIFF", "s"}
	for i := range sets {
		args = append(args, "copy"+strconv.Itoa(i))
		c.do("COPY", "s", args[len(args)-1])
	}
	tx := &stepCounter{Memory: c.Memory}
	if reply := callOf(args...).Run(tx, nil); reply.IsErr() || len(membersOf(reply)) > 0 || tx.steps > 10*size {
		t.Errorf("%d members after %d steps", len(membersOf(reply)), tx.steps)
	}
}

func TestDifferenceInSeveralPartsHasTheRightMembers(t *testing.T) {
	const n = 30_000
	member := func(i int) string { return strings.Repeat("x", i%40) + strconv.Itoa(i) } // some are kept as hashes
	c := newObserved(t)
	set, sorted, even, thirds := []string{"SADD", "set"}, []string{"ZADD", "sorted"}, []string{"SADD", "even"}, []string{"SADD", "thirds"}
	var want []string
	for i := range n {
		set, sorted = append(set, member(i)), append(sorted, strconv.Itoa(i), member(i))
		even, thirds = append(even, member(2*i)), append(thirds, member(3*i))
		if i%2 != 0 && i%3 != 0 {
			want = append(want, member(i))
		}
	}
	for _, args := range [][]string{set, sorted, even, thirds} {
		c.do(args...)
	}
	if got := membersOf(c.line("ZDIFF 3 sorted even thirds")); !slices.Equal(got, want) {
		t.Errorf("ZDIFF has %d members, want %d", len(got), len(want))
	}
	got := membersOf(c.line("SDIFF set even thirds"))
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("SDIFF has %d members, want %d", len(got), len(want))
	}
	if got := membersOf(c.line("SDIFF set even set")); len(got) > 0 {
		t.Errorf("a set without itself has %d members", len(got))
	}
}
