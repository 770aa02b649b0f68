package releases

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// levelThree is what a release with feature level 3 stores beside that of level 2: the times of
// hash fields, functions, scripts in records of their own, renewals, etcd's roles, and watermarks.
type levelThree struct {
	Replies   map[string]string // of reads in collectionsDB
	BriefEnds int64             // the only field of briefHash expires at this time, in ms since 1970
	// The lease Renewed was granted before the lease Younger, and renewed after it. So it ends
	// later.
	Renewed, Younger string
	Rights           string // of etcd's role and its user
	// Marks has, for each directory, the watermarks that it remembers by the ids of the nodes.
	Marks map[string]map[string]datadir.Watermark
}

const (
	briefHash = "brief"
	// etcd's leases that correspond to levelThree.Renewed and Younger.
	etcdRenewed, etcdYounger = 8, 9
	// leaseGap is the time between two grants. etcd's API tells times in whole seconds.
	leaseGap = 3 * time.Second
	library  = `#!lua name=kept
redis.register_function{function_name='field', callback=function(keys, args) return redis.call('hget', keys[1], args[1]) end, flags={'no-writes'}}
redis.register_function('greet', function() return 'hello' end)`
)

func (s *stored) storeLevelThree(t *testing.T, n *node) {
	c, ctx := n.client(t), t.Context()
	three := &levelThree{Replies: map[string]string{}}
	eventually(t, func() error { return c.FunctionLoad(ctx, library).Err() }) // the level may still rise
	three.storeRenewals(t, n)
	three.storeRights(t, n)

	do := func(format string, args ...any) { must(t, ask(t, c, fmt.Sprintf(format, args...)).Err()) }
	do("SELECT %d", collectionsDB)
	sha, err := c.ScriptLoad(ctx, "return 'queued'").Result()
	must(t, err)
	reads := []string{"EVALSHA " + sha + " 0", "FCALL greet 0", "FCALL_RO field 1 timed:3 field-1", "FUNCTION LIST WITHCODE LIBRARYNAME kept"}
	for _, size := range []int{3, 600} { // in the head, and in a tree
		times := fmt.Sprintf("HPEXPIRETIME timed:%d FIELDS %d", size, size)
		for i := range size {
			do("HSET timed:%d field-%d value-%020d", size, i, i)
			if times += fmt.Sprint(" field-", i); i%3 != 0 {
				do("HPEXPIREAT timed:%d %d FIELDS 1 field-%d", size, farFuture+int64(i), i)
			}
		}
		reads = append(reads, times, fmt.Sprint("HGETALL timed:", size))
	}
	for _, read := range reads {
		three.Replies[read] = replyTo(t, c, read)
	}
	three.BriefEnds = time.Now().Add(waitTimeout).UnixMilli() // after the nodes have been killed
	do("HSET %s field value", briefHash)
	do("HPEXPIREAT %s %d FIELDS 1 field", briefHash, three.BriefEnds)
	s.LevelThree = three
}

func (three *levelThree) storeRenewals(t *testing.T, n *node) {
	c := n.client(t)
	grant := func(etcdID int) string {
		askEtcd(t, n, "lease/grant", fmt.Sprintf(`"ID":%d,"TTL":%.0f`, etcdID, leaseTime.Seconds())).mustWork(t)
		return replyTo(t, c, fmt.Sprint("LEASE GRANT ", leaseTime.Milliseconds()))
	}
	three.Renewed = grant(etcdRenewed)
	time.Sleep(leaseGap)
	three.Younger = grant(etcdYounger)
	time.Sleep(leaseGap)
	must(t, ask(t, c, "LEASE RENEW "+three.Renewed).Err())
	askEtcd(t, n, "lease/keepalive", fmt.Sprint(`"ID":`, etcdRenewed)).mustWork(t)
	three.wantRenewals(t, n)
}

func (three *levelThree) storeRights(t *testing.T, n *node) {
	const permission = `"name":"app","perm":{"permType":%q,"key":%q,"range_end":%q}`
	for _, call := range [][2]string{
		{"role/add", `"name":"app"`},
		{"role/grant", fmt.Sprintf(permission, "READWRITE", encoded("/app/"), encoded("/app0"))},
		{"role/grant", fmt.Sprintf(permission, "READ", encoded("/changed"), "")},
		{"user/add", `"name":"operator","password":"example-password"`},
		{"user/grant", `"user":"operator","role":"app"`},
	} {
		askEtcd(t, n, "auth/"+call[0], call[1]).mustWork(t)
	}
	three.Rights = etcdRights(t, n)
}

func etcdRights(t *testing.T, n *node) string {
	return fmt.Sprint(askEtcd(t, n, "auth/role/get", `"role":"app"`).mustWork(t).Perm, askEtcd(t, n, "auth/user/get", `"name":"operator"`).mustWork(t).Roles)
}

// noteWatermarks reads the watermarks of nodes that have ended, without the code that
// wantWatermarks tests.
func (three *levelThree) noteWatermarks(t *testing.T, nodes []*node) {
	if time.Now().UnixMilli() >= three.BriefEnds {
		t.Fatal("a field has expired too early; record the release again")
	}
	three.Marks = map[string]map[string]datadir.Watermark{}
	for _, n := range nodes {
		text, err := os.ReadFile(filepath.Join(n.dir, "marks"))
		line, _, _ := strings.Cut(string(text), "\n")
		var file struct{ Of map[string]datadir.Watermark }
		must(t, errors.Join(err, json.Unmarshal([]byte(line), &file)))
		three.Marks[filepath.Base(n.dir)] = file.Of
	}
}

func (three *levelThree) want(t *testing.T, n *node) {
	t.Helper()
	if got := etcdRights(t, n); got != three.Rights {
		t.Errorf("etcd's role and user have %s, want %s", got, three.Rights)
	}
	must(t, ask(t, n.client(t), "AUTH operator example-password").Err())
	c := n.client(t)
	must(t, ask(t, c, fmt.Sprint("SELECT ", collectionsDB)).Err())
	for _, read := range slices.Sorted(maps.Keys(three.Replies)) {
		if got := replyTo(t, c, read); got != three.Replies[read] {
			t.Errorf("%.60s returns %.200s, want %.200s", read, got, three.Replies[read])
		}
	}
	if time.Now().UnixMilli() > three.BriefEnds {
		eventually(t, func() error { // KEYS opens no hash, so only the hash's timer can remove it
			if keys := replyTo(t, c, "KEYS "+briefHash); keys != "[]" {
				return errors.New("a hash outlives its only field")
			}
			return nil
		})
	}
}

// wantRenewals asks about the renewed leases first, so that the time between two questions cannot
// make the test fail.
func (three *levelThree) wantRenewals(t *testing.T, n *node) {
	t.Helper()
	c := n.client(t)
	if renewed, younger := timeLeft(t, c, three.Renewed), timeLeft(t, c, three.Younger); renewed < younger || younger <= 0 {
		t.Errorf("the renewed lease has %d ms left, and one from before the renewal %d", renewed, younger)
	}
	left := func(id int) int64 {
		seconds, err := strconv.ParseInt(askEtcd(t, n, "lease/timetolive", fmt.Sprint(`"ID":`, id)).mustWork(t).TTL, 10, 64)
		must(t, err)
		return seconds
	}
	if renewed, younger := left(etcdRenewed), left(etcdYounger); renewed < younger || younger <= 0 {
		t.Errorf("etcd's renewed lease has %d s left, and one from before the renewal %d", renewed, younger)
	}
}

// timeLeft returns the milliseconds that a lease has left.
func timeLeft(t *testing.T, c *redis.Client, lease string) int64 {
	info, err := ask(t, c, "LEASE INFO "+lease).Slice()
	must(t, err)
	return info[slices.Index(info, any("remaining"))+1].(int64)
}

// wantWatermarks checks that this version reads the watermarks in the directories of a cluster.
func (three *levelThree) wantWatermarks(t *testing.T, nodes []*node) {
	t.Helper()
	for _, n := range nodes {
		marks, err := datadir.ReadWatermarks(vfs.OS(), n.dir)
		if want := three.Marks[filepath.Base(n.dir)]; err != nil || len(want) != len(nodes) || !maps.Equal(marks.Of, want) {
			t.Errorf("%s has the watermarks %v, %v; want %v", n.dir, marks.Of, err, want)
		}
	}
}

// wantSameIDs checks that the nodes have the ids that the watermarks name. A node gets a new one if
// this version takes its directory for damaged or set back, and heals it.
func (three *levelThree) wantSameIDs(t *testing.T, nodes []*node) {
	t.Helper()
	for _, n := range nodes {
		id, err := datadir.NodeID(n.dir, filepath.Base(n.dir))
		if _, known := three.Marks["n1"][id]; !known {
			t.Errorf("%s has the new id %q, %v", n.dir, id, err)
		}
	}
}
