package integration

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// mustAll sends commands, whose arguments are separated by spaces.
func mustAll(t *testing.T, conn *harness.Redis, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if err, failed := conn.Do(strings.Fields(line)...).(error); failed {
			t.Fatalf("%.80s: %v", line, err)
		}
	}
}

// fillRedis stores each type twice: small, and longer than a value of the cluster may be.
func fillRedis(t *testing.T, source *harness.Redis) {
	const script = `
		local name, n = ARGV[1], tonumber(ARGV[2])
		for i = 1, n do
			local member = i .. ':' .. string.rep(redis.sha1hex(i), 10)
			redis.call('RPUSH', name .. ':list', member)
			redis.call('HSET', name .. ':hash', i, member)
			redis.call('SADD', name .. ':set', member)
			redis.call('ZADD', name .. ':zset', i / 7, member)
			redis.call('XADD', name .. ':stream', i .. '-18446744073709551615', 'f', member)
		end`
	for name, n := range map[string]int{"small": 20, "large": 3000} {
		if err, failed := source.Do("EVAL", script, "0", name, strconv.Itoa(n)).(error); failed {
			t.Fatal(err)
		}
		stream := name + ":stream"
		mustAll(t, source, "ZADD "+name+":zset -inf lowest", "EXPIRE "+name+":hash 100000",
			"XGROUP CREATE "+stream+" g 0", "XGROUP CREATE "+stream+" idle $", "XGROUP CREATECONSUMER "+stream+" idle nobody",
			"XREADGROUP GROUP g ann COUNT 5 STREAMS "+stream+" >", "XREADGROUP GROUP g bob COUNT 1100 STREAMS "+stream+" >",
			"XCLAIM "+stream+" g bob 0 4-18446744073709551615 RETRYCOUNT 9",
			"XTRIM "+stream+" MINID 3", "XDEL "+stream+" 7-18446744073709551615 20-18446744073709551615") // all still pending
	}
	mustAll(t, source, "SET text hello EX 100000", "XGROUP CREATE empty g $ MKSTREAM", "SELECT 3", "SADD numbers 1 2 3", "SELECT 0")
	source.Do("SET", "\x00\xff\r\n", "")
}

func TestImportCopiesARunningRedis(t *testing.T) {
	t.Parallel()
	addr := rig.StartRedis(t)
	source := harness.DialRedis(t, addr)
	fillRedis(t, source)
	mustAll(t, source, "ACL SETUSER hosted on >p@ss ~* +@read +@connection +info -dump -memory", "CONFIG SET requirepass secret")
	c := harness.StartCluster(t, 3, "--max-value-bytes", "256KiB")
	harness.Eventually(t, time.Minute, "the feature level", func() error {
		err, _ := c.Follower().Ask("LLEN", "none").(error)
		return err
	})
	run := func(code int, want []string, args ...string) {
		t.Helper()
		r := harness.RunCLI(t, 3*time.Minute, append(args, "--addr", c.Follower().Resp)...)
		for _, text := range want {
			if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, text) || strings.Contains(r.Stderr, "secret") {
				t.Fatalf("%s: want exit code %d and %q: %v", args[0], code, text, r)
			}
		}
	}
	url := "redis://:secret@" + addr
	run(1, []string{"WRONGPASS"}, "import", "redis://:no-secret@"+addr)
	run(2, []string{"number of a database"}, "import", url+"/first")
	run(0, []string{"imported 14 keys", " 0 problems"}, "import", url)
	run(0, []string{": 14 keys", " 0 problems"}, "verify", url, "--exact")

	// What verify does not look at, and what shows that it looks at the right keys.
	ours := harness.DialRedis(t, c.Follower().Resp)
	steady := regexp.MustCompile(`radix-tree-\w+ \d+|lag \S+`)
	for _, line := range []string{"DBSIZE", "XINFO STREAM large:stream", "XINFO GROUPS large:stream", "XINFO STREAM empty", "LINDEX large:list -1", "SELECT 3", "SCARD numbers", "SELECT 0"} {
		got, want := fmt.Sprint(ours.Do(strings.Fields(line)...)), fmt.Sprint(source.Do(strings.Fields(line)...))
		if steady.ReplaceAllString(got, "") != steady.ReplaceAllString(want, "") {
			t.Errorf("%s: %s, in Redis %s", line, got, want)
		}
	}

	mustAll(t, ours, "LSET large:list 2900 x", "HSET large:hash 77 x", "SPOP large:set", "SADD large:set x", "ZINCRBY small:zset 0 x",
		"ZADD large:zset 0 lowest", "XACK large:stream g 1-18446744073709551615", "XGROUP SETID small:stream idle 0", "PERSIST small:hash",
		"SET text HELLO KEEPTTL", "SET small:list x", "DEL empty", "SELECT 9", "SET stray x")
	run(1, []string{
		`"large:list": different: the element at index 2900`, `"large:hash": different: the field "77"`, `"large:set": different: the member`,
		`"small:zset": different: the length is 21 in Redis, and 22 here`, `"large:zset": different: the member "lowest"`,
		`group "g" has other pending entries`, `group "idle" is at`, "and never here", `"text": different: the value`,
		"the type is list in Redis, and string here", `"empty": missing`, `database 9, key "stray": extra`, "12 problems",
	}, "verify", url, "--exact")

	// A second import names the same keys, and leaves them as they are.
	run(1, []string{"imported 4 keys", "10 problems", `"large:list": not imported, because the cluster has this key`, "--replace overwrites it"}, "import", url)
	run(1, []string{"11 problems"}, "verify", url, "--exact")

	// --replace mends all that, here for a user who may not DUMP. It names what it cannot take.
	source.Do("SET", "", "no name")
	source.Do("SET", "long", strings.Repeat("x", 300<<10))
	source.Do("RPUSH", "long:list", "fits", strings.Repeat("x", 300<<10))
	password := filepath.Join(harness.TempDir(t), "password")
	if err := os.WriteFile(password, []byte("p@ss\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(1, []string{"imported 14 keys", "3 problems", `key "": `, `key "long": `, `key "long:list": `, "too long"}, "import", "redis://hosted@"+addr, "--redis-password-file", password, "--replace")
	mustAll(t, source, "DEL long long:list")
	source.Do("DEL", "")
	run(0, []string{": 13 keys", " 0 problems"}, "verify", "redis://hosted:p%40ss@"+addr+"/0", "--exact")

	run(0, []string{"imported 1 key"}, "import", url+"/3", "--prefix", "old/")
	run(0, []string{": 1 key"}, "verify", url+"/3", "--prefix", "old/", "--exact")
	if ours.Do("SELECT", "3"); ours.Do("SCARD", "old/numbers") != int64(3) {
		t.Error("the key does not have the prefix")
	}
}

func TestImportReadsRedisOverTLS(t *testing.T) {
	t.Parallel()
	dir, addr := harness.TempDir(t), harness.FreeAddr(t)
	cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	makeCertificate(t, cert, key)
	_, port, _ := net.SplitHostPort(addr)
	socket := filepath.Join(dir, "socket")
	rig.StartRedisAt(t, addr, "", "--port", "0", "--tls-port", port, "--unixsocket", socket,
		"--databases", "32", "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no")
	var conn net.Conn
	harness.Eventually(t, time.Minute, "redis-server listens", func() (err error) {
		conn, err = net.Dial("unix", socket)
		return err
	})
	defer conn.Close()
	source := harness.NewRedis(conn)
	for _, line := range []string{"SET k v", "SELECT 20", "SET far v"} {
		if reply, err := source.Try(strings.Fields(line)...); reply != harness.OK {
			t.Fatal(reply, err)
		}
	}
	c := harness.StartCluster(t, 1)
	args := []string{"import", "rediss://" + addr, "--addr", c.AddrList()}
	if r := harness.RunCLI(t, time.Minute, args...); r.Code != 1 || !strings.Contains(r.Stderr, "certificate") || c.Nodes[0].Ask("DBSIZE") != int64(0) {
		t.Errorf("with an unknown authority: %v", r)
	}
	r := harness.RunCLI(t, time.Minute, append(args, "--redis-tls-ca", cert)...)
	if r.Code != 1 || !strings.Contains(r.Stderr, "the 1 key of database 20") || c.Nodes[0].Ask("GET", "k") != "v" {
		t.Errorf("%v", r)
	}
	harness.Eventually(t, time.Minute, "the feature level", func() error {
		err, _ := c.Nodes[0].Ask("SELECT", "5").(error)
		return err
	})
	harness.MustCLI(t, time.Minute, "import", "rediss://"+addr+"/20", "--redis-tls-ca", cert, "--addr", "redis://"+c.AddrList()+"/5")
	if r := harness.MustCLI(t, time.Minute, "get", "far", "--addr", "redis://"+c.AddrList()+"/5"); !strings.HasPrefix(r.Stdout, "v") || c.Nodes[0].Ask("GET", "far") != nil {
		t.Errorf("database 20 has not become database 5: %v", r)
	}
}
