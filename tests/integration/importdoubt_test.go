package integration

// These tests give import the sources whose data may be old or incomplete.

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// redisSource is a redis-server that has the user "app" of from-redis.md.
type redisSource struct {
	*harness.Redis
	addr, host, port string
	process          *rig.Process
}

func (s redisSource) url() string { return "redis://app:pw@" + s.addr }

func startSource(t *testing.T, flags ...string) redisSource {
	t.Helper()
	return startSourceAt(t, harness.FreeAddr(t), flags...)
}

func startSourceAt(t *testing.T, addr string, flags ...string) redisSource {
	t.Helper()
	s := redisSource{addr: addr}
	s.host, s.port, _ = net.SplitHostPort(s.addr)
	s.process = rig.StartRedisAt(t, addr, "repl-diskless-sync-delay 0\nrepl-ping-replica-period 1\n", flags...)
	s.Redis = harness.DialRedis(t, s.addr)
	mustAll(t, s.Redis, "ACL SETUSER app on >pw "+onPage(t, "from-redis.md", "The user in Redis needs `([^`]+)`"))
	return s
}

// onPage returns what the group of a pattern matches in a page of the manual.
func onPage(t *testing.T, page, pattern string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	found := regexp.MustCompile(pattern).FindSubmatch(text)
	if found == nil {
		t.Fatalf("%s lacks %s: %v", page, pattern, err)
	}
	return string(found[1])
}

func (s redisSource) await(t *testing.T, line, want string) {
	t.Helper()
	harness.Eventually(t, time.Minute, line+" shows "+want, func() error {
		if got := fmt.Sprint(s.Do(strings.Fields(line)...)); !strings.Contains(got, want) {
			return fmt.Errorf("%s", got)
		}
		return nil
	})
}

func wantExit(t *testing.T, to *harness.Node, code int, want string, args ...string) {
	t.Helper()
	if r := harness.RunCLI(t, 3*time.Minute, append(args, "--addr", to.Resp)...); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
		t.Fatalf("%q: want exit code %d and %q: %v", args, code, want, r)
	}
}

func TestImportTrustsAReplicaOnlyWhileItFollowsItsMaster(t *testing.T) {
	t.Parallel()
	to, master, replica := startWithAPI(t, 1).Nodes[0], startSource(t), startSource(t)
	mustAll(t, master.Redis, "SET balance old", "CONFIG SET requirepass secret")
	mustAll(t, replica.Redis, "REPLICAOF "+master.host+" "+master.port)
	wantExit(t, to, 1, "link to its master is down", "import", replica.url())

	mustAll(t, replica.Redis, "CONFIG SET masterauth secret")
	replica.await(t, "INFO replication", "master_link_status:up")
	wantExit(t, to, 0, "imported 1 key", "import", replica.url())

	// The import has read the key, and cannot write it before the link has broken.
	mustAll(t, replica.Redis, "CONFIG RESETSTAT")
	pauser := harness.DialRedis(t, to.Resp)
	mustAll(t, pauser, "CLIENT PAUSE 600000 WRITE")
	running := harness.StartCLI(t, "import", replica.url(), "--replace", "--addr", to.Resp, "--timeout", "2m")
	replica.await(t, "INFO commandstats", "cmdstat_get:")
	mustAll(t, master.Redis, "CONFIG SET requirepass changed", "CLIENT KILL TYPE replica", "SET balance new")
	replica.await(t, "INFO replication", "master_link_status:down")
	mustAll(t, pauser, "CLIENT UNPAUSE")
	if r, err := running.Finish(3 * time.Minute); err != nil || r.Code != 1 || !strings.Contains(r.Stderr, "link to its master is down") {
		t.Fatalf("%v, %v", r, err)
	}
	wantExit(t, to, 1, "link to its master is down", "verify", replica.url())
}

// startShards starts a Redis Cluster with two masters, and a replica of the one with the low slots.
func startShards(t *testing.T) (low, high, replica redisSource) {
	t.Helper()
	var nodes []redisSource
	for range 3 {
		_, bus, _ := net.SplitHostPort(harness.FreeAddr(t))
		n := startSource(t, "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-node-timeout", "4000")
		mustAll(t, n.Redis, "CONFIG SET cluster-announce-ip "+n.host)
		for _, earlier := range nodes {
			mustAll(t, earlier.Redis, "CLUSTER MEET "+n.host+" "+n.port+" "+bus)
		}
		nodes = append(nodes, n)
	}
	low, high, replica = nodes[0], nodes[1], nodes[2]
	mustAll(t, low.Redis, "CLUSTER ADDSLOTSRANGE 0 8000")
	mustAll(t, high.Redis, "CLUSTER ADDSLOTSRANGE 8001 16383")
	replica.await(t, fmt.Sprint("CLUSTER REPLICATE ", low.Do("CLUSTER", "MYID")), "OK")
	for _, n := range nodes {
		n.await(t, "CLUSTER INFO", "cluster_state:ok")
	}
	return low, high, replica
}

func TestImportCopiesEveryShardOfARedisCluster(t *testing.T) {
	t.Parallel()
	to := startWithAPI(t, 1).Nodes[0]
	low, high, replica := startShards(t)
	mustAll(t, low.Redis, "SET b low")
	mustAll(t, high.Redis, "SET a high")
	replica.await(t, "DBSIZE", "1")

	wantExit(t, to, 0, "imported 2 keys", "import", replica.url())
	wantExit(t, to, 0, ": 2 keys", "verify", high.url(), "--exact")
	to.Ask("SET", "stray", "v")
	wantExit(t, to, 1, `"stray": extra`, "verify", high.url(), "--exact")
	mustAll(t, low.Redis, "ACL SETUSER app -cluster|nodes")
	wantExit(t, to, 1, "one shard of a Redis Cluster, whose other keys may be left out", "import", low.url())
	mustAll(t, low.Redis, "ACL SETUSER app off")
	wantExit(t, to, 1, "another one cannot be read", "import", high.url())
}

func TestImportSaysWhatAServerDoesNotTell(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t, "--rename-command", "MEMORY", "")
	mustAll(t, source.Redis, "SET text v", "HSET hash f v")
	wantExit(t, to, 0, "imported 2 keys", "import", source.url())
	source.await(t, "INFO commandstats", "cmdstat_dump:calls=1,")

	mustAll(t, source.Redis, "ACL SETUSER app -info -dbsize")
	wantExit(t, to, 1, "does not list its databases", "import", source.url())
	wantExit(t, to, 0, "imported 2 keys", "import", source.url()+"/0")

	mute := startSource(t, "--rename-command", "INFO", "", "--rename-command", "HELLO", "")
	wantExit(t, to, 1, "does not tell whether it is a replica", "import", mute.url()+"/0")
}

func TestImportTakesAFollowerOfRaftcaskForTheWhole(t *testing.T) {
	t.Parallel()
	to, from := startWithAPI(t, 1).Nodes[0], startWithAPI(t, 2).Follower()
	mustAll(t, harness.DialRedis(t, from.Resp), "SET text v", "HSET hash f v")
	if r := harness.MustCLI(t, time.Minute, "import", "redis://"+from.Resp, "--addr", to.Resp); !strings.Contains(r.Stdout, "imported 2 keys") || strings.Contains(r.Stderr, "shard") {
		t.Error(r)
	}
}

func TestImportIntoDatabaseZeroOverwritesNoOtherDatabase(t *testing.T) {
	t.Parallel()
	to, from := startWithAPI(t, 1).Nodes[0], startWithAPI(t, 1).Nodes[0]
	live, source := harness.DialRedis(t, to.Resp), "redis://"+from.Resp+"/2"
	mustAll(t, harness.DialRedis(t, from.Resp), "SELECT 2", "SET k imported")
	mustAll(t, live, "SELECT 2", "SET k live")
	mustSay(t, 0, "imported 1 key", "import", source, "--db", "0", "--addr", to.Resp)
	mustSay(t, 0, "1 key", "verify", source, "--db", "0", "--exact", "--addr", to.Resp)
	if inZero, inTwo := harness.DialRedis(t, to.Resp).Do("GET", "k"), live.Do("GET", "k"); inZero != "imported" || inTwo != "live" {
		t.Errorf("database 0 has %v, and database 2 has %v", inZero, inTwo)
	}
	mustSay(t, 2, "give --db 0", "verify", source, "--addr", "redis://"+to.Resp+"/0")
}

// TestEtcdDumpWithOnlyEmptyValuesImports: the same file may come from --keys-only, so it needs
// --format, and must not replace a value.
func TestEtcdDumpWithOnlyEmptyValuesImports(t *testing.T) {
	t.Parallel()
	to, file := startWithAPI(t, 1).Nodes[0], harness.TempDir(t)+"/dump.json"
	if err := os.WriteFile(file, []byte(`{"header":{},"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"count":2}`), 0o600); err != nil {
		t.Fatal(err)
	}
	wantExit(t, to, 1, "--keys-only", "import", file)
	if got := to.Ask("DBSIZE"); got != int64(0) {
		t.Errorf("the refused file has left %v keys", got)
	}
	for range 2 {
		wantExit(t, to, 0, "imported 2 keys", "import", file, "--format", "etcd")
	}
	to.Ask("SET", "b", "kept")
	wantExit(t, to, 1, "it has a value here", "import", file, "--format", "etcd", "--replace")
	if got := fmt.Sprintf("%q", to.Ask("MGET", "a", "b")); got != `["" "kept"]` {
		t.Error(got)
	}
}

// followAdvice starts the redis-server that an error names, on a free port.
func followAdvice(t *testing.T, advice string) (url string) {
	t.Helper()
	found := regexp.MustCompile(`start "(redis-server .*) --port 6390", and run "raftcask import redis://127.0.0.1:6390"`).FindStringSubmatch(advice)
	if found == nil {
		t.Fatalf("no server is named in: %s", advice)
	}
	addr := harness.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	server, err := rig.StartLogged(exec.Command("sh", "-c", "exec "+found[1]+" --bind "+host+" --port "+port), filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Kill() })
	harness.Eventually(t, time.Minute, "the server has loaded its files", func() error {
		return exec.Command("redis-cli", "-e", "-h", host, "-p", port, "DBSIZE").Run()
	})
	return "redis://" + addr
}

func TestAppendOnlyFilesAreImportedWithTheirLastWrites(t *testing.T) {
	t.Parallel()
	to, dir := startWithAPI(t, 1).Nodes[0], filepath.Join(t.TempDir(), "ada's data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	source := startSource(t, "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--appendfilename", "shop.aof")
	mustAll(t, source.Redis, "SET early 1", "SAVE", "BGREWRITEAOF")
	source.await(t, "INFO persistence", "aof_rewrite_in_progress:0")
	mustAll(t, source.Redis, "SET late 2")
	_ = source.process.Kill()
	saved, folder := filepath.Join(dir, "dump.rdb"), filepath.Join(dir, "appendonlydir")
	base := filepath.Join(folder, "shop.aof.2.base.rdb")
	for _, name := range []string{filepath.Join(folder, "shop.aof.2.incr.aof"), saved} { // as a later copy does
		if err := os.Chtimes(name, time.Time{}, time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}

	for _, file := range []string{base, saved} {
		wantExit(t, to, 1, "imported 1 key", "import", file)
		wantExit(t, to, 1, `"complete": false`, "verify", file, "--exact", "--output", "json")
	}
	for _, given := range []string{dir, folder, saved, base, filepath.Join(folder, "shop.aof.2.incr.aof"), filepath.Join(folder, "shop.aof.manifest")} {
		mustAll(t, harness.DialRedis(t, to.Resp), "FLUSHALL")
		r := harness.RunCLI(t, time.Minute, "import", given, "--addr", to.Resp)
		if r.Code != 1 || strings.Contains(r.Stderr, "such as") {
			t.Fatalf("%s: %v", given, r)
		}
		wantExit(t, to, 0, "imported 2 keys", "import", followAdvice(t, r.Stderr))
	}
}

func TestFileOfOneShardIsNotTakenForTheWholeCluster(t *testing.T) {
	t.Parallel()
	to := startWithAPI(t, 1).Nodes[0]
	low, _, _ := startShards(t)
	mustAll(t, low.Redis, "SAVE")
	dir := fmt.Sprint(low.Do("CONFIG", "GET", "dir").([]any)[1])
	wantExit(t, to, 1, "lacks the keys of the others", "import", filepath.Join(dir, "dump.rdb"))
	wantExit(t, to, 1, "copies all shards", "import", dir)
}

func TestSettingsThatIncludeAnotherFileMayLackUsers(t *testing.T) {
	t.Parallel()
	to, file := startWithAPI(t, 1).Nodes[0], harness.TempDir(t)+"/redis.conf"
	if err := os.WriteFile(file, []byte("include more.conf\nuser ada on >pw +get ~*\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantExit(t, to, 1, `"more.conf" is not read, so users may be missing`, "import", file)
	if users := fmt.Sprint(to.Ask("ACL", "USERS")); !strings.Contains(users, "ada") {
		t.Errorf("the users are %s", users)
	}
}
