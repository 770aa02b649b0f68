package integration

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestFlushedKeysComeBackIntoTheRunningCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "continuous")
	awaitHighestLevel(t, n)
	stop := startFollowing(t, dir, n.Resp, 1)
	r := harness.DialRedis(t, n.Resp)
	do := func(line string) string { return fmt.Sprint(r.Do(strings.Fields(line)...)) }
	do("CONSUL WRITE set app/flags v 7 0 x")
	do("SET app/leased v LEASE " + do("LEASE GRANT 600000"))
	do("SET app/later old")
	do("SET app* glob")
	do("SELECT 2")
	do("RPUSH large " + strings.Repeat(strings.Repeat("j", 1000)+" ", 3000)) // moves in pages
	do("XADD stream 1-1 f v")
	do("XGROUP CREATE stream g 0")
	do("XREADGROUP GROUP g w STREAMS stream >")
	do("ZADD zset 1.5 m")
	do("SET brief v EX 100000")
	many := []string{"MSET"}
	for i := range 25 {
		many = append(many, fmt.Sprint("k", i), "v")
	}
	r.Do(many...)
	reads := func() string {
		return fmt.Sprint(do("LLEN large"), do("XPENDING stream g"), do("ZRANGE zset 0 -1 WITHSCORES"), len(do("TTL brief")) > 4, do("DBSIZE"))
	}
	want := reads()
	var archive bytes.Buffer
	zipped := gzip.NewWriter(&archive)
	_, _ = zipped.Write([]byte(harness.MustCLI(t, time.Minute, "backup", "-", "--addr", n.Resp).Stdout))
	packed := filepath.Join(c.Dir, "backup.tar.gz")
	if err := zipped.Close(); err != nil || os.WriteFile(packed, archive.Bytes(), 0o600) != nil {
		t.Fatal("the archive was not written", err)
	}
	do("FLUSHDB")
	do("SELECT 0")
	do("DELPREFIX app")
	do("SET app/later new")
	stop()

	shown := harness.MustCLI(t, time.Minute, "inspect", dir).Stdout
	before := regexp.MustCompile(`flush +entry \d+ deleted database 2 at \S+; --until (\d+) restores`).FindStringSubmatch(shown)
	if before == nil || !strings.Contains(shown, "from     revision") || strings.Contains(shown, "GAP") {
		t.Fatalf("inspect shows:\n%s", shown)
	}
	unused := filepath.Join(c.Dir, "unused")
	mustSay(t, 1, "--until "+before[1]+" restores what came before that", "restore", dir, unused, "--until", "999999")
	mustSay(t, 1, "raftcask inspect", "cask", "verify", dir)
	mustSay(t, 0, "keys     29 in database 2", "inspect", packed)
	mustSay(t, 2, "give DIR", "restore", dir, unused, "--db", "2")

	mustSay(t, 0, "brought back 29 keys", "restore", dir, "--until", before[1], "--db", "2", "--addr", n.Resp)
	if do("SELECT 2"); reads() != want {
		t.Errorf("database 2 has %s, want %s", reads(), want)
	}
	do("SELECT 0")
	mustSay(t, 1, "brought back 1 key; 0 problems; left out 1 key", "restore", packed, "--prefix", "app/", "--addr", n.Resp)
	if got := do("MGET app/flags app/leased app/later app*"); got != "[v <nil> new <nil>]" || !strings.Contains(do("CONSUL GET app/flags"), " 7 ") {
		t.Errorf("database 0 has %s, and %s", got, do("CONSUL GET app/flags"))
	}
	mustSay(t, 0, "brought back 2 keys", "restore", packed, "--key", "app/later", "--prefix", "app*", "--replace", "--addr", n.Resp)
	mustSay(t, 1, "does not have it", "restore", packed, "--key", "never", "--addr", n.Resp)
	if got := do("MGET app/later app*"); got != "[old glob]" {
		t.Errorf("after --replace: %s", got)
	}
}

// flushedQueues is a node that has lost all keys, and the backup from before that.
type flushedQueues struct {
	t      *testing.T
	node   *harness.Node
	backup string
	do     func(lines ...string) string // returns the reply to the last one
}

func flushQueues(t *testing.T, before ...string) *flushedQueues {
	c := harness.StartCluster(t, 1)
	f := &flushedQueues{t: t, node: c.Nodes[0], backup: filepath.Join(c.Dir, "backup")}
	awaitHighestLevel(t, f.node)
	r := harness.DialRedis(t, f.node.Resp)
	f.do = func(lines ...string) (reply string) {
		for _, line := range lines {
			reply = fmt.Sprint(r.Do(strings.Fields(line)...))
		}
		return reply
	}
	f.do(before...)
	harness.MustCLI(t, time.Minute, "backup", f.backup, "--addr", f.node.Resp)
	f.do("FLUSHALL")
	return f
}

// restore runs the command with flags, in which NODE stands for the node's address.
func (f *flushedQueues) restore(code int, flags string, want ...string) {
	f.t.Helper()
	if !strings.Contains(flags, "--addr") {
		flags += " --addr NODE"
	}
	args := append([]string{"restore", f.backup}, strings.Fields(strings.ReplaceAll(flags, "NODE", f.node.Resp))...)
	out := harness.RunCLI(f.t, time.Minute, args...)
	if out.Code != code {
		f.t.Fatalf("restore %s: %v", flags, out)
	}
	wantInOrder(f.t, out.Stdout+out.Stderr, want...)
}

func (f *flushedQueues) want(want string, lines ...string) {
	f.t.Helper()
	if got := f.do(lines...); got != want {
		f.t.Errorf("%q: %.200s, want %s", lines, got, want)
	}
}

func TestRestoreWritesOnlyWhereItWasTold(t *testing.T) {
	t.Parallel()
	f := flushQueues(t, "SET a/k 0", "SET b/k 0", "SET c/k 0", "SELECT 1", "RPUSH jobs old", "SELECT 2", "SET k 2", "SELECT 3", "SET k 3")
	f.do("SELECT 1", "RPUSH jobs new")
	for _, flags := range []string{
		"--db 1 --replace --addr redis://NODE/11", "--db 1 --addr redis://NODE/0", "--all --addr redis://NODE/1", "--db 1 --to-db 11 --addr redis://NODE/1",
		"--db 1 --db 2 --to-db 11", "--db 1,2 --to-db 11,11", "--all --to-db 11", "--db 1 --to-prefix=", "--db 1 --merge --replace", "--dry-run",
		"--all=false --replace",
	} {
		f.restore(2, flags)
	}
	f.restore(0, "--all --replace --dry-run", `would replace: database 1, list "jobs"`, `would bring back: database 2, string "k"`, "would bring back 6 keys")
	f.restore(1, "--db 0 --db 7 --prefix a/ --prefix typo/ --dry-run", "would bring back 1 key", `no key with the prefix "typo/"`, "no such keys in database 7")
	f.want("[new]", "LRANGE jobs 0 -1")
	f.want("0", "SELECT 2", "DBSIZE")

	f.restore(0, "--db 1 --to-db 11 --db 2 --to-db 0 --replace", "brought back 2 keys")
	f.restore(0, "--db 1 --to-prefix old: --replace")
	f.want("[old]", "SELECT 11", "LRANGE jobs 0 -1")
	f.want("[old]", "SELECT 1", "LRANGE old:jobs 0 -1")
	f.want("[new]", "LRANGE jobs 0 -1")
	f.want("2", "SELECT 0", "GET k")
	f.restore(0, "--db 2 --db 3 --key k", "brought back 2 keys")
	f.want("3", "SELECT 3", "GET k")
	f.restore(1, "--all", `left out: database 1, list "jobs"`, "brought back 5 keys, 2 of them equal already; 0 problems; left out 1 key", "name one with --db and --key")

	out := harness.MustCLI(t, time.Minute, "export", "-", "--format", "map", "--db", "0", "--prefix", "b/", "--prefix", "none/", "--prefix", "a/", "--addr", f.node.Resp)
	if want := "{\n\t\"a/k\": \"0\",\n\t\"b/k\": \"0\"\n}\n"; out.Stdout != want {
		t.Errorf("the export of two prefixes is %q", out.Stdout)
	}
}

func TestLostJobsJoinTheNewOnes(t *testing.T) {
	t.Parallel()
	large := "RPUSH large"
	for i := range 3000 { // several pages
		large += fmt.Sprint(" ", i)
	}
	f := flushQueues(t, "LPUSH jobs a b b", large, "SADD set a b", "ZADD later 1 a 2 b", "HSET hash a old b old", "SET count 7", "SADD other a",
		"HEXPIRE hash 100000 FIELDS 2 a b",
		"XADD stream 1-1 job done", "XADD stream 2-1 job taken", "XADD stream 3-1 job waiting", "XGROUP CREATE stream g 0",
		"XREADGROUP GROUP g w COUNT 2 STREAMS stream >", "XACK stream g 1-1")
	f.do("LPUSH jobs new", "LPUSH large new", "SADD set b c", "ZADD later 9 b", "HSET hash b new", "SET count 1", "SET other string", "XADD stream * job new")
	f.restore(1, "--all --merge --dry-run", `would merge: database 0, list "jobs": 3 members`)
	f.want("[new]", "LRANGE jobs 0 -1")
	for _, jobs := range []string{"3 members of the backup, besides 0", "0 members of the backup, besides 3"} { // twice does no harm
		f.restore(1, "--all --merge", `left out: database 0, set "other": it is a string`, `merged: database 0, list "jobs": `+jobs, "and merged 6", "left out 2 keys")
		f.want("[new b b a]", "LRANGE jobs 0 -1")
		f.want("[2999]", "LRANGE large 3000 -1")
		f.want("3", "SCARD set")
		f.want("[a 1 b 9]", "ZRANGE later 0 -1 WITHSCORES")
		f.want("[old new]", "HMGET hash a b")
		if times := f.do("HTTL hash FIELDS 2 a b"); !regexp.MustCompile(`^\[\d{5,6} -1\]$`).MatchString(times) {
			t.Errorf("the fields have the times %s", times)
		}
		f.want("[1 string]", "MGET count other")
		f.want("3", "XLEN stream")
	}
	wantInOrder(t, f.do("XREADGROUP GROUP g w STREAMS stream >"), "job new", "job taken", "job waiting")
}
