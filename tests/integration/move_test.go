package integration

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	moveReady    = "raftcask: ready: "
	moveNotReady = "raftcask: not ready"
	moveEqual    = "the target is equal to the source"
)

// keepSending sends the commands that next returns, until stop is called. It ignores the replies,
// and connects again after a failure.
func keepSending(t *testing.T, addr string, next func() string) (stop func()) {
	done := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() {
		var conn *harness.Redis
		for {
			select {
			case <-done:
				if conn != nil {
					_ = conn.Close()
				}
				return
			case <-time.After(time.Millisecond):
			}
			if conn == nil {
				conn, _ = harness.TryDialRedis(addr)
			} else if _, err := conn.Try(strings.Fields(next())...); err != nil {
				_, conn = conn.Close(), nil
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); sender.Wait() })
	t.Cleanup(stop)
	return stop
}

// inTurn returns the lines one after the other, for ever.
func inTurn(lines ...string) func() string {
	i := -1
	return func() string { i++; return lines[i%len(lines)] }
}

func TestCutOverNoticesAWriterThatWasNotStopped(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "XADD events 1 f v", "XGROUP CREATE events g 0", "XREADGROUP GROUP g ann STREAMS events >")
	args := []string{"import", source.url(), "--addr", to.Resp}
	for _, writer := range [][]string{{"INCR count"}, {"EVAL redis.call('SET','k',1)redis.call('DEL','k') 0"}, {"XCLAIM events g ann 0 1"}} {
		stop := keepSending(t, source.addr, inTurn(writer...))
		move := harness.StartMove(t, args...)
		move.Expect(moveReady)
		move.CutOver(1, "somebody still writes to the source")
		stop()
	}

	mustAll(t, source.Redis, "ACL SETUSER app -client|pause")
	harness.StartMove(t, append(args, "--pause-source", "10m")...).End(1, "--pause-source: Redis refuses")
	mustAll(t, source.Redis, "ACL SETUSER app +client|pause")

	// A pause shuts the writer out, and keys that expire are no writers.
	stop := keepSending(t, source.addr, inTurn("INCR count"))
	move := harness.StartMove(t, append(args, "--pause-source", "10m")...)
	move.Expect(moveReady)
	move.CutOver(0, moveEqual)
	wantExit(t, to, 0, " 0 problems", "verify", source.url(), "--exact")
	mustAll(t, source.Redis, "CLIENT UNPAUSE")
	stop()
	move = harness.StartMove(t, append(args, "--replace")...)
	move.Expect(moveReady)
	source.Do("EVAL", "for i = 1, 3000 do redis.call('SET', 'session:' .. i, i, 'PX', i) end", "0")
	move.CutOver(0, moveEqual)
}

func TestMoveHarmsNoOtherData(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1, "--max-value-bytes", "1KiB").Nodes[0], startSource(t)
	ours, args := harness.DialRedis(t, to.Resp), []string{"import", source.url(), "--addr", to.Resp}
	mustAll(t, source.Redis, "SET a new", "SELECT 2", "SET b 2", "SELECT 0")
	mustAll(t, ours, "SET mine 1")
	harness.StartMove(t, args...).End(1, `other data, such as the key "mine"`)
	wantExit(t, to, 1, `other data, such as the key "a"`, "export", source.url())
	wantExit(t, to, 1, "waits for a line on standard input", "import", source.url(), "--follow")
	harness.StartMove(t, "import", "redis://"+to.Resp, "--addr", to.Resp, "--replace").End(1, "are the same")

	// A prefix or a database is a target of its own.
	harness.StartMove(t, append(args, "--prefix", "shop:")...).CutOver(0, "imported 2 keys")
	stop := keepSending(t, source.addr, inTurn("SET b other", "DEL b"))
	harness.StartMove(t, "import", source.url()+"/2", "--addr", to.Resp, "--db", "5").CutOver(0, "imported 1 key")
	stop()
	mustAll(t, source.Redis, "DEL b")
	if got := fmt.Sprint(ours.Do("MGET", "mine", "shop:a"), ours.Do("DBSIZE"), ours.Do("SELECT", "5"), ours.Do("KEYS", "*")); got != "[1 new] 2OK[b]" {
		t.Errorf("the cluster has %s", got)
	}
	back := startSource(t)
	wantExit(t, to, 0, "exported 1 key", "export", "redis://"+back.addr+"/1", "--db", "5")
	if got := fmt.Sprint(back.Do("DBSIZE"), back.Do("SELECT", "1"), back.Do("KEYS", "*")); got != "0OK[b]" {
		t.Errorf("Redis has %s", got)
	}

	// A second command takes over. The first must not touch what is in use after the cut-over.
	first := harness.StartMove(t, append(args, "--replace")...)
	first.Expect(moveReady)
	mustAll(t, ours, "SET early 1")
	first.Expect(`somebody writes to the target, for instance the key "early"`)
	second := harness.StartMove(t, args...)
	first.End(1, "another move has taken it")
	second.CutOver(0, moveEqual)
	wantExit(t, to, 0, ": 2 keys", "verify", source.url(), "--exact")
	harness.StartMove(t, args...).End(1, "other data")

	// What cannot be copied is named before the application is stopped.
	tooLong := strings.Repeat("k", 70_000)
	mustAll(t, source.Redis, "SET long "+strings.Repeat("x", 2000))
	move := harness.StartMove(t, append(args, "--replace")...)
	move.Expect(`warning: database 0, key "long"`, moveReady)
	mustAll(t, source.Redis, "SET "+tooLong+" v", "DEL "+tooLong)
	move.CutOver(1, "1 problem")

	// A source that restarts without its data does not take the copy with it.
	move = harness.StartMove(t, append(args, "--replace")...)
	move.Expect(moveReady)
	_, _ = source.Try("SHUTDOWN", "NOSAVE") // it has no reply
	move.Expect(moveNotReady)
	startSourceAt(t, source.addr)
	move.End(1, "come back with 0 of its 3 keys")
	if harness.StartMove(t, args...).End(1, "come back with 0"); to.Ask("GET", "a") != "new" {
		t.Error("the copy is gone")
	}
}

func TestMoveRefusesAServerThatWouldReportNothingAndHidesItsPassword(t *testing.T) {
	t.Parallel()
	to := startWithAPI(t, 1).Nodes[0]
	for want, flags := range map[string][]string{
		"does not report its changes": {"--rename-command", "HELLO", ""},
		"unknown command":             {"--rename-command", "HELLO", "", "--rename-command", "AUTH", ""},
		"WRONGPASS":                   {"--user", "mover", "off"},
	} {
		source := startSource(t, flags...)
		if want != "WRONGPASS" {
			mustAll(t, source.Redis, "ACL SETUSER mover on >hunter2 ~* +@all")
		}
		for _, verb := range []string{"import", "export"} {
			move := harness.StartMove(t, verb, "redis://mover:hunter2@"+source.addr, "--addr", to.Resp)
			if move.End(1, want); strings.Contains(move.Output(), "hunter2") {
				t.Errorf("%s shows the password: %s", verb, move.Output())
			}
		}
	}
}

func TestMoveSaysWhatWillNotWorkAndLeavesExcludedKeysOut(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1, "--max-value-bytes", "1KiB").Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET job 1", "SET cache:small 1", "SET cache:long "+strings.Repeat("x", 2000), "OBJECT IDLETIME job", "OBJECT ENCODING job", "BGSAVE")
	args := []string{"import", source.url(), "--addr", to.Resp}
	move := harness.StartMove(t, args...)
	move.Expect("will fail there: OBJECT IDLETIME\n", `key "cache:long"`, "--exclude leaves keys out", moveReady)
	mustAll(t, source.Redis, "SWAPDB 1 2")
	move.Expect("will fail there: SWAPDB\n")
	_ = move.Kill()

	// The first command has left a copy of cache:small, which would go stale.
	stop := keepSending(t, source.addr, inTurn("INCR cache:small"))
	harness.StartMove(t, append(args, "--exclude", "cache:*")...).CutOver(0, "imported 1 key,")
	stop()
	if got := fmt.Sprint(to.Ask("KEYS", "*")); got != "[job]" {
		t.Errorf("the cluster has %s", got)
	}
	mustAll(t, harness.DialRedis(t, to.Resp), "SET cache:own 1")
	harness.StartMove(t, append(args, "--exclude", "cache:*", "--replace")...).CutOver(0, `such as "cache:own"; they are left as they are`)
	wantExit(t, to, 0, "imported 1 key,", "import", source.url(), "--exclude", "*:long", "--exclude", "*:small")
	wantExit(t, to, 0, ": 1 key,", "verify", source.url(), "--exact", "--exclude", "cache:*")

	source.await(t, "SAVE", "OK")
	file := fmt.Sprint(source.Do("CONFIG", "GET", "dir").([]any)[1], "/dump.rdb")
	wantExit(t, to, 0, "imported 1 key,", "import", file, "--exclude", "cache:*")
	wantExit(t, to, 0, ": 1 key,", "verify", file, "--exact", "--exclude", "cache:*")

	hosted := startSource(t)
	mustAll(t, hosted.Redis, "ACL SETUSER default -client|tracking")
	harness.StartMove(t, "export", "redis://"+hosted.addr, "--addr", to.Resp).End(1, "does not report its changes")
	wantExit(t, to, 0, "exported 1 key,", "export", "redis://"+hosted.addr, "--exclude", "job")
	if got := fmt.Sprint(hosted.Do("KEYS", "*")); got != "[cache:own]" {
		t.Errorf("Redis has %s", got)
	}
}

func TestMoveAcceptsATargetWithManyExcludedKeys(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET job 1")
	mustAll(t, harness.DialRedis(t, to.Resp), "MSET cache:a 1 cache:b 2 cache:c 3")
	harness.StartMove(t, "import", source.url(), "--addr", to.Resp, "--exclude", "cache:*").CutOver(0, "imported 1 key,")
}

func TestMoveFollowsTheSourceThroughAFailover(t *testing.T) {
	t.Parallel()
	to, master, replica := startWithAPI(t, 1).Nodes[0], startSource(t), startSource(t)
	mustAll(t, master.Redis, "SET balance old", "SET lock holder PX 600000")
	mustAll(t, replica.Redis, "REPLICAOF "+master.host+" "+master.port)
	replica.await(t, "DBSIZE", "2")
	move := harness.StartMove(t, "import", master.url(), "--addr", to.Resp)
	move.Expect(moveReady)
	mustAll(t, replica.Redis, "REPLICAOF NO ONE", "SET balance new", "PEXPIRE lock 620000")
	mustAll(t, master.Redis, "REPLICAOF "+replica.host+" "+replica.port)
	move.Expect(moveNotReady, "following its master", moveReady)
	move.CutOver(0, moveEqual)
	ours, _ := to.Ask("PEXPIRETIME", "lock").(int64)
	if theirs, _ := replica.Do("PEXPIRETIME", "lock").(int64); to.Ask("GET", "balance") != "new" || ours < theirs-5000 {
		t.Errorf("the balance is %v, and the lock ends %d ms early", to.Ask("GET", "balance"), theirs-ours)
	}
}

// The installed Redis may lack fields that expire, so a node of raftcask is the source.
func TestMoveKeepsTheTimesOfFieldsWhileTheyExpire(t *testing.T) {
	t.Parallel()
	from, to := startWithAPI(t, 1).Nodes[0], startWithAPI(t, 1).Nodes[0]
	source := harness.DialRedis(t, from.Resp)
	move := harness.StartMove(t, "import", "redis://"+from.Resp, "--addr", to.Resp)
	move.Expect(moveReady)
	const script = `for i = 1, 2000 do
		for _, key in ipairs({'large', 'small:' .. i % 200, 'single:' .. i}) do
			redis.call('HSET', key, i, string.rep('x', 100))
			redis.call('HPEXPIRE', key, i == 2000 and 3600000 or 3 * i, 'FIELDS', 1, i)
		end
	end`
	if err, failed := source.Do("EVAL", script, "0").(error); failed {
		t.Fatal(err)
	}
	move.CutOver(0, moveEqual)
	harness.Eventually(t, time.Minute, "the fields have expired", func() error {
		if got := fmt.Sprint(to.Ask("DBSIZE"), to.Ask("HKEYS", "large"), to.Ask("HKEYS", "small:0")); got != "3 [2000] [2000]" {
			return fmt.Errorf("%.100s", got)
		}
		return nil
	})
	wantExit(t, to, 0, " 0 problems", "verify", "redis://"+from.Resp, "--exact")
}

func TestMoveFollowsARedisClusterWhoseSlotsMove(t *testing.T) {
	t.Parallel()
	to := startWithAPI(t, 1).Nodes[0]
	low, high, replica := startShards(t)
	mustAll(t, low.Redis, "SET b low", "SET {b}gone 1")
	mustAll(t, high.Redis, "SET a high")
	wantExit(t, to, 1, "must be a single server", "export", "redis://"+low.addr)
	move := harness.StartMove(t, "import", low.url(), "--addr", to.Resp)
	move.Expect(moveReady)

	slot, from, into := fmt.Sprint(high.Do("CLUSTER", "KEYSLOT", "a")), fmt.Sprint(high.Do("CLUSTER", "MYID")), fmt.Sprint(low.Do("CLUSTER", "MYID"))
	mustAll(t, low.Redis, "CLUSTER SETSLOT "+slot+" IMPORTING "+from)
	mustAll(t, high.Redis, "CLUSTER SETSLOT "+slot+" MIGRATING "+into, "MIGRATE "+low.host+" "+low.port+" a 0 60000")
	move.Expect(moveNotReady)
	for _, n := range []redisSource{low, high} {
		mustAll(t, n.Redis, "CLUSTER SETSLOT "+slot+" NODE "+into)
	}
	move.Expect(moveReady)

	replica.await(t, "CLUSTER NODES", "0-8000 "+slot)
	replica.await(t, "DBSIZE", "3")
	mustAll(t, replica.Redis, "CLUSTER FAILOVER TAKEOVER")
	move.Expect(moveNotReady, moveReady)
	mustAll(t, replica.Redis, "DEL {b}gone", "SET b promoted")
	mustAll(t, high.Redis, "SET d late")
	move.CutOver(0, "imported 3 keys")
	if got := fmt.Sprint(to.Ask("MGET", "a", "b", "d"), to.Ask("DBSIZE")); got != "[high promoted late] 3" {
		t.Errorf("the cluster has %s", got)
	}
}
