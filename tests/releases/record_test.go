package releases

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

var (
	newRelease = flag.String("release", "", "record a release under this name")
	newSource  = flag.String("source", checkout, "checkout of the release to record")
)

// TestRecord is no test: it writes the archive of a new release.
func TestRecord(t *testing.T) {
	if *newRelease == "" {
		t.Skip("runs only with -release")
	}
	dir := filepath.Join("testdata", *newRelease)
	if _, err := os.Stat(dir); err == nil {
		t.Fatalf("%s exists, and what a release has left must never change", dir)
	}
	p, err := build(*newSource, "./cmd/node", t.TempDir())
	must(t, err)
	_, err = rig.S3Program() // now, because fields would expire during its build
	must(t, err)

	home, s := t.TempDir(), new(stored)
	p.writeCluster(t, home, s)
	s.storeOwners(t, p, home)
	s.storeLevelSeven(t, p, home)
	writeEmbedded(t, home, s)
	text, err := json.MarshalIndent(s, "", " ")
	must(t, errors.Join(err, os.WriteFile(filepath.Join(home, "stored.json"), text, 0o600)))
	archive := pack(t, home)

	must(t, os.Mkdir(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "data.tar.gz"), archive, 0o644))
}

type write struct {
	Key, Value []byte
	ExpireAt   int64
	Delete     bool
}

// These are the years 2026 and 2200, in ms since 1970. The engine takes a much earlier time for a
// mistake.
const (
	past      = 1_767_225_600_000
	farFuture = 7_258_118_400_000
)

func oddWrites() []write {
	return []write{
		{Key: []byte("counter"), Value: []byte("41")},
		{Key: []byte("\x00\xff\r\n binary"), Value: []byte("\x00\xff")},
		{Key: bytes.Repeat([]byte("k"), 65535), Value: []byte("the longest key")},
		{Key: []byte("larger than a segment"), Value: bytes.Repeat([]byte("large "), 200_000)},
		{Key: []byte("expired"), Value: []byte("v"), ExpireAt: past},
	}
}

// randomWrites sets, overwrites and deletes keys. The values repeat a word, so the archive is
// small.
func randomWrites(rng *rand.Rand, count int) (writes []write) {
	for range count {
		w := write{Key: fmt.Append(nil, "key:", rng.IntN(200)), Delete: rng.IntN(5) == 0}
		w.Value = bytes.Repeat(fmt.Appendf(nil, "%07x ", rng.IntN(1<<28)), []int{0, 1, 30, 4000}[rng.IntN(4)])
		if rng.IntN(3) == 0 {
			w.ExpireAt = farFuture + rng.Int64N(1e6)
		}
		writes = append(writes, w)
	}
	return writes
}

func (c contents) apply(writes []write) {
	for _, w := range writes {
		c.set(w.Key, w.Value, w.ExpireAt)
		if w.Delete || w.ExpireAt != 0 && w.ExpireAt < farFuture {
			delete(c, fmt.Sprintf("%q", w.Key))
		}
	}
}

func (p program) writeCluster(t *testing.T, home string, s *stored) {
	must(t, os.WriteFile(filepath.Join(home, "secret"), []byte(p.run(t, "secret")), 0o600))
	nodes := newNodes(t, home, 3)
	p.serve(t, nodes, append(secretFlags(home), "--bootstrap-expect", "3", "--segment-bytes", "1MiB", "--snapshot-bytes", "2MiB")...)
	c, ctx, rng := nodes[0].client(t), t.Context(), rand.New(rand.NewPCG(1, 1))
	send := func(writes []write) {
		for _, w := range writes {
			must(t, c.Do(ctx, w.command()...).Err())
		}
		s.Cluster.apply(writes)
	}
	s.Cluster = contents{}
	send(randomWrites(rng, 20))
	must(t, c.FlushAll(ctx).Err())
	s.Cluster = contents{}
	send(oddWrites())
	send(randomWrites(rng, 400))
	s.storeExtras(t, c)
	s.storeLevelOne(t, nodes[0])
	s.storeLevelTwo(t, nodes[0])
	s.storeLevelFour(t, p, nodes[0], home) // before a field of level 3 begins to expire
	s.storeLevelFive(t, p, nodes[0], home)
	s.storeLevelSix(t, p, nodes[0])
	s.storeLevelThree(t, nodes[0])
	eventually(t, func() error {
		send(randomWrites(rng, 20))
		return wantMergeAndSnapshot(nodes)
	})
	stopBucket := p.followToBucket(t, nodes[1], home)
	stopBackup := p.followBackup(t, nodes[1], filepath.Join(home, "continuous"))
	send([]write{{Key: []byte(lastKey), Value: []byte("v")}})
	s.LevelOne.noteRecoveryPoint(t, nodes[0])
	s.LevelOne.Until = beginFlush(t, nodes[0])
	s.LevelOne.writeArchive(t, p, nodes[0], home)
	wantKeys(t, nodes[0], s.Cluster)
	p.run(t, "cask", "backup", nodes[0].dir, filepath.Join(home, "backup"))
	s.Backup = maps.Clone(s.Cluster)
	send(randomWrites(rng, 30))
	nodes[0].stop(t, syscall.SIGTERM)
	c = nodes[1].client(t)
	eventually(t, func() error { return c.DBSize(ctx).Err() })
	send(randomWrites(rng, 30)) // n1 lacks these
	stopBackup()
	stopBucket()
	beginFlush(t, nodes[1])
	for _, n := range nodes {
		n.stop(t, syscall.SIGKILL)
		s.Addresses = append(s.Addresses, n.peer, n.gossip)
	}
	s.LevelThree.noteWatermarks(t, nodes)
	p.wantUnfinishedFlush(t, nodes[1].dir)
}

func (w write) command() []any {
	switch {
	case w.Delete:
		return []any{"DEL", w.Key}
	case w.ExpireAt != 0:
		return []any{"SET", w.Key, w.Value, "PXAT", w.ExpireAt}
	}
	return []any{"SET", w.Key, w.Value}
}

// storeExtras stores what a cluster keeps beside the keys.
func (s *stored) storeExtras(t *testing.T, c *redis.Client) {
	ctx := t.Context()
	reply, err := c.Do(ctx, "GETREV", "counter").Slice()
	must(t, err)
	s.Revision = reply[1].(int64)
	s.Script, err = c.ScriptLoad(ctx, "return 'kept'").Result()
	must(t, err)
	s.Password = "example-password"
	must(t, c.Do(ctx, "ACL", "SETUSER", "reader", "on", ">"+s.Password, "~counter", "+get").Err())
}

var mergedAndSaved = regexp.MustCompile(`(?s)"kind": 2.*"checkpoints": \[\s*\{`)

func wantMergeAndSnapshot(nodes []*node) error {
	for _, n := range nodes {
		manifest, err := os.ReadFile(filepath.Join(n.dir, "groups", "0000", "cask", "MANIFEST"))
		if err != nil || !mergedAndSaved.Match(manifest) {
			return errors.Join(err, fmt.Errorf("%s lacks a merged segment or a snapshot", n.dir))
		}
	}
	return nil
}

func writeEmbedded(t *testing.T, home string, s *stored) {
	source, err := filepath.Abs("testdata/embedded/main.go")
	must(t, err)
	p, err := build(*newSource, source, t.TempDir())
	must(t, err)
	writes := append(oddWrites(), randomWrites(rand.New(rand.NewPCG(2, 2)), 400)...)
	input, err := json.Marshal(writes)
	must(t, err)
	for _, end := range []string{"close", "crash"} {
		cmd := p.command(t.Context(), filepath.Join(home, end), end)
		cmd.Stdin, cmd.Stderr = bytes.NewReader(input), t.Output()
		must(t, cmd.Run())
	}
	s.Embedded = contents{}
	s.Embedded.apply(writes)
}

// pack leaves out the reserves, which only take up space, and the locks, which name the machine.
func pack(t *testing.T, dir string) []byte {
	var archive bytes.Buffer
	zipped, _ := gzip.NewWriterLevel(&archive, gzip.BestCompression) // fails only for a wrong level
	files := tar.NewWriter(zipped)
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == "LOCK" || strings.HasPrefix(entry.Name(), "RESERVE") {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		must(t, errors.Join(err, files.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))})))
		_, err = files.Write(data)
		return err
	}))
	must(t, errors.Join(files.Close(), zipped.Close()))
	return archive.Bytes()
}
