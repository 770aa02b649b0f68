package command_test

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/note"
)

// observed is a data set that records keyspace events, and counts reads.
type observed struct {
	*commandtest.Memory
	t      testing.TB
	events []string
	reads  int
}

func newObserved(t testing.TB) *observed {
	c := &observed{Memory: commandtest.New(), t: t}
	return c
}

func (c *observed) Events() note.Setting {
	all, _ := note.ParseSetting("KEA")
	return all
}

func (c *observed) Note(n note.Note) { c.events = append(c.events, string(n.Name)+" "+string(n.Body)) }

func (c *observed) Get(key []byte) ([]byte, command.Meta, bool, error) {
	c.reads++
	return c.Memory.Get(key)
}

func (c *observed) do(args ...string) command.Reply {
	call := command.Call{}
	for _, arg := range args {
		call.Args = append(call.Args, []byte(arg))
	}
	if call.Spec, _ = command.Find(call.Args[0]); call.Spec == nil || !call.Spec.AcceptsArgs(len(args)) {
		c.t.Fatalf("no command: %.40q", args)
	}
	c.events, c.reads = nil, 0
	return call.Run(c, c.Scripts)
}

func (c *observed) line(text string) command.Reply { return c.do(strings.Fields(text)...) }

// fill makes the list l, the hash h, the set s and the sorted set z, each with the members 0 … n-1.
func (c *observed) fill(n int) {
	single, double := make([]string, n), make([]string, 2*n)
	for i := range single {
		single[i] = strconv.Itoa(i)
		double[2*i], double[2*i+1] = single[i], single[i]
	}
	c.do(append([]string{"RPUSH", "l"}, single...)...)
	c.do(append([]string{"SADD", "s"}, single...)...)
	c.do(append([]string{"HSET", "h"}, double...)...)
	c.do(append([]string{"ZADD", "z"}, double...)...)
}

func TestCollectionsReportTheEventsOfRedis(t *testing.T) {
	c := newObserved(t)
	for line := range strings.Lines(`RPUSH l a b c d: rpush l
		LINSERT l BEFORE a x: linsert l
		LSET l 0 y: lset l
		LREM l 0 y: lrem l
		LTRIM l 0 2: ltrim l
		LMOVE l m LEFT RIGHT: rpush m, lpop l
		RPOPLPUSH m l: lpush l, rpop m, del m
		SORT l ALPHA STORE m: sortstore m
		LMPOP 1 l RIGHT COUNT 9: rpop l, del l
		LPOP l:
		SORT l STORE m: del m
		HSET h a 1: hset h
		HSETNX h a 1:
		HINCRBY h a 1: hincrby h
		HINCRBYFLOAT h a 1: hincrbyfloat h
		HDEL h a: hdel h, del h
		SADD s a: sadd s
		SUNIONSTORE t s: sunionstore t
		SMOVE s u a: srem s, del s, sadd u
		SINTERSTORE t s u: del t
		SPOP u: spop u, del u
		ZADD z 1 a 2 b 3 c: zadd z
		ZADD z 1 a:
		ZINCRBY z 1 c: zincr z
		ZRANGESTORE y z 0 0: zrangestore y
		ZDIFFSTORE y 2 z y: zdiffstore y
		ZREMRANGEBYSCORE z 1 1: zremrangebyscore z
		ZPOPMAX z: zpopmax z
		ZREM z b: zrem z, del z`) {
		text, want, _ := strings.Cut(line, ":")
		c.line(text)
		if got := strings.Join(c.events, ", "); got != strings.TrimSpace(want) {
			t.Errorf("%s: got %s", strings.TrimSpace(line), got)
		}
	}
}

func TestCommandsReadFewNodesOfALargeCollection(t *testing.T) {
	c := newObserved(t)
	c.fill(30_000) // in hundreds of nodes
	for line := range strings.SplitSeq("LINDEX l 15000,LRANGE l 9000 9010,LSET l 7000 x,LPOP l,RPUSH l x,LREM l -1 x,LTRIM l 9000 9100,"+
		"HGET h 7,HSET h 8 x,HDEL h 9,HSCAN h 123456789012,HRANDFIELD h 2,SPOP s,SADD one 5,SINTER s one,SDIFF one s,SINTERCARD 1 s LIMIT 3,"+
		"ZRANK z 20000,ZCOUNT z 5 25000,ZRANGE z -inf +inf BYSCORE LIMIT 20000 3,ZADD z 5 29000,ZPOPMAX z,ZREMRANGEBYSCORE z 70 70,"+
		"SORT z BY nosort LIMIT 20000 3,ZREMRANGEBYRANK z 0 -1", ",") {
		if reply := c.line(line); reply.IsErr() || c.reads > 40 {
			t.Errorf("%s: %.60v after %d reads", line, reply, c.reads)
		}
	}
}

func TestScanBesideWritesMissesAndRepeatsNothing(t *testing.T) {
	const n = 2000
	c := newObserved(t)
	c.fill(n)
	for _, words := range [][3]string{{"HSCAN h", "HSET h %s 1", "HDEL h %s"}, {"ZSCAN z", "ZADD z 1 %s", "ZREM z %s"}} {
		seen, calls := map[string]int{}, 0
		for cursor := "0"; calls == 0 || cursor != "0"; calls++ {
			reply := c.line(words[0] + " " + cursor + " COUNT 7").Elems()
			cursor = string(reply[0].Bytes())
			for pair := range slices.Chunk(slices.Collect(reply[1].All()), 2) {
				seen[string(pair[0].Bytes())]++
			}
			c.line(strings.ReplaceAll(words[1], "%s", "new"+strconv.Itoa(calls)))
			c.line(strings.ReplaceAll(words[2], "%s", "new"+strconv.Itoa(calls/2)))
		}
		for i := range n {
			if times := seen[strconv.Itoa(i)]; times != 1 || calls < n/7 {
				t.Fatalf("%s: %d came %d times in %d calls", words[0], i, times, calls)
			}
		}
	}
}

func TestRandomPicksReachEveryMember(t *testing.T) {
	c := newObserved(t)
	c.fill(10)
	for _, line := range []string{"SRANDMEMBER s 3", "HRANDFIELD h -3", "ZRANDMEMBER z 3"} {
		seen := map[string]bool{}
		for range 200 {
			for member := range c.line(line).All() {
				seen[string(member.Bytes())] = true
			}
		}
		if len(seen) != 10 {
			t.Errorf("%s: only %v", line, seen)
		}
	}
}

func TestTooLongReplyIsRefusedWhole(t *testing.T) {
	c := newObserved(t)
	for i := range 9 {
		large := strings.Repeat(strconv.Itoa(i), 8<<20-1)
		c.do("RPUSH", "l", large)
		c.do("SADD", "s", large)
	}
	for _, line := range []string{"LPOP l 9", "SPOP s 9", "SUNION s", "SORT l BY nosort"} {
		if reply := c.line(line); !strings.Contains(reply.Text(), "longer than 67108864 bytes") || c.events != nil {
			t.Errorf("%s: %.80q, events %q", line, reply.Text(), c.events)
		}
	}
	if l, s := c.line("LLEN l").Int(), c.line("SCARD s").Int(); l != 9 || s != 9 {
		t.Errorf("%d elements and %d members are left", l, s)
	}
	if reply := c.line("SUNIONSTORE copy s"); reply.Int() != 9 {
		t.Errorf("a result that is stored is no reply, but got %.80q", reply.Text())
	}
}

func TestScriptsSeeCollectionsAsInRedis(t *testing.T) {
	c := newObserved(t)
	c.Scripts = eval.New(eval.Limits{Time: time.Minute})
	c.fill(1)
	c.line("ZADD z 1.5 0")
	for script, want := range map[string]string{
		"return redis.call('zscore', 'z', '0')":                                       `"1.5"`,
		"return redis.call('hgetall', 'h')[2]":                                        `"0"`,
		"return redis.call('zrange', 'z', 0, 0, 'withscores')[2]":                     `"1.5"`,
		"redis.setresp(3) return redis.call('zscore', 'z', '0').double * 2":           "(integer) 3",
		"redis.setresp(3) return redis.call('hgetall', 'h').map['0']":                 `"0"`,
		"redis.setresp(3) return redis.call('smembers', 's').set['0']":                "(true)",
		"redis.setresp(3) return redis.call('zrange', 'z', 0, 0, 'withscores')[1][2]": "(double) 1.5",
	} {
		if got := c.do("EVAL", script, "0").String(); got != want {
			t.Errorf("%s: got %s, want %s", script, got, want)
		}
	}
}

func TestSortRevealsNoKeyThatItsUserMayNotRead(t *testing.T) {
	for _, c := range []struct {
		rules, line string
		allowed     bool
	}{
		{"~mine:*", "sort mine:l BY nosort GET # STORE mine:m", true},
		{"~mine:*", "sort mine:l GET *", false},
		{"~mine:*", "sort_ro mine:l LIMIT 0 1 BY mine:*", false},
		{"~mine:*", "sort mine:l STORE mine:m STORE other", false},
		{"~mine:*", "sort mine:l GET STORE STORE other", false},
		{"~mine:* %W~*", "sort mine:l GET *", false},
		{"~mine:* %R~*", "sort mine:l GET * STORE mine:m", true},
	} {
		users, err := acl.New("").Set("u", strings.Fields("on +@all "+c.rules))
		if err != nil {
			t.Fatal(err)
		}
		args := bytes.Fields([]byte(c.line))
		spec, _ := command.Find(args[0])
		if refusal := users.Find("u").Check(spec, args); (refusal == nil) != c.allowed {
			t.Errorf("%s, %s: %v", c.rules, c.line, refusal)
		}
	}
}

func TestProducerWhoMayOnlyWriteCannotClaimEntries(t *testing.T) {
	users, err := acl.New("").Set("u", strings.Fields("on +@all %W~jobs"))
	if err != nil {
		t.Fatal(err)
	}
	for line, allowed := range map[string]bool{
		"xadd jobs * to ada":                  true,
		"xclaim jobs g c 0 1-0 FORCE":         false,
		"xautoclaim jobs g c 0 0":             false,
		"xreadgroup GROUP g c STREAMS jobs >": false,
	} {
		args := bytes.Fields([]byte(line))
		spec, _ := command.Find(args[0])
		if refusal := users.Find("u").Check(spec, args); (refusal == nil) != allowed {
			t.Errorf("%s: %v", line, refusal)
		}
	}
}

// FuzzScores checks that a score is refused, or comes back as the same number and can be found.
func FuzzScores(f *testing.F) {
	for _, score := range []string{"1.5", "-0", "0x1p-1074", "1e400", "-inf", "nan", "0x", "1e-400", "123456789012345678901"} {
		f.Add(score)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c := newObserved(t)
		c.do("ZCOUNT", "z", text, "("+text)
		if c.do("ZADD", "z", text, "m").IsErr() {
			return
		}
		score := c.line("ZSCORE z m").Float()
		if want, err := strconv.ParseFloat(text, 64); math.IsNaN(score) || err == nil && score != want {
			t.Fatalf("%q became %v", text, score)
		}
		if c.do("ZCOUNT", "z", text, string(command.AppendDouble(nil, score))).Int() != 1 {
			t.Fatalf("%q is not found", text)
		}
	})
}
