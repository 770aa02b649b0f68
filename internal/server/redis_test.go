package server

import (
	"bufio"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

// TestNodeTellsOfItselfAsRedisDoes sends the same commands to a node and to a real redis-server.
func TestNodeTellsOfItselfAsRedisDoes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs redis-server")
	}
	ours, theirs := startPorts(t, Config{}).resp.Addr().String(), rig.StartRedis(t)
	node, redis := talkTo(t, ours), talkTo(t, theirs)
	compare := func(line, part string) { // part is a regular expression for what must be equal
		t.Helper()
		parts := regexp.MustCompile("(?s)" + part)
		got, want := parts.FindAllString(node(line), -1), parts.FindAllString(redis(line), -1)
		if len(want) == 0 || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s\n ours: %q\nredis: %q", line, got, want)
		}
	}
	for line := range strings.Lines(`CONFIG SET slowlog-log-slower-than 0
		SLOWLOG RESET
		PING
		SLOWLOG LEN
		CONFIG SET slowlog-max-len 10 slowlog-max-len 11
		CONFIG GET slowlog-max-len
		CONFIG SET hash-max-ziplist-value 1kb list-max-listpack-size -1 latency-monitor-threshold 100 lazyfree-lazy-expire YES
		CONFIG GET hash-max-listpack-value
		CONFIG GET lazyfree-lazy-expire
		CONFIG GET zset-max-ziplist-entries
		CONFIG SET hz 20 hash-max-listpack-entries -1
		CONFIG GET hz
		CONFIG SET hash-max-listpack-value 1x
		CONFIG SET zset-max-listpack-entries 1kb
		CONFIG SET list-max-listpack-size -99999999999
		CONFIG SET activerehashing 1
		CONFIG SET maxmemory 0 maxmemory-policy noeviction timeout 0 maxmemory-clients 1g
		CONFIG SET maxmemory 0mb latency-tracking yes
		CONFIG GET maxmemory-clients
		CONFIG SET databases 1
		SCRIPT LOAD return(1)
		SCRIPT LOAD return(2)`) {
		compare(line, ".+")
	}
	compare("INFO", `number_of_cached_scripts:\d+|used_memory_human|used_memory_peak_human|rdb_changes_since_last_save`)
	compare("CONFIG RESETSTAT", ".+")
	compare("LATENCY HISTOGRAM", `[a-z]+\|[a-z]+|calls \d+`)

	const script = "EVAL redis.call('set','a','x');redis.pcall('incr','a') 0"
	monitors := []*bufio.Reader{monitor(t, ours), monitor(t, theirs)}
	compare(script, ".+")
	for _, want := range []string{`] "EVAL"`, ` [0 lua] "set" "a" "x"`, ` [0 lua] "incr" "a"`} {
		for _, m := range monitors {
			if got, err := m.ReadString('\n'); !strings.Contains(got, want) {
				t.Errorf("MONITOR shows %q (%v), want %s", got, err, want)
			}
		}
	}
	compare("INFO commandstats", `cmdstat_set:calls=\d+`)
	compare("INFO commandstats", `failed_calls=[1-9]`)

	for _, untrue := range []string{"appendonly no", "appendfsync everysec", "maxmemory-policy allkeys-lru", "tcp-keepalive 10", "requirepass x"} {
		if got := node("CONFIG SET " + untrue); !strings.HasPrefix(got, "ERR") {
			t.Errorf("CONFIG SET %s: %s", untrue, got)
		}
	}
}

// talkTo returns a function that sends a command of plain words, and returns the reply as text.
func talkTo(t *testing.T, addr string) func(line string) string {
	client := goredis.NewClient(&goredis.Options{Addr: addr, Protocol: 2, PoolSize: 1, DisableIdentity: true})
	t.Cleanup(func() { _ = client.Close() }) // nothing is lost
	return func(line string) string {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		reply, err := client.Do(t.Context(), args...).Result()
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(reply)
	}
}

func monitor(t *testing.T, addr string) *bufio.Reader {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })            // nothing is lost
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // the read reports any error of these two
	_, _ = conn.Write([]byte("MONITOR\r\n"))
	lines := bufio.NewReader(conn)
	if ok, err := lines.ReadString('\n'); ok != "+OK\r\n" {
		t.Fatalf("MONITOR: %q, %v", ok, err)
	}
	return lines
}

// TestUsedMemoryHasTheOrderOfTheKeys: the order is outside the heap, and may be as large as the
// keydir.
func TestUsedMemoryHasTheOrderOfTheKeys(t *testing.T) {
	node := talkTo(t, startPorts(t, Config{}).resp.Addr().String())
	node("SET k v")
	info := node("INFO memory")
	number := func(name string) (n int64) {
		_, rest, _ := strings.Cut(info, "\n"+name+":")
		_, _ = fmt.Sscan(rest, &n) // a missing field counts as 0
		return n
	}
	if order := number("used_memory_order"); order == 0 || number("used_memory") != number("used_memory_heap")+number("used_memory_keydir")+order {
		t.Errorf("used_memory is not the sum of heap, keydir and order:\n%s", info)
	}
}
