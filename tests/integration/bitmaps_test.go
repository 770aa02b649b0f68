package integration

// This file tests bitmaps that are long enough to be kept in pieces.

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func consulGet(t *testing.T, n *harness.Node, path string) string {
	t.Helper()
	response, err := http.Get("http://" + n.HTTP + "/v1/kv/" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestLongBitmapIsTheSameThroughEveryDoor(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	awaitHighestLevel(t, n)
	conn, dir := harness.DialRedis(t, n.Resp), t.TempDir()
	conn.Do("SET", "bits", strings.Repeat("v", 100_000))
	cursor := strings.Fields(strings.Trim(fmt.Sprint(conn.Do("CHANGES", "KEY", "bits")), "[]"))[0]
	talk(t, conn, "SETBIT bits 7 1", "0", "SETBIT bits 15 1", "0")
	value := "ww" + strings.Repeat("v", 99_998)

	cli := func(args ...string) string { return harness.MustCLI(t, time.Minute, args...).Stdout }
	cli("backup", dir+"/backup", "--full-speed", "--addr", n.Resp)
	cli("cask", "verify", dir+"/backup")
	cli("export", dir+"/keys.jsonl", "--addr", n.Resp)
	exported, _ := os.ReadFile(dir + "/keys.jsonl")
	encoded := base64.StdEncoding.EncodeToString([]byte(value))
	for door, shown := range map[string]any{
		"MGET": conn.Do("MGET", "bits"), "RANGE": conn.Do("RANGE", "b"), "DUMP": conn.Do("DUMP", "bits"),
		"a script":         conn.Do("EVAL_RO", "return redis.call('GET', KEYS[1])", "1", "bits"),
		"Consul":           consulGet(t, n, "bits?raw"),
		"Consul's recurse": consulGet(t, n, "b?recurse"),
		"get":              cli("get", "bits", "--addr", n.Resp),
		"export":           string(exported),
		"cask dump":        cli("cask", "dump", "--live", "--output=json", dir+"/backup"),
		"the engine":       engineValue(t, dir+"/backup", "bits"),
		"a watch":          conn.Do("CHANGES", "AFTER", cursor, "KEY", "bits"),
	} {
		if text := fmt.Sprint(shown); strings.Count(text, value)+strings.Count(text, encoded) != 1 {
			t.Errorf("%s: %.200s", door, text)
		}
	}
	events := fmt.Sprint(conn.Do("CHANGES", "AFTER", cursor, "KEY", "bits"))
	if !strings.Contains(events, "[[set bits <nil> ") {
		t.Errorf("the event of a bitmap that has changed again: %.100s", events)
	}

	// Two bitmaps exceed a page together, although their heads are short.
	talk(t, conn, "SETBIT page/a 24000000 1", "0", "SETBIT page/b 24000000 1", "0")
	page, _ := conn.Do("RANGE", "page/").([]any)
	if keys, _ := page[2].([]any); page[1] != int64(1) || len(keys) != 1 {
		t.Errorf("a page has %d keys, and more is %v", len(keys), page[1])
	}
}

func TestLongBitmapKeepsToTheLimitForValuesInEveryTransaction(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, "--max-value-bytes=1MiB").Nodes[0]
	awaitHighestLevel(t, n)
	conn := harness.DialRedis(t, n.Resp)
	for _, db := range []string{"0", "1"} {
		talk(t, conn, "SELECT "+db, "OK", "SETBIT b 8388607 1", "0")
		conn.Do("APPEND", "b", "x")
		for _, loops := range []string{"1", "3e6"} { // the second script is a long command
			conn.Do("EVAL", "for _ = 1, "+loops+" do end return redis.call('APPEND', KEYS[1], 'x')", "1", "b")
		}
		talk(t, conn, "STRLEN b", "1048576")
	}
}

func engineValue(t *testing.T, dir, key string) string {
	t.Helper()
	s, err := engine.OpenReadOnly(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	value, err := s.Get([]byte(key))
	if err != nil {
		t.Fatal(err)
	}
	return string(value)
}

func TestNoReaderSeesHalfOfAChangeToABitmap(t *testing.T) {
	t.Parallel()
	const last = 200_000
	c := harness.StartCluster(t, 1)
	n := c.Nodes[0]
	awaitHighestLevel(t, n)
	conn, sdk := harness.DialRedis(t, n.Resp), harness.OpenSDK(t, c.Addrs())
	conn.Do("SET", "hot", strings.Repeat("v", last+1))
	talk(t, conn, "SETBIT hot 15 1", "0")
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for range 2 {
		writer := harness.DialRedis(t, n.Resp)
		writers.Go(func() {
			for !stop.Load() {
				_, _ = writer.Try("BITFIELD", "hot", "INCRBY", "u8", "0", "1", "INCRBY", "u8", "#"+strconv.Itoa(last), "1")
			}
		})
	}
	for seen := map[byte]bool{}; len(seen) < 150; {
		values := map[string]string{"GET": fmt.Sprint(conn.Do("GET", "hot")), "Consul": consulGet(t, n, "hot?raw")}
		both, _ := conn.Do("MGET", "hot", "hot").([]any)
		values["MGET"] = fmt.Sprint(both[1])
		entries, _, err := sdk.List(t.Context(), "h", client.WithPrefixes("ho"))
		if err != nil {
			t.Fatal(err)
		}
		values["List"] = string(entries[0].Value)
		for door, value := range values {
			if len(value) != last+1 || value[0] != value[last] {
				t.Fatalf("%s shows %d bytes: %.40q", door, len(value), value)
			}
			seen[value[0]] = true
		}
	}
}

func TestImportedBitmapHasTheFlagsOfItsFile(t *testing.T) {
	t.Parallel()
	n, file := startWithAPI(t, 1, "--max-value-bytes=8MiB").Nodes[0], harness.TempDir(t)+"/keys.json"
	conn := harness.DialRedis(t, n.Resp)
	mustAll(t, conn, "CONSUL WRITE set flagged v 7 0 -", "SETBIT flagged 70000000 1", "SETBIT plain 70000000 1", "SETBIT deleted 70000000 1")
	wantExit(t, n, 0, "exported 3 keys", "export", file)
	mustAll(t, conn, "CONSUL WRITE set flagged v 9 0 - set plain v 9 0 -", "DEL deleted")
	wantExit(t, n, 1, "imported 1 key", "import", file)
	talk(t, conn, "GET flagged", "v", "GET plain", "v")
	wantExit(t, n, 0, "imported 3 keys", "import", file, "--replace")
	wantExit(t, n, 0, "imported 3 keys", "import", file)
	wantExit(t, n, 0, "3 keys", "verify", file)
}

func TestImportOfABitmapWithFewRightsDoesWhatItReports(t *testing.T) {
	t.Parallel()
	n, dir := startWithAPI(t, 1, "--max-value-bytes=8MiB").Nodes[0], harness.TempDir(t)
	conn := harness.DialRedis(t, n.Resp)
	if err := os.WriteFile(dir+"/password", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustAll(t, conn, "CONSUL WRITE set flagged v 7 0 -", "SETBIT flagged 70000000 1", "SETBIT plain 70000000 1")
	wantExit(t, n, 0, "exported 2 keys", "export", dir+"/keys.json")
	mustAll(t, conn, "CONSUL WRITE set flagged old 9 0 - set plain old 9 0 -")
	importWith := func(rights string, exit int, says string) {
		mustAll(t, conn, "ACL SETUSER importer reset on >secret "+rights)
		wantExit(t, n, exit, says, "import", dir+"/keys.json", "--replace", "--user", "importer", "--password-file", dir+"/password")
	}
	for _, rights := range []string{"%W~* +@all", "~* +@all -setbit"} {
		importWith(rights, 1, "NOPERM")
		talk(t, conn, "GET flagged", "old", "GET plain", "old")
	}
	importWith("~* +@all -consul|write", 1, "the value was replaced, but setting its flags failed")
	importWith("~* +@all -consul|get", 0, "imported 2 keys")
	wantExit(t, n, 0, "2 keys", "verify", dir+"/keys.json")
}
