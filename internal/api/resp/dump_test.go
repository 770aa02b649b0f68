package resp

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestPayloadsMoveBetweenRedisAndUs restores each side's DUMP on the other side, for every type in
// its compact and its large encodings. Redis checks our payloads as deeply as it can.
func TestPayloadsMoveBetweenRedisAndUs(t *testing.T) {
	p := &pair{theirs: dialAddr(t, startRedis(t)), ours: dial(t, start(t, Config{}, newFakeWithScripts())), proto: "2"}
	ask := func(c *client, args ...string) string {
		c.send(encode(args...))
		return c.next()
	}
	ask(p.theirs, "CONFIG", "SET", "sanitize-dump-payload", "yes")
	seed, _ := comparison(t)
	d := &draw{Rand: rand.New(rand.NewPCG(seed, 0))}
	// Numbers of each width, and strings at the lengths where a packed form changes.
	number := func(d *draw) string { return strconv.FormatInt(int64(d.Uint64())>>d.IntN(64), 10) }
	small := func(d *draw) string { return strconv.Itoa(d.IntN(1<<16) - 1<<15) }
	edgy := func(d *draw) string {
		return d.often(d.pick(number(d), d.member()), strings.Repeat("x", []int{63, 64, 125, 126, 4095, 4096, 16377, 16378, 16379}[d.IntN(9)]))
	}
	score := func(d *draw) string { return d.often(d.pick(small(d), "0.1", "-1e300"), "inf", "-inf") }
	stream := func(d *draw, key string) [][]string {
		script := fillStream(d, key)
		for i := range d.size {
			script = append(script, []string{"XADD", key, strconv.Itoa(d.size+1+i/3) + "-" + strconv.Itoa(i%3*70_000), d.pick("f", "7"), edgy(d), "g", edgy(d)})
		}
		return append(script, []string{"XDEL", key, "1", "3"}, []string{"XGROUP", "CREATE", key, "idle", "$"},
			[]string{"XGROUP", "CREATECONSUMER", key, "idle", "nobody"}, []string{"XTRIM", key, "MAXLEN", strconv.Itoa(d.IntN(3 * d.size))})
	}
	for _, c := range []struct {
		fill  func(*draw, string) [][]string
		read  []string
		group int // of the elements that belong together, if their order means nothing
	}{
		{filling("RPUSH", edgy), []string{"LRANGE", "0", "-1"}, 0},
		{filling("SADD", small), []string{"SMEMBERS"}, 1},
		{filling("SADD", number), []string{"SMEMBERS"}, 1},
		{filling("SADD", edgy), []string{"SMEMBERS"}, 1},
		{filling("HSET", number, number), []string{"HGETALL"}, 2},
		{filling("HSET", edgy, edgy), []string{"HGETALL"}, 2},
		{filling("ZADD", score, number), []string{"ZRANGE", "0", "-1", "WITHSCORES"}, 0},
		{filling("ZADD", score, edgy), []string{"ZRANGE", "0", "-1", "WITHSCORES"}, 0},
		{stream, nil, 0},
	} {
		for _, d.size = range []int{1, 5, 60, 700} {
			p.both("FLUSHALL")
			script := c.fill(d, "original")
			for _, args := range script {
				ask(p.theirs, args...)
			}
			read := func(from *client, key string) string {
				if c.read == nil { // with the times of pending entries, which are absolute here
					raw := ask(from, "XINFO", "STREAM", key, "FULL", "COUNT", "0")
					times := slices.DeleteFunc(leavesOf(raw), func(s string) bool { return len(s) != len("1700000000000") })
					return bulk(timeless(raw, strings.Fields("lag active-time radix-tree-keys radix-tree-nodes")) + strings.Join(slices.Compact(times), " "))
				}
				return withShortest(ask(from, slices.Insert(slices.Clone(c.read), 1, key)...))
			}
			want := read(p.theirs, "original")
			move := func(from, to *client, name, key string) {
				if reply := ask(to, "RESTORE", "copy", "0", leavesOf(ask(from, "DUMP", key))[0]); reply != "+OK\r\n" {
					t.Fatalf("%s, %d members, to %s: %q", script[0][0], d.size, name, reply)
				}
				if got := read(to, "copy"); got != want && (c.group == 0 || !sameUnordered(got, want, c.group)) {
					t.Fatalf("%s, %d members, to %s:\n got %.2000q\nwant %.2000q", script[0][0], d.size, name, got, want)
				}
			}
			move(p.theirs, p.ours, "us", "original")
			move(p.ours, p.theirs, "Redis", "copy")
		}
	}
}
