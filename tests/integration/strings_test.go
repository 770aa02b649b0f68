package integration

// This file tests long strings that are renewed, or changed in parts.

import (
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestRenewedStringIsTheSameThroughEveryDoor(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	awaitHighestLevel(t, n)
	conn, dir, value := harness.DialRedis(t, n.Resp), t.TempDir(), strings.Repeat("session", 3000)
	conn.Do("SET", "s", value, "EX", "9000")
	talk(t, conn, "EXPIRE s 8000", "1")

	cli := func(args ...string) string { return harness.MustCLI(t, time.Minute, args...).Stdout }
	cli("backup", dir+"/backup", "--full-speed", "--addr", n.Resp)
	cli("cask", "verify", dir+"/backup")
	cli("export", dir+"/keys.jsonl", "--addr", n.Resp)
	exported, _ := os.ReadFile(dir + "/keys.jsonl")
	doors := map[string]any{
		"MGET": conn.Do("MGET", "s"), "RANGE": conn.Do("RANGE", "s"), "DUMP": conn.Do("DUMP", "s"),
		"a script":         conn.Do("EVAL", "return redis.call('GETEX', KEYS[1], 'EX', 7000)", "1", "s"),
		"Consul":           consulGet(t, n, "s?raw"),
		"Consul's recurse": consulGet(t, n, "s?recurse"),
		"get":              cli("get", "s", "--addr", n.Resp),
		"export":           string(exported),
		"cask dump":        cli("cask", "dump", "--live", "--output=json", dir+"/backup"),
		"the engine":       engineValue(t, dir+"/backup", "s"),
	}
	talk(t, conn, "DEL s", "1")
	cli("restore", dir+"/backup", "--all", "--addr", n.Resp)
	doors["restore"] = conn.Do("GET", "s")
	encoded := base64.StdEncoding.EncodeToString([]byte(value))
	for door, shown := range doors {
		if text := fmt.Sprint(shown); strings.Count(text, value)+strings.Count(text, encoded) != 1 {
			t.Errorf("%s: %.200s", door, text)
		}
	}
}

func TestWatcherOfARenewedStringGetsEachValueAndNoEmptyEvent(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	awaitHighestLevel(t, n)
	conn := harness.DialRedis(t, n.Resp)
	first, _ := conn.Do("CHANGES", "PREFIX", "s").([]any)
	// events returns each event as its operation, its key, and the first byte of its value.
	events := func() (all []string) {
		reply, _ := conn.Do("CHANGES", "AFTER", fmt.Sprint(first[0]), "PREFIX", "s").([]any)
		list, _ := reply[1].([]any)
		for _, e := range list {
			fields, _ := e.([]any)
			all = append(all, fmt.Sprintf("%v %v %.1s", fields[0], fields[1], fmt.Sprint(fields[2])))
		}
		return all
	}
	conn.Do("SET", "s", strings.Repeat("a", 2000), "EX", "9000")
	talk(t, conn, "EXPIRE s 8000", "1", "EXPIRE s 7000", "1")
	if got := events(); !slices.Equal(got, []string{"set s a", "set s a", "set s a"}) {
		t.Errorf("a value and two renewals: %q", got)
	}

	talk(t, conn, "MULTI", "OK")
	conn.Do("SET", "s", strings.Repeat("b", 2000), "EX", "9000")
	talk(t, conn, "EXPIRE s 8000", "QUEUED", "EXEC", "[OK 1]", "EXPIRE s 7000", "1", "RENAME s s2", "OK", "SET s2 c", "OK")
	want := []string{"set s a", "set s b", "set s2 b", "del s <", "set s2 c"}
	harness.Eventually(t, time.Minute, "the bodies are collected", func() error {
		if got := events(); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func TestTransactionOfManySmallAppendsIsNotRefused(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, "--script-time=1m").Nodes[0]
	conn := harness.DialRedis(t, n.Resp)
	// Each string stays one record. All of their versions together have 130 MB.
	const script = "for k = 1, 40 do for _ = 1, 800 do redis.call('APPEND', 'log' .. k, '0123456789') end end return redis.call('STRLEN', 'log40')"
	if got := conn.Do("EVAL", script, "0"); got != int64(8000) {
		t.Errorf("the script answers %v", got)
	}
}
