package resp

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval"
)

// TestGoRedis uses the most common Go client with its default settings, in both versions of the
// protocol.
func TestGoRedis(t *testing.T) {
	for _, proto := range []int{2, 3} {
		t.Run(fmt.Sprintf("RESP%d", proto), func(t *testing.T) {
			srv := start(t, Config{}, newFake())
			rdb := redis.NewClient(&redis.Options{Addr: srv.Addr().String(), Protocol: proto, ClientName: "conformance"})
			defer rdb.Close()
			testGoRedis(t, rdb)
		})
	}
}

func testGoRedis(t *testing.T, rdb *redis.Client) {
	ctx := t.Context()
	check := func(what string, want any) func(got any, err error) {
		return func(got any, err error) {
			t.Helper()
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s: %v (%v), want %v", what, got, err, want)
			}
		}
	}
	check("SET", "OK")(rdb.Set(ctx, "k", "v", time.Hour).Result())
	check("TTL", time.Hour)(rdb.TTL(ctx, "k").Result())
	check("INCRBYFLOAT", 41.5)(rdb.IncrByFloat(ctx, "n", 41.5).Result())
	check("MGET", []any{"v", nil})(rdb.MGet(ctx, "k", "none").Result())
	check("EXPIRE NX", true)(rdb.ExpireNX(ctx, "n", time.Minute).Result())
	check("COMMAND LIST", []string{"getdel"})(rdb.CommandList(ctx, &redis.FilterBy{Pattern: "getd*"}).Result())
	check("COMMAND GETKEYS", []string{"a", "b"})(rdb.CommandGetKeys(ctx, "mset", "a", "1", "b", "2").Result())
	check("CONFIG GET", map[string]string{"appendonly": "yes"})(rdb.ConfigGet(ctx, "append*").Result())
	check("CLIENT GETNAME", "conformance")(rdb.ClientGetName(ctx).Result())
	check("DBSIZE", 2)(rdb.DBSize(ctx).Result())
	for name, got := range map[string]error{"GET": rdb.Get(ctx, "none").Err(), "SET XX GET": rdb.SetArgs(ctx, "none", "x", redis.SetArgs{Mode: "XX", Get: true}).Err()} {
		if !errors.Is(got, redis.Nil) {
			t.Errorf("%s of nothing: %v", name, got)
		}
	}
	if err := rdb.Incr(ctx, "k").Err(); err == nil || err.Error() != "ERR value is not an integer or out of range" {
		t.Errorf("INCR of text: %v", err)
	}
	if keys, cursor, err := rdb.Scan(ctx, 0, "*", 100).Result(); len(keys) != 2 || cursor != 0 || err != nil {
		t.Errorf("SCAN: %q, %d, %v", keys, cursor, err)
	}
	if commands, err := rdb.Command(ctx).Result(); err != nil || commands["mset"].StepCount != 2 || !commands["get"].ReadOnly {
		t.Errorf("COMMAND: %v, %v", commands["mset"], err)
	}
	if info, err := rdb.InfoMap(ctx, "server").Result(); err != nil || info["Server"]["redis_version"] != Version {
		t.Errorf("INFO: %v, %v", info, err)
	}
	if self, err := rdb.ClientInfo(ctx).Result(); err != nil || self.Name != "conformance" || self.LibName == "" {
		t.Errorf("CLIENT INFO: %+v, %v", self, err)
	}
	replies, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := range 1000 {
			p.Set(ctx, fmt.Sprintf("p:%d", i), i, 0)
			p.Get(ctx, fmt.Sprintf("p:%d", i))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := 1; i < len(replies); i += 2 {
		if got := replies[i].(*redis.StringCmd).Val(); got != fmt.Sprint(i/2) {
			t.Fatalf("reply %d of the pipeline: %q", i, got)
		}
	}
}

func TestRueidis(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{srv.Addr().String()}, DisableCache: true, ForceSingleClient: true, ClientName: "conformance",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	if err := c.Do(ctx, c.B().Get().Key("none").Build()).Error(); !rueidis.IsRedisNil(err) {
		t.Errorf("GET of nothing: %v", err)
	}
	if m, err := c.Do(ctx, c.B().ConfigGet().Parameter("save").Build()).AsStrMap(); err != nil || len(m) != 1 {
		t.Errorf("CONFIG GET: %v, %v", m, err)
	}
	var batch rueidis.Commands
	for i := range 500 {
		batch = append(batch, c.B().Set().Key(fmt.Sprint("p:", i)).Value(fmt.Sprint(i)).ExSeconds(100).Build(), c.B().Get().Key(fmt.Sprint("p:", i)).Build())
	}
	for i, reply := range c.DoMulti(ctx, batch...) {
		got, err := reply.ToString()
		if err != nil || i%2 == 0 && got != "OK" || i%2 == 1 && got != fmt.Sprint(i/2) {
			t.Fatalf("reply %d of the pipeline: %q, %v", i, got, err)
		}
	}
	if entry, err := c.Do(ctx, c.B().Scan().Cursor(0).Count(1000).Build()).AsScanEntry(); err != nil || len(entry.Elements) != 500 {
		t.Errorf("SCAN: %d keys, %v", len(entry.Elements), err)
	}
}

// TestLibrariesSendNoScriptAgain: before this was fixed, go-redis and rueidis sent a script again
// after some of its errors, and its writes were applied twice or more often.
func TestLibrariesSendNoScriptAgain(t *testing.T) {
	fake := newFake()
	fake.mem.Scripts = eval.New(eval.Limits{Time: time.Minute})
	srv := start(t, Config{}, fake)
	first := redis.NewClient(&redis.Options{Addr: srv.Addr().String()})
	defer first.Close()
	second, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{srv.Addr().String()}, DisableCache: true, ForceSingleClient: true})
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	const source = "redis.call('incr', KEYS[1]) return redis.error_reply(ARGV[1])"
	for library, run := range map[string]func(key, text string) error{
		"go-redis": func(key, text string) error {
			return redis.NewScript(source).Run(t.Context(), first, []string{key}, text).Err()
		},
		"rueidis": func(key, text string) error {
			return rueidis.NewLuaScript(source).Exec(t.Context(), second, []string{key}, []string{text}).Error()
		},
	} {
		for _, text := range []string{
			"TRYAGAIN later", "TRYAGAIN\nlater on", "NOSCRIPT x", "ERR NOSCRIPT x", "NOREPLICAS x", "ERR max number of clients reached",
			"ERR stored before: -READONLY You can't write against a read only replica.",
		} {
			key := library + ": " + text
			if err := run(key, text); err == nil {
				t.Errorf("%q: no error", key)
			}
			if n, err := first.Get(t.Context(), key).Result(); n != "1" || err != nil {
				t.Errorf("%q: applied %s times, %v", key, n, err)
			}
		}
	}
}

// TestStoppingServerDoesNotEndProgramsWithRueidis: before this was fixed, the server said farewell
// to clients that had sent nothing, and rueidis panicked.
func TestStoppingServerDoesNotEndProgramsWithRueidis(t *testing.T) {
	srv := start(t, Config{}, newFake())
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{srv.Addr().String()}, DisableCache: true, ForceSingleClient: true, AlwaysPipelining: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ping := func() error { return c.Do(context.Background(), c.B().Ping().Build()).Error() }
	if err := ping(); err != nil {
		t.Fatal(err)
	}
	if err := srv.Close(); err != nil {
		t.Error(err)
	}
	eventually(t, "the client notices the end", func() bool { return ping() != nil })
}

// TestRedisCLI runs the command line tool of Redis, which makes its help from COMMAND DOCS.
func TestRedisCLI(t *testing.T) {
	if testing.Short() {
		t.Skip("needs redis-cli")
	}
	cli, err := exec.LookPath("redis-cli")
	if err != nil {
		t.Fatal(err)
	}
	srv := start(t, Config{}, newFake())
	_, port, _ := strings.Cut(srv.Addr().String(), ":")
	for _, c := range []struct{ args, input, want string }{
		{"set k hello", "", "OK"},
		{"get k", "", "hello"},
		{"-3 get none", "", ""},
		{"-3 --no-raw get none", "", "(nil)"},
		{"-3 --no-raw config get save", "", `1# "save" => ""`},
		{"--no-raw mget k none", "", "1) \"hello\"\n2) (nil)"},
		{"", "set a 1\nincr a\nget a\n", "OK\n2\n2"},
		{"-r 3 incr n", "", "1\n2\n3"},
		{"--scan --pattern a*", "", "a"},
		{"-e foo bar", "", "ERR unknown command 'foo', with args beginning with: 'bar'"},
		{"-n 16 set k other", "", "SELECT 16 failed: ERR DB index is out of range\nERR not applied: "},
		{"get k", "", "hello"},
		{"--pipe", "SET piped 1\r\nINCR piped\r\n", "errors: 0, replies: 2"},
		{"command count", "", fmt.Sprint(len(command.All()))},
		{"--bigkeys", "", "Biggest string found"},
		{"help set", "", "key value [NX|XX|IFEQ comparison-value|IFNE comparison-value|IFREV revision] [GET] [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]"},
		{"help mset", "", "key value [key value ...]"},
		{"help @string", "", "Add to the end of a value."},
		{"help unsubscribe", "", "[channel [channel ...]]"},
		{"help copy", "", "source destination [DB destination-db] [REPLACE]"},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		cmd := exec.CommandContext(ctx, cli, append([]string{"-p", port}, strings.Fields(c.args)...)...)
		cmd.Stdin = strings.NewReader(c.input)
		out, _ := cmd.CombinedOutput() // the exit code says nothing that the output does not
		cancel()
		if got := strings.TrimSpace(string(out)); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("redis-cli %s:\n%s\nwant %s", c.args, got, c.want)
		}
	}
}
