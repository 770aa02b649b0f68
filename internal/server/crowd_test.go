package server

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestEqualQueriesShareReadsButNotRights(t *testing.T) {
	const watchers = 300
	a := startAPI(t)
	a.redis("ACL", "SETUSER", "app", "on", ">pw", "+@all", "~config/*")
	a.want("PUT /v1/kv/config/a", "old", "200 true")
	line := "GET /v1/kv/config/?recurse&index=" + a.want("GET /v1/kv/config/?recurse", "", "200 …").index()
	var waits []func(want string) answer
	for range watchers {
		waits = append(waits, a.blocked(line))
	}
	a.redis("CONFIG", "RESETSTAT")
	a.want("PUT /v1/kv/config/a", "new", "200 true")
	index := ""
	for _, wait := range waits {
		if index = wait(`200 …"Value":"bmV3"…`).index(); strings.HasSuffix(line, "="+index) {
			t.Fatalf("the index is still %s", index)
		}
	}
	stats := a.redis("INFO", "commandstats")
	_, counted, _ := strings.Cut(stats.Text(), "cmdstat_consul|read:calls=")
	var reads int
	if _, err := fmt.Sscanf(counted, "%d,", &reads); err != nil || reads >= watchers {
		t.Errorf("%d queries took %d reads: %v", watchers, reads, err)
	}

	// This user may wait for the keys, but loses the right to read them in this way.
	app := *a
	app.token, line = "app:pw", "GET /v1/kv/config/?recurse&index="+index
	waits = nil
	for range 20 {
		waits = append(waits, a.blocked(line), app.blocked(line))
	}
	a.redis("ACL", "SETUSER", "app", "-consul|read")
	a.want("PUT /v1/kv/config/a", "secret", "200 true")
	for i, wait := range waits {
		wait([]string{"200 …", "403 …"}[i%2])
	}
}

func TestPrefixBeyondOneReplyIsListedWhole(t *testing.T) {
	const keys, valueBytes = 40, 900 << 10
	a := startAPI(t)
	for i := range keys {
		a.redis("SET", fmt.Sprintf("big/%02d", i), strings.Repeat("x", valueBytes))
	}
	a.redis("HSET", "big/hash", "field", "value")
	got := a.do("GET /v1/kv/big/?recurse", "")
	var entries []struct {
		Key   string
		Value []byte
	}
	if err := json.Unmarshal([]byte(got.body), &entries); err != nil || len(entries) != keys || entries[keys-1].Key != "big/39" || len(entries[keys-1].Value) != valueBytes {
		t.Fatalf("%d entries, %v: %d %.200s", len(entries), err, got.status, got.body)
	}
	wait := a.blocked("GET /v1/kv/big/?recurse&index=" + got.index())
	a.redis("DELPREFIX", "big/")
	wait("404 ")

	for i := range 200 {
		a.redis("SET", fmt.Sprintf("long/%03d%s", i, strings.Repeat("n", 50_000)), "")
	}
	var names []string
	if got = a.do("GET /v1/kv/long/?keys&pretty", ""); json.Unmarshal([]byte(got.body), &names) != nil || len(names) != 200 {
		t.Errorf("%d names: %d %.200s", len(names), got.status, got.body)
	}
}
