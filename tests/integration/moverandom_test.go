package integration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// moveCommands are the random commands. S is "small" or "large", as in fillRedis; # is a number
// below 3,000, and % one below 3. A time to live ends before the cut-over does, or long after the
// test.
var moveCommands = strings.Split(`SET key:# #; SET key:% # PX 1%; SET key:# # EX 10000#; DEL key:#; INCR key:%; PERSIST key:#; SETRANGE text #00 x
SELECT %; SELECT 0; SELECT 0; SELECT 0; MOVE key:% %; RENAME key:# key:#; COPY S:list copy REPLACE; COPY S:stream copy REPLACE
LPUSH S:list # #; RPUSH S:list # %; LPOP S:list; RPOP S:list %; LSET S:list # x; LREM S:list 1 %; LINSERT S:list AFTER x #; LMOVE S:list key:# LEFT RIGHT
HSET S:hash # #; HDEL S:hash #; EXPIRE S:hash 10000#; PERSIST S:hash; SADD S:set #; SPOP S:set; ZADD S:zset # #; ZPOPMIN S:zset; ZINCRBY S:zset 0.1 #
XADD S:stream * f #; XDEL S:stream #-18446744073709551615; XTRIM S:stream MAXLEN 29%%; XREADGROUP GROUP g c% COUNT 2 STREAMS S:stream >
XACK S:stream g #-18446744073709551615; XCLAIM S:stream g c% 0 #-18446744073709551615; XGROUP CREATE S:stream g% $; XGROUP DESTROY S:stream g%
XGROUP DELCONSUMER S:stream g c%; XGROUP CREATECONSUMER empty g c#; XGROUP SETID empty g #; XSETID empty #; XGROUP CREATE key:# g 0 MKSTREAM
EVAL redis.call('SADD',KEYS[1],redis.call('INCR',KEYS[2])) 2 scripted count`, "\n")

// randomCommands returns a source of commands, and a function that waits until some more were
// taken.
func randomCommands(t *testing.T, rng *rand.Rand) (next func() string, await func(n int64)) {
	lines, holes := strings.Split(strings.Join(moveCommands, ";"), ";"), regexp.MustCompile(`S:|#|%`)
	var taken atomic.Int64
	next = func() string {
		taken.Add(1)
		return holes.ReplaceAllStringFunc(lines[rng.IntN(len(lines))], func(hole string) string {
			return map[string]string{"S:": []string{"small:", "large:"}[rng.IntN(2)], "#": fmt.Sprint(rng.IntN(3000)), "%": fmt.Sprint(rng.IntN(3))}[hole]
		})
	}
	return next, func(n int64) {
		goal := taken.Load() + n
		harness.Eventually(t, 3*time.Minute, "the commands", func() error {
			if left := goal - taken.Load(); left > 0 {
				return fmt.Errorf("%d are left", left)
			}
			return nil
		})
	}
}

// everything reads all data of a server, with none of the code of import and verify.
func everything(t *testing.T, addr string) map[string]string {
	c, all := harness.DialRedis(t, addr), map[string]string{}
	items := func(args ...string) []any { list, _ := c.Do(args...).([]any); return list }
	sorted := func(width int, args ...string) (members []string) {
		for m := range slices.Chunk(items(args...), width) {
			members = append(members, fmt.Sprintf("%q", m))
		}
		return slices.Sorted(slices.Values(members))
	}
	all["libraries"] = fmt.Sprint(sorted(1, "FUNCTION", "LIST", "WITHCODE"))
	for db := range 4 {
		c.Do("SELECT", fmt.Sprint(db))
		for _, item := range items("KEYS", "*") {
			name, value := fmt.Sprint(item), []any{}
			switch kind := fmt.Sprint(c.Do("TYPE", name)); kind {
			case "string":
				value = append(value, c.Do("GET", name))
			case "list":
				value = items("LRANGE", name, "0", "-1")
			case "hash":
				value = append(value, sorted(2, "HGETALL", name))
			case "set":
				value = append(value, sorted(1, "SMEMBERS", name))
			case "zset":
				for m := range slices.Chunk(items("ZRANGE", name, "0", "-1", "WITHSCORES"), 2) {
					var score float64 // the two servers print different numbers of digits
					_, _ = fmt.Sscan(fmt.Sprint(m[1]), &score)
					value = append(value, m[0], score)
				}
			case "stream":
				info := items("XINFO", "STREAM", name)
				value = append(items("XRANGE", name, "-", "+"), info[slices.Index(info, "last-generated-id")+1])
				for _, group := range items("XINFO", "GROUPS", name) {
					group, _ := group.([]any)
					value = append(value, group[:8])
					for _, pending := range items("XPENDING", name, fmt.Sprint(group[1]), "-", "+", "100000") {
						pending, _ := pending.([]any)
						value = append(value, pending[0], pending[1], pending[3])
					}
				}
			}
			all[fmt.Sprintf("%q in database %d", name, db)] = fmt.Sprint(c.Do("PTTL", name) == int64(-1), value)
		}
	}
	return all
}

func wantSameData(t *testing.T, source, target string) {
	t.Helper()
	want, got := everything(t, source), everything(t, target)
	for _, name := range slices.Concat(slices.Collect(maps.Keys(want)), slices.Collect(maps.Keys(got))) {
		if a, b := want[name], got[name]; a != b {
			for min(len(a), len(b)) > 100 && a[:100] == b[:100] {
				a, b = a[50:], b[50:]
			}
			t.Fatalf("%s differs:\nsource %.300s\ntarget %.300s", name, a, b)
		}
	}
}

func loadLibrary(t *testing.T, conn *harness.Redis, name string) {
	t.Helper()
	if got := conn.Do("FUNCTION", "LOAD", "#!lua name="+name+"\nredis.register_function('"+name+"', function() return 1 end)"); got != name {
		t.Fatal(got)
	}
}

func TestMoveInAndOutUnderRandomCommandsAndFaults(t *testing.T) {
	t.Parallel()
	rng, c, old, fresh := harness.NewRand(t), startWithAPI(t, 3), startSource(t), startSource(t)
	fillRedis(t, old.Redis)
	loadLibrary(t, old.Redis, "early")
	next, await := randomCommands(t, rand.New(rand.NewPCG(rng.Uint64(), 0)))
	stop := keepSending(t, old.addr, next)
	leader := c.Leader()
	args := []string{"import", old.url(), "--addr", leader.Resp + "," + c.AddrList()}
	move := harness.StartMove(t, args...)
	move.Expect(moveReady)
	killLeader := func() { // the move listens to its first address
		leader.Kill()
		move.Expect(moveNotReady, moveReady)
		leader.Start()
		leader.WaitReady()
	}
	killLeader()
	faults := []func(){
		func() { mustAll(t, old.Redis, "CLIENT KILL USER app"); move.Expect(moveNotReady) },
		func() { mustAll(t, old.Redis, "SELECT 1", "FLUSHDB", "SELECT 0"); move.Expect(moveNotReady) },
		func() { mustAll(t, old.Redis, "SWAPDB 2 3"); move.Expect(moveNotReady) },
		func() { _ = move.Kill(); await(100); move = harness.StartMove(t, args...) },
	}
	for _, i := range rng.Perm(len(faults)) {
		faults[i]()
		move.Expect(moveReady)
	}

	// Only with --replace does a move go on after the writes of others to its target.
	_ = move.Kill()
	move = harness.StartMove(t, append(args, "--replace")...)
	move.Expect(moveReady)

	// No comparison of all keys follows any more, which could hide a change that was missed.
	mustAll(t, harness.DialRedis(t, c.Leader().Resp), "SET stray x", "SET scripted x", "LSET large:list 7 wrong", "SELECT 3", "SADD numbers 4")
	mustAll(t, old.Redis, "FUNCTION DELETE early")
	loadLibrary(t, old.Redis, "late")
	await(2000)
	stop()
	move.CutOver(0, moveEqual)
	wantSameData(t, old.addr, c.Leader().Resp)

	leader = c.Leader()
	follower := c.Others(leader)[0]
	stop = keepSending(t, follower.Resp, next)
	move = harness.StartMove(t, "export", "redis://"+fresh.addr, "--addr", leader.Resp+","+follower.Resp)
	move.Expect(moveReady)
	killLeader()
	await(500)
	stop()
	move.CutOver(0, moveEqual)
	wantSameData(t, follower.Resp, fresh.addr)
}
