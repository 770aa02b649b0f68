package integration

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const recordedFiles = "../../internal/data/rdb/testdata/"

// fileTarget is a node that gets files.
type fileTarget struct {
	*testing.T
	addr, dir string
	redis     *harness.Redis
}

func startFileTarget(t *testing.T) *fileTarget {
	c := harness.StartCluster(t, 1)
	n := &fileTarget{t, c.Nodes[0].Resp, c.Dir, harness.DialRedis(t, c.Nodes[0].Resp)}
	harness.Eventually(t, time.Minute, "fields can expire", func() error {
		err, _ := n.redis.Do("HEXPIRE", "none", "1", "FIELDS", "1", "f").(error)
		return err
	})
	return n
}

// do returns the reply to the last line.
func (n *fileTarget) do(lines ...string) (reply string) {
	for _, line := range lines {
		parts, _ := input.SplitWords([]byte(line))
		var words []string
		for _, part := range parts {
			words = append(words, string(part))
		}
		reply = fmt.Sprint(n.redis.Do(words...))
	}
	return reply
}

func (n *fileTarget) run(code int, want string, args ...string) {
	n.Helper()
	mustSay(n, code, want, append(args, "--addr", n.addr)...)
}

func (n *fileTarget) write(name string, data []byte) string {
	path := filepath.Join(n.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		n.Fatal(err)
	}
	return path
}

func mustRead(t *testing.T, path string) []byte {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

var idleTime = regexp.MustCompile(`(\d-1 \w+) \d+`)

// contents shows all keys and libraries, by other commands than import and verify use. Times are
// rounded to minutes.
func (n *fileTarget) contents() string {
	sorted := func(args ...string) (words []string) {
		for _, word := range n.redis.Do(args...).([]any) {
			words = append(words, fmt.Sprint(word))
		}
		return slices.Sorted(slices.Values(words))
	}
	minutes := func(reply any) int64 { return (reply.(int64) + 30_000) / 60_000 }
	lines := []string{n.do("FUNCTION LIST WITHCODE")}
	for _, db := range []string{"15", "3", "0"} {
		n.do("SELECT " + db)
		for _, k := range sorted("KEYS", "*") {
			var value any
			switch n.do("TYPE " + k) {
			case "string":
				value = n.do("GETRANGE " + k + " 0 -1")
			case "list":
				value = n.do("SORT_RO " + k + " BY nosort")
			case "set":
				value = sorted("SMEMBERS", k)
			case "zset":
				value = n.do("ZRANGE " + k + " 0 -1 WITHSCORES")
			case "hash":
				for _, field := range sorted("HKEYS", k) {
					var expiry any = int64(-1) // Valkey 8 has no times of fields
					if times, ok := n.redis.Do("HPEXPIRETIME", k, "FIELDS", "1", field).([]any); ok {
						expiry = times[0]
					}
					value = fmt.Sprint(value, field, n.do("HGET "+k+" "+field), minutes(expiry))
				}
			case "stream":
				pending := n.do("XPENDING "+k+" mail - + 9") + n.do("XPENDING "+k+" audit - + 9")
				value = n.do("XREVRANGE "+k+" + -") + regexp.MustCompile(`entries-read \S+ lag [^\]]+`).ReplaceAllString(n.do("XINFO GROUPS "+k), "") + idleTime.ReplaceAllString(pending, "$1")
			}
			lines = append(lines, fmt.Sprintln(db, k, minutes(n.redis.Do("PEXPIRETIME", k)), value))
		}
	}
	return strings.Join(lines, "")
}

// replay runs the commands with which files were recorded, and removes what has expired since.
func (n *fileTarget) replay(versions ...string) {
	for _, version := range versions {
		n.do("SELECT 0")
		n.do(strings.Split(strings.TrimSpace(string(mustRead(n.T, recordedFiles+version+".txt"))), "\n")...)
	}
	n.do("SELECT 0", "DEL expired expired:list expired:fields", "HDEL fields:small b", "HDEL fields:table b")
}

func TestFilesOfRealServersAreImportedWhole(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	n.do("ACL SETUSER plain on nopass ~* +@all -restore") // so each collection is copied in pages
	for name, c := range map[string]struct {
		versions []string
		code     int
		want     string
	}{
		"redis-6.0":  {[]string{"6"}, 0, "19 keys, in"},
		"redis-7.0":  {[]string{"6", "7"}, 0, "0 problems, 2 keys had expired"},
		"redis-8.0":  {[]string{"6", "7", "8"}, 0, "0 problems, 3 keys had expired"},
		"valkey-9.1": {[]string{"6", "7", "8"}, 0, "0 problems, 3 keys had expired"},
		"redis-8.6":  {[]string{"6", "7", "8"}, 1, `key "vectors": raftcask does not have the type "vectorset"`},
	} {
		path := recordedFiles + name + ".rdb"
		n.do("FLUSHALL", "FUNCTION FLUSH")
		n.replay(c.versions...)
		want := n.contents()
		for _, user := range []string{"default", "plain"} {
			n.do("FLUSHALL", "FUNCTION FLUSH", "SET list old")
			mustSay(t, c.code, c.want, "import", path, "--replace", "--addr", "redis://"+user+":any@"+n.addr)
			mustSay(t, c.code, c.want, "import", path, "--addr", "redis://"+user+":any@"+n.addr) // all keys are equal
			if got := n.contents(); got != want {
				t.Errorf("%s, imported by %s:\n%s\nwant\n%s", name, user, got, want)
			}
			n.run(c.code, c.want, "verify", path, "--exact")
		}
	}
}

func TestVerifyFindsEachDifferenceFromAFile(t *testing.T) {
	t.Parallel()
	n, path := startFileTarget(t), recordedFiles+"redis-8.0.rdb"
	for _, changes := range []map[string]string{{
		"DEL text": `"text": missing`, "SET byte 8": `"byte": different: the value`, "PERSIST lasting": `"lasting": different: it expires`,
		"LSET list 2 x": "index 2", "RPUSH list:nodes x": "length is 12 in Redis, and 13", "ZADD zset:small 3 b": `the member "b"`,
		"HSET hash:small c 1": "length is 2 in Redis, and 3", "HSET fields:table b 2": `"fields:table": different`,
		"HPERSIST fields:small FIELDS 1 a": `the field "a" expires`, "SMOVE set:small set:table a": `"set:small": different`,
		"SET expired v": `"expired": extra`, "FUNCTION FLUSH": `library "greetings": missing`,
		"XACK jobs mail 4-1": `"mail" has other pending`, "XGROUP DESTROY empty g": "other groups",
	}, {
		"XCLAIM jobs idle nobody 0 2-1 FORCE": `"idle" has other pending`, "XSETID empty 5-5": "the last id",
	}, {
		"XGROUP DELCONSUMER jobs idle nobody": "other consumers",
	}} {
		n.run(0, "imported 21 keys", "import", path, "--replace")
		for line := range changes {
			n.do(line)
		}
		out := harness.RunCLI(t, time.Minute, "verify", path, "--exact", "--addr", n.addr)
		for line, want := range changes {
			if out.Code != 1 || !strings.Contains(out.Stderr, want) {
				t.Errorf("after %s: %v, want %s", line, out, want)
			}
		}
	}
}

func TestImportOfAFileWarnsThatTheTargetAppearsAsARedisCluster(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	n.do("CONFIG SET redis-mode cluster")
	n.run(0, "CONFIG SET redis-mode sentinel", "import", recordedFiles+"redis-6.0.rdb")
}

func TestDamagedFileWritesNothing(t *testing.T) {
	t.Parallel()
	n, whole := startFileTarget(t), mustRead(t, recordedFiles+"redis-7.0.rdb")
	n.run(1, `database 15, key "last"`, "import", n.write("cut.rdb", whole[:len(whole)-12]))
	n.run(1, "the checksum is wrong", "import", n.write("damaged.rdb", bytes.Replace(whole, []byte("three"), []byte("thref"), 1)))
	n.run(2, "the file has 3", "import", n.write("whole.rdb", whole), "--db", "1")
	if got := n.do("DBSIZE") + n.do("FUNCTION LIST"); got != "0[]" {
		t.Errorf("the cluster has %s", got)
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(whole) // a buffer takes everything
	_ = w.Close()
	n.run(0, "imported 19 keys", "import", n.write("whole.rdb.gz", packed.Bytes()), "--prefix", "old:")
	if got := n.do("SELECT 3", "GET old:text"); got != "three" {
		t.Errorf("old:text is %s", got)
	}
}

func TestLargeKeysOfAFileEqualThoseOfItsServer(t *testing.T) {
	t.Parallel()
	n, source := startFileTarget(t), rig.StartRedis(t)
	const fill = `local pad = string.rep('x', 400)
		for i = 1, 3000 do
			redis.call('RPUSH', 'list', i .. pad) redis.call('SADD', 'set', i .. pad) redis.call('ZADD', 'zset', i / 7, i .. pad)
			redis.call('HSET', 'hash', i, pad) redis.call('XADD', 'stream', i .. '-1', 'f', pad) redis.call('SET', 'k' .. i, i)
		end
		redis.call('XGROUP', 'CREATE', 'stream', 'g', 0)
		for i = 1, 25 do redis.call('XREADGROUP', 'GROUP', 'g', 'w' .. i % 3, 'COUNT', 100, 'STREAMS', 'stream', '>') end
		redis.call('XTRIM', 'stream', 'MAXLEN', 2900) redis.call('XDEL', 'stream', '2000-1') redis.call('EXPIRE', 'hash', 9000)
		return redis.call('SETRANGE', 'string', 2000000, 'end')`
	if got := fmt.Sprint(harness.Ask(source, "EVAL", fill, "0"), harness.Ask(source, "SAVE")); got != "2000003OK" {
		t.Fatal(got)
	}
	path := filepath.Join(fmt.Sprint(harness.Ask(source, "CONFIG", "GET", "dir").([]any)[1]), "dump.rdb")
	n.run(0, "imported 3006 keys", "import", path, "--db", "2")
	n.run(0, "3006 keys", "verify", "redis://"+source+"/0", "--db", "2", "--exact")
	n.run(0, "3006 keys", "verify", path, "--db", "2", "--exact")
	n.do("SELECT 2", "LSET list 2999 x")
	n.run(1, "index 2999", "verify", path, "--db", "2")
}

func TestUsersOfRedisCanLogInAfterTheImport(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	n.do("ACL SETUSER shop on nopass ~*", "ACL SETUSER default >secret", "AUTH secret")
	address := "redis://default:secret@" + n.addr
	users := fmt.Sprintf("\ufeffuser default on nopass ~* &* +@all\r\n\r\nuser shop on sanitize-payload #%x ~shop:* alldbs -@all +get +json.get\r\n", sha256.Sum256([]byte("example")))

	out := harness.RunCLI(t, time.Minute, "import", n.write("bad.acl", []byte(users+"user a (+get ~a)\nuser b >half hidden\nuser shop\n")), "--addr", address)
	wantInOrder(t, out.Stderr, "no user is imported", "line 4", "selectors", "line 5", "after a password", "line 6", "at line 3 too")
	if out.Code != 1 || strings.Contains(out.Stderr, "hidden") || !strings.Contains(n.do("ACL GETUSER shop"), "nopass") {
		t.Errorf("a wrong file: %v", out)
	}

	file := n.write("users.acl", []byte(users))
	mustSay(t, 1, `has the user "shop" with other rules or passwords; --replace`, "import", file, "--exclude", "default", "--addr", address)
	if !strings.Contains(n.do("ACL GETUSER shop"), "nopass") {
		t.Error("the user was replaced unasked")
	}
	out = harness.RunCLI(t, time.Minute, "import", file, "--replace", "--addr", address)
	wantInOrder(t, fmt.Sprint(out.Stderr, out.Stdout, "exit ", out.Code), "+json.get", `allchannels gives: "shop"`, "line 1 is left out", "imported 1 user", "exit 1")
	mustSay(t, 0, "imported 1 user", "import", file, "--exclude", "default", "--addr", address)
	n.redis = harness.DialRedis(t, n.addr)
	for _, step := range [][2]string{{"GET shop:a", "NOAUTH"}, {"AUTH shop any", "WRONGPASS"}, {"AUTH shop example", "OK"}, {"GET shop:a", "<nil>"}, {"GET other", "NOPERM"}} {
		if got := n.do(step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s: %s, want %s", step[0], got, step[1])
		}
	}

	mustSay(t, 0, "imported 2 users", "import", n.write("off.acl", []byte("user default off\nuser ops on >ops ~* +@all\n")), "--replace", "--addr", address)
	mustSay(t, 0, "PONG", "do", "PING", "--addr", "redis://ops:ops@"+n.addr)
}

func TestImportedUserCannotListKeysThroughRange(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	n.run(0, "-range", "import", n.write("settings", []byte("port 6379\nUSER\tweb on \">two words\" ~* &* +@read -keys -scan -@json\n")))
	if got := n.do("SET a 1", `AUTH web "two words"`, "GET a") + n.do("RANGE a"); !strings.HasPrefix(got, "1NOPERM") {
		t.Errorf("GET and RANGE: %s", got)
	}
}

func TestImportOfUsersDoesNotGiveEverybodyTheRightsThatWereTakenAway(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	n.do("ACL SETUSER admin on >secret ~* +@all", "ACL SETUSER default -@all")
	file := n.write("users.acl", []byte("user default on nopass ~* &* +@all\nuser shop on >pw ~* +get\n"))
	mustSay(t, 1, "give --exclude default", "import", file, "--replace", "--addr", "redis://admin:secret@"+n.addr)
	if got := n.do("GET a"); !strings.HasPrefix(got, "NOPERM") {
		t.Errorf("GET without a login: %s", got)
	}
}

func TestRestoreLeavesOutWhatHasExpired(t *testing.T) {
	t.Parallel()
	n := startFileTarget(t)
	var backup string
	for ms := 1000; backup == ""; ms *= 2 { // the backup must be faster than the expiry
		n.do("SET kept 1", "HSET brief:hash a 1", fmt.Sprintf("HPEXPIRE brief:hash %d FIELDS 1 a", ms), fmt.Sprint("SET brief:string 1 PX ", ms))
		dir := filepath.Join(n.dir, fmt.Sprint("backup", ms))
		n.run(0, "", "backup", dir)
		if n.do("HLEN brief:hash") == "1" {
			backup = dir
		}
	}
	harness.Eventually(t, time.Minute, "the keys have expired", func() error {
		if got := n.do("EXISTS brief:hash brief:string"); got != "0" {
			return fmt.Errorf("%s exist", got)
		}
		return nil
	})
	n.do("FLUSHALL")
	n.run(0, "would bring back 1 key;", "restore", backup, "--all", "--dry-run")
	n.run(0, "brought back 1 key; 0 problems", "restore", backup, "--all")
	n.run(0, "all selected keys have expired", "restore", backup, "--prefix", "brief:")
	n.run(0, `"brief:hash" has expired`, "restore", backup, "--key", "brief:hash", "--key", "brief:string", "--merge")
	n.run(1, "no such keys", "restore", backup, "--prefix", "typo:")
	if got := n.do("KEYS *"); got != "[kept]" {
		t.Errorf("the cluster has %s", got)
	}
}
