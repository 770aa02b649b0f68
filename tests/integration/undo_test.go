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
	awaitStatus(t, n, "feature level 2")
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
	mustSay(t, 0, "brought back 1 keys; 0 problems; 1 keys exist", "restore", packed, "--prefix", "app/", "--addr", n.Resp)
	if got := do("MGET app/flags app/leased app/later app*"); got != "[v <nil> new <nil>]" || !strings.Contains(do("CONSUL GET app/flags"), " 7 ") {
		t.Errorf("database 0 has %s, and %s", got, do("CONSUL GET app/flags"))
	}
	mustSay(t, 0, "brought back 2 keys", "restore", packed, "--key", "app/later", "--prefix", "app*", "--replace", "--addr", n.Resp)
	mustSay(t, 1, "does not have it", "restore", packed, "--key", "never", "--addr", n.Resp)
	if got := do("MGET app/later app*"); got != "[old glob]" {
		t.Errorf("after --replace: %s", got)
	}
}
