package integration

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// extremeKey is a key whose name, size or time is near a limit.
type extremeKey struct {
	name     string
	read     []string // the command that returns all of it
	digest   [sha256.Size]byte
	expireAt int64 // -1 for never
}

func digestOf(reply any) [sha256.Size]byte { return sha256.Sum256(fmt.Append(nil, reply)) }

func mustReply(t *testing.T, conn *harness.Redis, args ...string) any {
	t.Helper()
	reply := conn.Do(args...)
	if err, failed := reply.(error); failed {
		t.Fatalf("%.40q: %v", args[:min(len(args), 3)], err)
	}
	return reply
}

// writeExtremeKeys writes each kind of value under a plain name, an odd one and the longest one.
func writeExtremeKeys(t *testing.T, conn *harness.Redis) (keys []extremeKey) {
	rng := rand.New(rand.NewPCG(seedtest.New(t), 0))
	pieces := []string{"\x00", "\xff", "\r\n", "\"", ",", "\t", " ", "=", "#", "/", "/../", "*", "\\", "{a}", "é", "\ufeff", ":raftcask-import:", strings.Repeat("/"+strings.Repeat("d", 200), 25)}
	odd := func() string { return pieces[rng.IntN(len(pieces))] + pieces[rng.IntN(len(pieces))] }
	long := strings.Repeat("v", 1<<20+rng.IntN(100))
	for i, kind := range [][2][]string{
		{{"GET"}, {"SET", ""}},
		{{"GET"}, {"SET", odd()}},
		{{"GET"}, {"SET", "REDIS0011\xfa" + odd()}},
		{{"GET"}, {"SET", "user default on nopass ~* +@all\n"}},
		{{"GET"}, {"SET", long + odd()}},
		{{"GET"}, {"SETBIT", strconv.Itoa(8<<23 + rng.IntN(1<<20)), "1"}},
		{{"LRANGE", "0", "-1"}, {"RPUSH", odd(), ""}},
		{{"LRANGE", "0", "-1"}, append([]string{"RPUSH"}, slices.Repeat([]string{long[:500]}, 3000)...)},
		{{"HGETALL"}, {"HSET", odd(), long}},
		{{"SMEMBERS"}, {"SADD", odd()}},
		{{"ZRANGE", "0", "-1", "WITHSCORES"}, {"ZADD", "-inf", odd()}},
		{{"XRANGE", "-", "+"}, {"XADD", "18446744073709551615-1", odd(), long}},
	} {
		plain := fmt.Sprint("key", i)
		for _, name := range []string{plain, odd() + plain + odd(), (plain + odd() + long)[:65535]} {
			k := extremeKey{name: name, read: slices.Insert(slices.Clone(kind[0]), 1, name)}
			mustReply(t, conn, slices.Insert(slices.Clone(kind[1]), 1, name)...)
			k.expireAt = []int64{-1, math.MaxInt64, math.MaxInt64 - rng.Int64N(1000), math.MaxInt64 >> rng.IntN(21), time.Now().UnixMilli() + 1e8}[rng.IntN(5)]
			if k.expireAt > 0 {
				mustReply(t, conn, "PEXPIREAT", name, fmt.Sprint(k.expireAt))
			}
			k.digest = digestOf(mustReply(t, conn, k.read...))
			keys = append(keys, k)
		}
	}
	return keys
}

func TestExtremeKeysSurviveEachMoveOfAllTypes(t *testing.T) {
	t.Parallel()
	n, addr := startWithAPI(t, 1, "--max-value-bytes", "8MiB").Nodes[0], rig.StartRedis(t)
	ours, theirs, url := harness.DialRedis(t, n.Resp), harness.DialRedis(t, addr), "redis://"+addr
	keys := writeExtremeKeys(t, ours)
	wantAll := func(way string, conn *harness.Redis) {
		t.Helper()
		for _, k := range keys {
			at, _ := conn.Do("PEXPIRETIME", k.name).(int64)
			if digestOf(conn.Do(k.read...)) != k.digest || max(at-k.expireAt, k.expireAt-at) > 60_000 {
				t.Fatalf("after %s, %.40q differs; it expires at %d, want %d", way, k.name, at, k.expireAt)
			}
		}
	}
	backup := filepath.Join(harness.TempDir(t), "backup")
	wantExit(t, n, 0, "", "backup", backup)
	wantExit(t, n, 0, moveEqual, "export", url)
	wantAll("export", theirs)
	mustAll(t, theirs, "SAVE")
	dir, _ := mustReply(t, theirs, "CONFIG", "GET", "dir").([]any)
	file := filepath.Join(fmt.Sprint(dir[1]), "dump.rdb")
	for _, args := range [][]string{{"import", url}, {"import", file}, {"restore", backup, "--all"}} {
		mustAll(t, ours, "FLUSHALL")
		wantExit(t, n, 0, "", args...)
		wantAll(fmt.Sprint(args), ours)
	}
	for _, source := range []string{url, file} {
		wantExit(t, n, 0, fmt.Sprintf(": %d keys", len(keys)), "verify", source, "--exact")
	}
	mustAll(t, ours, "FLUSHALL")
	move := harness.StartMove(t, "import", url, "--addr", n.Resp)
	move.Expect(moveReady)
	move.CutOver(0, moveEqual)
	wantAll("import --follow", ours)
}

func TestExtremeKeysComeBackFromEachFileUnlessExportNamesThem(t *testing.T) {
	t.Parallel()
	from, to := startWithAPI(t, 1, "--max-value-bytes", "8MiB").Nodes[0], startWithAPI(t, 1, "--max-value-bytes", "8MiB").Nodes[0]
	source, target := harness.DialRedis(t, from.Resp), harness.DialRedis(t, to.Resp)
	mustReply(t, source, "CONSUL", "WRITE", "set", "key5", "", "7", "0", "") // it becomes a long bitmap
	keys := writeExtremeKeys(t, source)
	for name, holdsAnyString := range map[string]bool{"k.jsonl.zst": true, "k.csv": true, "k.tsv.gz": true, "k.json": false, "map": false, "tree": false} {
		path := filepath.Join(harness.TempDir(t), name)
		args := []string{"export", path, "--addr", from.Resp}
		if name == "map" {
			args = append(args, "--format", "map")
		}
		said := harness.RunCLI(t, 3*time.Minute, args...).Stderr
		mustAll(t, target, "FLUSHALL", "SET key3-extra x")
		wantExit(t, to, 0, " 0 problems", "import", path)
		wantExit(t, to, 1, " 1 problem,", "verify", path, "--exact")
		for _, k := range keys {
			named := strings.Contains(said, "not exported: "+k.name+": ") || strings.Contains(said, fmt.Sprintf("not exported: %q: ", k.name))
			back := digestOf(target.Do(k.read...)) == k.digest
			if back == named || !back && holdsAnyString && k.read[0] == "GET" {
				t.Errorf("%s: %.40q is back: %t; export has named it: %t", name, k.name, back, named)
			}
			if at := target.Do("PEXPIRETIME", k.name); back && at != k.expireAt {
				t.Errorf("%s: %.40q expires at %v, want %d", name, k.name, at, k.expireAt)
			}
		}
		if refused := strings.Contains(said, "key5: a directory cannot hold flags"); refused != (name == "tree") {
			t.Errorf("%s: export has left out the key with flags: %t", name, refused)
		}
	}
}

func TestImportReadsAnExportOfMoreThan256MiB(t *testing.T) {
	t.Parallel()
	n, file := startWithAPI(t, 1).Nodes[0], filepath.Join(harness.TempDir(t), "k.csv.zst")
	conn := harness.DialRedis(t, n.Resp)
	for i := range 4 {
		mustAll(t, conn, fmt.Sprintf("SETBIT bitmap%d %d 1", i, 64<<23-1))
	}
	wantExit(t, n, 0, "exported 4 keys", "export", file)
	mustAll(t, conn, "FLUSHALL")
	wantExit(t, n, 0, "imported 4 keys", "import", file)
	if got := conn.Do("BITPOS", "bitmap3", "1"); got != int64(64<<23-1) {
		t.Errorf("the first bit is %v", got)
	}
}
