package integration

// These tests check that exit code 0 of import, export to Redis and restore means that all has
// arrived, and that nothing is replaced unasked.

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestImportFromABusyRedisFails(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "RPUSH queue a b")
	ours := harness.DialRedis(t, to.Resp)
	mustAll(t, ours, "CLIENT PAUSE 600000 WRITE")
	running := harness.StartCLI(t, "import", source.url(), "--addr", to.Resp, "--timeout", "2m")
	source.await(t, "INFO commandstats", "cmdstat_dump:")
	mustAll(t, source.Redis, "RPUSH queue c")
	mustAll(t, ours, "CLIENT UNPAUSE")
	if r, err := running.Finish(3 * time.Minute); err != nil || r.Code != 1 || !strings.Contains(r.Stderr, `"queue": somebody has changed it`) {
		t.Fatalf("%v, %v", r, err)
	}
	wantExit(t, to, 1, "--replace overwrites it", "import", source.url())
	talk(t, ours, "LRANGE queue 0 -1", "[a b]")
	wantExit(t, to, 0, "imported 1 key", "import", source.url(), "--replace")
	talk(t, ours, "LRANGE queue 0 -1", "[a b c]")
}

func TestNoLibraryIsReplacedUnasked(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	awaitFunctions(t, to)
	ours := harness.DialRedis(t, to.Resp)
	library := func(answer string) string {
		return "#!lua name=shop\nredis.register_function('whose', function() return '" + answer + "' end)"
	}
	mustReply(t, source.Redis, "FUNCTION", "LOAD", library("redis"))
	mustReply(t, ours, "FUNCTION", "LOAD", library("cluster"))
	wantExit(t, to, 1, "--replace overwrites it", "import", source.url())
	wantExit(t, to, 1, "--replace overwrites it", "export", "redis://"+source.addr+"/0")
	talk(t, ours, "FCALL whose 0", "cluster")
	talk(t, source.Redis, "FCALL whose 0", "redis")
	wantExit(t, to, 0, "the library", "import", source.url(), "--replace")
	wantExit(t, to, 0, "the library", "import", source.url())
	talk(t, ours, "FCALL whose 0", "redis")
}

func TestLockDoesNotMoveToRedisWithoutItsLease(t *testing.T) {
	t.Parallel()
	from, redis := startWithAPI(t, 1).Nodes[0], startSource(t)
	awaitHighestLevel(t, from)
	ours := harness.DialRedis(t, from.Resp)
	mustAll(t, ours, "SET plain v", "CONSUL WRITE set flagged v 7 0 -", fmt.Sprint("SET lock v LEASE ", ours.Do("LEASE", "GRANT", "600000")))
	wantExit(t, from, 1, `"lock": it belongs to a lease`, "export", "redis://"+redis.addr)
	talk(t, redis.Redis, "KEYS *", "[plain]")
	wantExit(t, from, 1, `"flagged": it has flags`, "import", "redis://"+from.Resp+"/0", "--db", "1")
	wantExit(t, from, 0, "exported 1 key", "export", "redis://"+redis.addr+"/0", "--replace", "--exclude", "lock", "--exclude", "flagged")
}

func TestMoveEndsWhenAProducerWritesToItsTarget(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET balance 0")
	move := harness.StartMove(t, "import", source.url(), "--addr", to.Resp)
	move.Expect(moveReady)
	ours := harness.DialRedis(t, to.Resp)
	mustAll(t, ours, "RPUSH queue first")
	move.End(1, `somebody writes to the target, for instance the key "queue"`)
	mustAll(t, ours, "RPUSH queue second")
	harness.StartMove(t, "import", source.url(), "--addr", to.Resp).End(1, "other data")
	talk(t, ours, "LINDEX queue -1", "second")
}

func TestRestoreFailsUnlessEveryKeyIsBack(t *testing.T) {
	t.Parallel()
	f := flushQueues(t, "SET a/same v EX 100000", "CONSUL WRITE set a/flags v 7 0 -", "RPUSH a/jobs old", "HSET a/hash f v", "XADD a/stream 1-1 f v", "XGROUP CREATE a/stream g 0")
	f.restore(0, "--all", "brought back 5 keys; 0 problems")
	f.restore(0, "--key a/jobs --key a/jobs --prefix a/s --prefix a/ --prefix a/h", "brought back 5 keys, 5 of them equal already; 0 problems")
	f.restore(1, "--prefix a/ --prefix typo/", `no key with the prefix "typo/"`)
	f.do("RPUSH a/jobs new", "CONSUL WRITE set a/flags v 8 0 -", "PERSIST a/same")
	f.restore(1, "--all --dry-run", "would leave out 3 keys")
	f.restore(0, "--all --exclude a/[jf]* --exclude a/same", "brought back 2 keys")

	out := harness.RunCLI(t, time.Minute, "restore", f.backup, "--all", "--output", "json", "--addr", f.node.Resp)
	var got struct {
		Keys, Kept int
		Listed     []struct{ Key, Action string }
	}
	if err := json.Unmarshal([]byte(out.Stdout), &got); err != nil || out.Code != 1 || got.Keys != 2 || got.Kept != 3 || fmt.Sprint(got.Listed[2:]) != "[{a/jobs kept}]" {
		t.Errorf("%v: %v", err, out)
	}
	f.want("[old new]", "LRANGE a/jobs 0 -1")
	f.restore(0, "--all --replace", "brought back 5 keys")
	f.want("[old]", "LRANGE a/jobs 0 -1")
}

func TestImportFailsIfAWorkerDrainsAQueueAfterItsCopy(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "RPUSH queue a", "RPUSH timed a", "EXPIRE timed 100000", "SET stays v")
	ours := harness.DialRedis(t, to.Resp)
	mustAll(t, ours, "SET other v", "CLIENT PAUSE 600000 WRITE")
	running := harness.StartCLI(t, "import", source.url(), "--addr", to.Resp, "--timeout", "2m")
	source.await(t, "INFO commandstats", "cmdstat_dump:calls=2")
	mustAll(t, source.Redis, "LPOP queue", "LPOP timed")
	mustAll(t, ours, "CLIENT UNPAUSE")
	r, err := running.Finish(3 * time.Minute)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stderr, `"queue": somebody has deleted it`) || !strings.Contains(r.Stdout, " 2 problems") {
		t.Fatalf("%v, %v", r, err)
	}
}

func TestReplacedKeyLosesItsLeaseAndFlags(t *testing.T) {
	t.Parallel()
	f, source := flushQueues(t, "SET plain v", "SET timed v EX 100000", "CONSUL WRITE set flagged v 7 0 -"), startSource(t)
	mustAll(t, source.Redis, "SET plain v", "SET timed v EX 100000", "SET flagged v")
	ours := harness.DialRedis(t, f.node.Resp)
	mustAll(t, ours, "ACL SETUSER limited on nopass ~* +@all -consul|write")
	for _, args := range [][]string{{"restore", f.backup, "--all"}, {"import", source.url()}} {
		lease := fmt.Sprint(ours.Do("LEASE", "GRANT", "600000"))
		mustAll(t, ours, "CONSUL WRITE lock plain v 9 0 "+lease+" lock timed v 0 0 "+lease+" lock flagged v 7 0 "+lease, "EXPIRE timed 100000")
		wantExit(t, f.node, 1, "--replace", args...)
		mustSay(t, 1, "NOPERM", append(args, "--replace", "--addr", "redis://limited:any@"+f.node.Resp)...)
		wantExit(t, f.node, 0, "3 keys", append(args, "--replace")...)
		talk(t, ours, "LEASE REVOKE "+lease, "0")
		wantExit(t, f.node, 0, "3 keys", args...)
	}
	mustAll(t, ours, "CONSUL WRITE set plain v 9 0 -")
	wantExit(t, f.node, 1, "not verified through", "verify", source.url())
	if r := harness.RunCLI(t, time.Minute, "export", source.url()+"/0", "--replace", "--exclude", "plain", "--addr", f.node.Resp); strings.Contains(r.Stderr, "CONSUL") {
		t.Errorf("export warns of raftcask's own commands: %v", r)
	}
}

func TestRestoreCountsAMergedKeyForItsDatabase(t *testing.T) {
	t.Parallel()
	f := flushQueues(t, "RPUSH jobs old")
	f.do("RPUSH jobs new")
	f.restore(0, "--all --merge", "1 key into database 0")
	f.restore(1, "--prefix typo/", "--until selects an earlier moment")
}
