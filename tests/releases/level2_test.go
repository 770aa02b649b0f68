package releases

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// levelTwo is what a release with feature level 2 stores beside that of level 1: etcd's keys,
// HyperLogLogs, geo indexes, and a flush whose keys have not been removed yet.
type levelTwo struct {
	Replies map[string]string // of reads in collectionsDB
	Keys    string            // etcd's keys, with their revisions, versions and leases
	History map[string]string // the same at earlier revisions
}

const (
	flushedDB   = 5
	flushedKeys = 2500 // too many to be deleted one by one
	survivor    = "written after the flush"
	etcdLease   = 7
	allEtcdKeys = `"key":"AA==","range_end":"AA=="`
	// compactedAt is the oldest revision of etcd's keys that can be read.
	compactedAt = 3
)

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func (s *stored) storeLevelTwo(t *testing.T, n *node) {
	c := n.client(t)
	two := &levelTwo{Replies: map[string]string{}, History: map[string]string{}}
	do := func(format string, args ...any) { must(t, ask(t, c, fmt.Sprintf(format, args...)).Err()) }
	do("SELECT %d", collectionsDB)
	eventually(t, func() error { return ask(t, c, "PFADD sparse a b c").Err() }) // the level may still rise
	visitors := []any{}
	for i := range 5000 {
		visitors = append(visitors, i)
	}
	must(t, c.PFAdd(t.Context(), "dense", visitors...).Err())
	do("GEOADD places 13.4 52.5 berlin 2.35 48.85 paris -74 40.7 new-york")
	for _, read := range []string{"PFCOUNT sparse", "PFCOUNT dense", "PFCOUNT sparse dense", "GEOHASH places berlin paris new-york",
		"GEOSEARCH places FROMMEMBER paris BYRADIUS 1000 km ASC WITHDIST"} {
		two.Replies[read] = replyTo(t, c, read)
	}

	write := func(path, format string, args ...any) {
		revision := askEtcd(t, n, path, fmt.Sprintf(format, args...)).mustWork(t).Header.Revision
		if number, _ := strconv.Atoi(revision); number >= compactedAt {
			two.History[revision] = etcdKeys(t, n, revision)
		}
	}
	const put = `"key":%q,"value":%q`
	write("lease/grant", `"ID":%d,"TTL":%d`, etcdLease, int64(3e9)) // 95 years
	for i := range 3 {
		write("kv/put", put, encoded("/changed"), encoded(fmt.Sprint("version ", i+1)))
	}
	write("kv/put", put, encoded("/deleted"), encoded("gone"))
	write("kv/put", put+`,"lease":%d`, encoded("/leased"), encoded("held"), etcdLease)
	write("kv/txn", `"success":[{"request_put":{`+put+`}},{"request_delete_range":{"key":%q}}]`, encoded("\x00\xff"), "", encoded("/deleted"))
	write("kv/compaction", `"revision":%d`, compactedAt)
	two.Keys = etcdKeys(t, n, "0")
	s.LevelTwo = two
}

// beginFlush fills flushedDB, flushes it, and writes one key, whose revision it returns. The leader
// removes the flushed keys in later entries.
func beginFlush(t *testing.T, n *node) int64 {
	c, ctx := n.client(t), t.Context()
	must(t, c.Do(ctx, "SELECT", flushedDB).Err())
	var pairs []any
	for i := range flushedKeys {
		pairs = append(pairs, i, "")
	}
	must(t, c.MSet(ctx, pairs...).Err())
	for _, args := range [][]any{{"MULTI"}, {"FLUSHDB"}, {"SET", survivor, "v"}, {"EXEC"}} { // a pipeline has another connection
		must(t, c.Do(ctx, args...).Err())
	}
	reply, err := c.Do(ctx, "GETREV", survivor).Slice()
	must(t, err)
	return reply[1].(int64)
}

// wantUnfinishedFlush fails unless the last record of the flush's marker in a node's files is a
// put.
func (p program) wantUnfinishedFlush(t *testing.T, dir string) {
	last, marker := "", strconv.Quote(string(keyspace.Scope(flushedDB).Marker()))
	for line := range strings.Lines(p.run(t, "cask", "dump", dir)) {
		if strings.Contains(line, marker) {
			last = line
		}
	}
	if !strings.Contains(last, " put ") {
		t.Fatalf("%s has no unfinished flush; record the release again: %q", filepath.Base(dir), last)
	}
}

// etcdAnswer has the fields of etcd's JSON that the tests compare.
type etcdAnswer struct {
	Header  struct{ Revision string }
	Kvs     []map[string]string
	Keys    []string
	TTL     string
	Perm    []map[string]string
	Roles   []string
	Message string // of an error
}

func askEtcd(t *testing.T, n *node, path, fields string) (answer etcdAnswer) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.etcd+"/v3/"+path, strings.NewReader("{"+fields+"}"))
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, json.Unmarshal(text, &answer))
	return answer
}

func (a etcdAnswer) mustWork(t *testing.T) etcdAnswer {
	t.Helper()
	if a.Message != "" {
		t.Fatal(a.Message)
	}
	return a
}

// etcdKeys returns all of etcd's keys at a revision; "0" is the latest one.
func etcdKeys(t *testing.T, n *node, revision string) string {
	return fmt.Sprint(askEtcd(t, n, "kv/range", allEtcdKeys+`,"revision":`+revision).mustWork(t).Kvs)
}

func (two *levelTwo) want(t *testing.T, n *node) {
	t.Helper()
	c := n.client(t)
	must(t, ask(t, c, fmt.Sprint("SELECT ", collectionsDB)).Err())
	for _, read := range slices.Sorted(maps.Keys(two.Replies)) {
		if got := replyTo(t, c, read); got != two.Replies[read] {
			t.Errorf("%s returns %s, want %s", read, got, two.Replies[read])
		}
	}
	must(t, ask(t, c, fmt.Sprint("SELECT ", flushedDB)).Err())
	if got := replyTo(t, c, "KEYS *"); got != "["+survivor+"]" {
		t.Errorf("the flushed database has the keys %.200s", got)
	}
	if got := etcdKeys(t, n, "0"); got != two.Keys {
		t.Errorf("etcd's keys are %s, want %s", got, two.Keys)
	}
	if got := askEtcd(t, n, "lease/timetolive", fmt.Sprintf(`"ID":%d,"keys":true`, etcdLease)); !slices.Equal(got.Keys, []string{encoded("/leased")}) {
		t.Errorf("etcd's lease has lost its key: %+v", got)
	}
}

// wantHistory is only for the cluster itself: a restore compacts the history.
func (two *levelTwo) wantHistory(t *testing.T, n *node) {
	t.Helper()
	if len(two.History) < 5 {
		t.Fatal("stored.json lacks revisions")
	}
	for revision, want := range two.History {
		if got := etcdKeys(t, n, revision); got != want {
			t.Errorf("at revision %s, etcd's keys are %s, want %s", revision, got, want)
		}
	}
	if got := askEtcd(t, n, "kv/range", fmt.Sprint(allEtcdKeys, `,"revision":`, compactedAt-1)); !strings.Contains(got.Message, "compacted") {
		t.Errorf("a compacted revision gives %+v", got)
	}
}
