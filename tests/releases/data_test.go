package releases

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// An archive holds:
//
//	n1, n2, n3      a cluster; n1 was stopped, the others were killed, from 0.4 on during a flush
//	secret          its secret, made for this test, if the release has secrets
//	backup          a backup of n1, from before the last writes
//	backup.tar      from release 0.3 on: the same moment as an archive
//	continuous      from release 0.3 on: a continuous backup that has all writes
//	zoned           from release 0.6 on: a second cluster, killed during an import
//	limited         from release 0.7 on: a third cluster, of one node with little memory
//	s3, key.txt     from release 0.8 on: an encrypted bucket that has all writes, and its key;
//	                from release 0.9 on also a prefix that two clusters share
//	delivering      from release 0.10 on: a node that was killed before it confirmed two jobs
//	close, crash    embedded stores; the second was not closed
//	stored.json     what was written to them

// stored is stored.json.
type stored struct {
	Cluster, Backup, Embedded contents
	Revision                  int64       // of the key "counter"; 0 if the release has no revisions
	Script                    string      // SHA1 of a stored script that returns "kept"; "" if there is none
	Password                  string      // of the user "reader", who may read "counter" only; "" if there is none
	Addresses                 []string    // peer and gossip address of each node
	LevelOne                  *levelOne   // nil before release 0.3
	LevelTwo                  *levelTwo   // nil before release 0.4
	LevelThree                *levelThree // nil before release 0.5
	LevelFour                 *levelFour  // nil before release 0.6
	LevelFive                 *levelFive  // nil before release 0.7
	LevelSix                  *levelSix   // nil before release 0.8
	Owners                    *owners     // nil before release 0.9
	LevelSeven                *levelSeven // nil before release 0.10
}

// contents has a line for each key: the key, and a summary of the value and the expiry time.
type contents map[string]string

func (c contents) set(key, value []byte, expireAt int64) {
	c[fmt.Sprintf("%q", key)] = fmt.Sprintf("%d bytes, %.8x, until %d", len(value), sha256.Sum256(value), expireAt)
}

func (c contents) differsFrom(want contents) error {
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(c))) {
		if c[key] != want[key] {
			return fmt.Errorf("%d keys, want %d; %.60s is %q, want %q", len(c), len(want), key, c[key], want[key])
		}
	}
	return nil
}

func TestEmbeddedStoresOpenWhole(t *testing.T) {
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		for _, name := range []string{"close", "crash"} {
			dir := filepath.Join(home, name)
			if report, err := engine.Verify(t.Context(), dir, nil); err != nil || len(report.Damage) > 0 {
				t.Fatalf("%s: %+v, %v", name, report, err)
			}
			for range 2 { // the second time after this version has merged the files
				store, err := engine.Open(dir, nil)
				must(t, err)
				got := contents{}
				must(t, store.Scan(nil, func(key, value []byte) error {
					it, _ := store.Lookup(key)
					got.set(key, value, it.ExpireAt)
					return nil
				}))
				must(t, errors.Join(got.differsFrom(want.Embedded), store.Merge(t.Context()), store.Close()))
			}
		}
	})
}

func TestClustersOpenWholeAndTheirBackupsContinue(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		nodes := newNodes(t, home, 3)
		moveAddresses(t, nodes, want.Addresses)
		if want.LevelThree != nil {
			want.LevelThree.wantWatermarks(t, nodes)
		}
		p.serve(t, nodes, secretFlags(home)...)
		for _, n := range nodes {
			wantWhole(t, n, want, want.Cluster)
			if want.LevelTwo != nil {
				want.LevelTwo.wantHistory(t, n)
			}
			if want.LevelFour != nil {
				wantQuietWatch(t, n)
			}
		}
		backup := filepath.Join(home, "backup")
		p.run(t, "cask", "backup", nodes[0].dir, backup)
		for _, n := range nodes {
			n.stop(t, syscall.SIGKILL)
		}
		if want.LevelThree != nil {
			want.LevelThree.wantSameIDs(t, nodes)
		}
		wantWhole(t, p.recoverFrom(t, backup), want, want.Cluster)
	})
}

func TestClustersAndBackupsRiseByThemselvesAndTakeWrites(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		nodes := newNodes(t, home, 3)
		moveAddresses(t, nodes, want.Addresses)
		p.serve(t, nodes, secretFlags(home)...)
		for _, n := range append(nodes, p.recoverFrom(t, filepath.Join(home, "backup"))) {
			c := n.client(t)
			must(t, c.Incr(t.Context(), "after the upgrade").Err())
			eventually(t, func() error {
				if info, err := c.Info(t.Context(), "raft").Result(); !strings.Contains(info, fmt.Sprint("raft_feature_level:", keyspace.FloorLevel)) {
					return errors.Join(err, errors.New(info))
				}
				return nil
			})
		}
	})
}

func TestBackupsRestoreWhole(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		wantWhole(t, p.recoverFrom(t, filepath.Join(home, "backup")), want, want.Backup)
	})
}

func (p program) recoverFrom(t *testing.T, backup string) *node {
	t.Helper()
	nodes := newNodes(t, t.TempDir(), 1)
	p.run(t, "cask", "verify", backup)
	p.run(t, "recover", "--backup", backup, nodes[0].dir, "--id", "n1")
	p.serve(t, nodes)
	return nodes[0]
}

func secretFlags(home string) []string {
	secret := filepath.Join(home, "secret")
	if _, err := os.Stat(secret); err != nil {
		return nil
	}
	return []string{"--secret-file", secret}
}

// moveAddresses replaces the addresses that the nodes remember, which may belong to other programs
// on this machine.
func moveAddresses(t *testing.T, nodes []*node, old []string) {
	var pairs []string
	for i, n := range nodes {
		pairs = append(pairs, old[2*i], n.peer, old[2*i+1], n.gossip)
	}
	for _, n := range nodes {
		name := filepath.Join(n.dir, "peers.json")
		text, err := os.ReadFile(name)
		must(t, err)
		must(t, os.WriteFile(name, []byte(strings.NewReplacer(pairs...).Replace(string(text))), 0o600))
	}
}

// wantWhole checks the node's own copy of the keys, and everything else that the cluster stored.
func wantWhole(t *testing.T, n *node, want *stored, keys contents) {
	t.Helper()
	c, ctx := n.client(t), t.Context()
	if want.Script != "" {
		if got, err := c.EvalSha(ctx, want.Script, nil).Text(); got != "kept" {
			t.Errorf("the stored script returns %q, %v", got, err)
		}
	}
	if want.Revision != 0 {
		if got, err := c.Do(ctx, "GETREV", "counter").Slice(); err != nil || got[1] != want.Revision {
			t.Errorf("GETREV returns %v, %v; want the revision %d", got, err, want.Revision)
		}
	}
	wantKeys(t, n, keys)
	if want.LevelOne != nil {
		want.LevelOne.want(t, n)
	}
	if want.LevelTwo != nil {
		want.LevelTwo.want(t, n)
	}
	if want.LevelThree != nil {
		want.LevelThree.want(t, n)
		if time.Now().UnixMilli() < want.LevelOne.Ends { // after that, the leases may have ended
			want.LevelThree.wantRenewals(t, n)
		}
	}
	if want.LevelFive != nil {
		want.LevelFive.want(t, n)
	}
	if want.LevelSix != nil {
		want.LevelSix.want(t, n)
	}
	if want.Password != "" {
		must(t, c.Do(ctx, "AUTH", "reader", want.Password).Err())
		if own, other := c.Get(ctx, "counter"), c.Get(ctx, "key:1"); own.Val() != "41" || !redis.HasErrorPrefix(other.Err(), "NOPERM") {
			t.Errorf("the stored user gets %v and %v", own, other)
		}
	}
}

// wantKeys waits until the node's own copy has the given contents.
func wantKeys(t *testing.T, n *node, want contents) {
	t.Helper()
	c, ctx := n.client(t), t.Context()
	must(t, c.Do(ctx, "RAFTCASK", "READMODE", "STALE").Err())
	eventually(t, func() error {
		got := contents{}
		keys := c.Scan(ctx, 0, "", 1000).Iterator()
		for key := range keys.Vals(ctx) {
			if key == leasedKey {
				continue
			}
			value, err := c.Get(ctx, key).Bytes()
			if err != nil {
				return err
			}
			expireAt, err := c.Do(ctx, "PEXPIRETIME", key).Int64()
			if err != nil {
				return err
			}
			got.set([]byte(key), value, max(expireAt, 0))
		}
		return errors.Join(keys.Err(), got.differsFrom(want))
	})
}

// eachArchive runs a test on a copy of the data of each release.
func eachArchive(t *testing.T, test func(t *testing.T, home string, want *stored)) {
	for _, release := range releases(t) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			home, want := t.TempDir(), new(stored)
			unpack(t, "testdata/"+release+"/data.tar.gz", home)
			text, err := os.ReadFile(filepath.Join(home, "stored.json"))
			must(t, errors.Join(err, json.Unmarshal(text, want)))
			if min(len(want.Cluster), len(want.Backup), len(want.Embedded)) < 100 {
				t.Fatal("stored.json lacks keys")
			}
			test(t, home, want)
		})
	}
}

func unpack(t *testing.T, archive, dir string) {
	f, err := os.Open(archive)
	must(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	must(t, err)
	untar(t, unzipped, dir)
}

func untar(t *testing.T, archive io.Reader, dir string) {
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		name := filepath.Join(dir, header.Name)
		data, err := io.ReadAll(files)
		must(t, errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600)))
	}
}
