package releases

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// levelOne is what a release with feature level 1 stores beside strings, and its backups over the
// network.
type levelOne struct {
	Replies map[string]string // of reads in collectionsDB
	Consul  string            // the answer to a GET of consulKey
	Lease   string            // id of the lease of leasedKey
	Ends    int64             // the lease ends after this time, in ms since 1970
	Digest  string            // of the archive's records, with hidden ones such as receipts
	Until   int64             // a revision at which the continuous backup has stored.Backup
}

const (
	collectionsDB = 3
	leasedKey     = "leased" // in no list of contents, because its lease ends one day
	consulKey     = "consul/key"
	lastKey       = "written last before the backups"
	leaseTime     = 365 * 24 * time.Hour // the longest
)

var hexDigest = regexp.MustCompile(`[0-9a-f]{16,}`)

func (s *stored) storeLevelOne(t *testing.T, n *node) {
	c, ctx := n.client(t), t.Context()
	one := &levelOne{Replies: map[string]string{}, Ends: time.Now().Add(leaseTime).UnixMilli()}
	eventually(t, func() error { // the level rises soon after the start
		id, err := c.Do(ctx, "LEASE", "GRANT", leaseTime.Milliseconds()).Result()
		one.Lease = fmt.Sprint(id)
		return err
	})
	consul(t, n, http.MethodPut, "?flags=42", "with flags")
	s.Cluster.set([]byte(consulKey), []byte("with flags"), 0)
	one.Consul = consul(t, n, http.MethodGet, "", "")

	do := func(format string, args ...any) { must(t, ask(t, c, fmt.Sprintf(format, args...)).Err()) }
	do("SET %s held LEASE %s", leasedKey, one.Lease)
	do("SELECT %d", collectionsDB)
	do("ONCE slot 1 INCR orders")
	reads := []string{"GET orders", "PEXPIRETIME hash:3"}
	for _, size := range []int{3, 600} { // in the head, and in a tree
		for i := range size {
			do("RPUSH list:%d job-%020d", size, i)
			do("HSET hash:%d field-%d value-%020d", size, i, i)
			do("SADD set:%d member-%020d", size, i)
			do("ZADD zset:%d %d.5 member-%020d", size, i%7, i)
			do("XADD stream:%d %d-1 field value-%020d", size, i+1, i)
		}
		do("XGROUP CREATE stream:%d group 0", size)
		do("XREADGROUP GROUP group worker COUNT 2 STREAMS stream:%d >", size)
		for _, read := range []string{"LRANGE list:%d 0 -1", "HGETALL hash:%d", "SMEMBERS set:%d",
			"ZRANGE zset:%d 0 -1 WITHSCORES", "XRANGE stream:%d - +", "XPENDING stream:%d group"} {
			reads = append(reads, fmt.Sprintf(read, size))
		}
	}
	do("PEXPIREAT hash:3 %d", int64(farFuture))
	for _, read := range reads {
		one.Replies[read] = replyTo(t, c, read)
	}
	s.LevelOne = one
}

func ask(t *testing.T, c *redis.Client, line string) *redis.Cmd {
	var args []any
	for word := range strings.FieldsSeq(line) {
		args = append(args, word)
	}
	return c.Do(t.Context(), args...)
}

// replyTo returns a reply as text. It sorts the replies whose order means nothing.
func replyTo(t *testing.T, c *redis.Client, read string) string {
	reply := ask(t, c, read)
	must(t, reply.Err())
	words, _ := reply.StringSlice()
	switch name, _, _ := strings.Cut(read, " "); name {
	case "SMEMBERS":
		slices.Sort(words)
		return fmt.Sprint(words)
	case "HGETALL":
		fields := map[string]string{}
		for pair := range slices.Chunk(words, 2) {
			fields[pair[0]] = pair[1]
		}
		return fmt.Sprint(fields)
	}
	return fmt.Sprint(reply.Val())
}

func consul(t *testing.T, n *node, method, query, body string) string {
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.http+"/v1/kv/"+consulKey+query, strings.NewReader(body))
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s of %s: %s, %s, %v", method, consulKey, response.Status, text, err)
	}
	return string(text)
}

// followBackup starts a continuous backup. The function that it returns ends it.
func (p program) followBackup(t *testing.T, n *node, dir string) (stop func()) {
	cmd := p.command(t.Context(), "backup", dir, "--follow", "--addr", n.resp)
	must(t, cmd.Start())
	eventually(t, func() error {
		if manifests, _ := filepath.Glob(filepath.Join(dir, "base-*", "MANIFEST")); len(manifests) == 0 {
			return errors.New("the continuous backup has no whole copy")
		}
		return nil
	})
	return func() { must(t, errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())) }
}

// writeArchive makes a backup as a tar archive.
func (one *levelOne) writeArchive(t *testing.T, p program, n *node, home string) {
	path := filepath.Join(home, "backup.tar")
	must(t, os.WriteFile(path, []byte(p.run(t, "backup", "-", "--addr", n.resp)), 0o600))
	one.Digest = p.digestOfArchive(t, path)
}

// noteRecoveryPoint notes the revision of lastKey.
func (one *levelOne) noteRecoveryPoint(t *testing.T, n *node) {
	reply, err := n.client(t).Do(t.Context(), "GETREV", lastKey).Slice()
	must(t, err)
	one.Until = reply[1].(int64)
}

func (p program) digestOfArchive(t *testing.T, path string) string {
	archive, err := os.ReadFile(path)
	must(t, err)
	dir := t.TempDir()
	untar(t, bytes.NewReader(archive), dir)
	return hexDigest.FindString(p.run(t, "cask", "digest", dir))
}

func (one *levelOne) want(t *testing.T, n *node) {
	t.Helper()
	if got := consul(t, n, http.MethodGet, "", ""); got != one.Consul {
		t.Errorf("Consul's key is %s, want %s", got, one.Consul)
	}
	c := n.client(t)
	if time.Now().UnixMilli() < one.Ends { // after that, the lease may have ended
		if info := replyTo(t, c, "LEASE INFO "+one.Lease+" KEYS"); !strings.Contains(info, leasedKey) {
			t.Errorf("the lease has lost its key: %s", info)
		}
	}
	must(t, ask(t, c, fmt.Sprint("SELECT ", collectionsDB)).Err())
	for _, read := range slices.Sorted(maps.Keys(one.Replies)) {
		if got := replyTo(t, c, read); got != one.Replies[read] {
			t.Errorf("%s returns %.200s, want %.200s", read, got, one.Replies[read])
		}
	}
}

func TestBackupsOverTheNetworkRestoreWhole(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelOne == nil {
			return // the release has no such backups
		}
		restore := func(source string, keys contents, flags ...string) {
			nodes := newNodes(t, t.TempDir(), 1)
			p.run(t, append([]string{"restore", filepath.Join(home, source), nodes[0].dir, "--id", "n1"}, flags...)...)
			p.serve(t, nodes)
			wantWhole(t, nodes[0], want, keys)
		}
		restore("backup.tar", want.Backup)
		restore("continuous", want.Backup, "--until", fmt.Sprint(want.LevelOne.Until))
		restore("continuous", want.Cluster)
		if got := p.digestOfArchive(t, filepath.Join(home, "backup.tar")); got == "" || got != want.LevelOne.Digest {
			t.Errorf("the archive has the digest %q, want %q", got, want.LevelOne.Digest)
		}
	})
}
