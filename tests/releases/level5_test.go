package releases

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// levelFive is what a release with feature level 5 stores beside that of level 4. The main cluster
// has bitmaps in pieces. The lease clock of the second cluster has its new form by itself. A third
// cluster, of one node, has been below its default limit on memory, and has an unfinished import
// that leaves revisions out.
type levelFive struct {
	Replies map[string]string // digests of reads in collectionsDB
}

const (
	// limitedDir holds the third cluster.
	limitedDir = "limited"
	// Its node has limitedMemory, and limitedKeys keys of 60 KB take more than half of its limit.
	limitedMemory = 64 << 20
	limitedKeys   = 90
	// Its import has an event at keptRevision, has reached leftOutUntil, and cuts the history
	// there.
	keptRevision, leftOutUntil = importBase + 3, importBase + 5
)

func (s *stored) storeLevelFive(t *testing.T, p program, n *node, home string) {
	c, five := n.client(t), &levelFive{Replies: map[string]string{}}
	do := func(format string, args ...any) { must(t, ask(t, c, fmt.Sprintf(format, args...)).Err()) }
	do("SELECT %d", collectionsDB)
	for i := range 300 {
		do("SETBIT bits:dense %d 1", i*2503)
		do("BITFIELD bits:sparse SET u16 %d %d", i*i*89, i)
	}
	do("COPY bits:dense bits:timed")
	do("SETBIT bits:timed 7 1")
	do("PEXPIREAT bits:timed %d", int64(farFuture))
	for _, key := range []string{"bits:dense", "bits:sparse", "bits:timed"} {
		for _, read := range []string{"GET %s", "STRLEN %s", "BITCOUNT %s", "BITPOS %s 1 70000", "PEXPIRETIME %s"} {
			read = fmt.Sprintf(read, key)
			five.Replies[read] = digestOf(replyTo(t, c, read))
		}
	}
	eventually(t, func() error {
		return wantRecord(n, keyspace.InDatabase(collectionsDB, []byte("bits:timed")), keyspace.Pieces)
	})
	p.writeLimitedNode(t, home)
	s.LevelFive = five
}

func digestOf(reply string) string {
	return fmt.Sprintf("%d bytes, %.8x", len(reply), sha256.Sum256([]byte(reply)))
}

// wantRecord looks into the directory of a node, which may be running.
func wantRecord(n *node, key []byte, kind keyspace.Kind) error {
	store, err := engine.OpenReadOnly(filepath.Join(n.dir, "groups", "0000", "cask"), nil)
	if err != nil {
		return err
	}
	defer store.Close()
	if it, found := store.Lookup(key); !found || it.Kind != kind {
		return fmt.Errorf("%q is of kind %d, or missing; want kind %d", key, it.Kind, kind)
	}
	return nil
}

// withMemory returns a program that finds the given limit in its control group. It needs unshare,
// so only the recording of a release may use it.
func (p program) withMemory(t *testing.T, bytes int) program {
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nGOMEMLIMIT=off exec unshare -rm sh -c 'mount --bind \"$0\" /sys/fs/cgroup && exec \"$@\"' %s %s \"$@\"\n", dir, p)
	must(t, os.WriteFile(filepath.Join(dir, "memory.max"), fmt.Append(nil, bytes), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "program"), []byte(script), 0o700))
	return program(filepath.Join(dir, "program"))
}

func (p program) writeLimitedNode(t *testing.T, home string) {
	nodes := newNodes(t, filepath.Join(home, limitedDir), 1)
	p.withMemory(t, limitedMemory).serve(t, nodes)
	n := nodes[0]
	c := n.client(t)
	for i := range limitedKeys {
		must(t, c.Set(t.Context(), fmt.Sprint(i, strings.Repeat("k", 60_000)), "v", 0).Err())
	}
	eventually(t, func() error { return wantRecord(n, keyspace.BelowLimit, keyspace.String) })
	beginFollowing(t, n)
	request(t, n, &mvcc.Request{Verb: mvcc.ImportSome, Import: 1, Revision: leftOutUntil, KVs: []mvcc.KeyValue{
		{Key: []byte("moved"), Value: []byte("newest"), Create: importBase, Mod: keptRevision, Version: 3},
	}})
	request(t, n, &mvcc.Request{Verb: mvcc.CutHistory, Import: 1, Revision: keptRevision})
	n.stop(t, syscall.SIGKILL)
}

func (five *levelFive) want(t *testing.T, n *node) {
	t.Helper()
	c := n.client(t)
	must(t, ask(t, c, fmt.Sprint("SELECT ", collectionsDB)).Err())
	for _, read := range slices.Sorted(maps.Keys(five.Replies)) {
		if got := digestOf(replyTo(t, c, read)); got != five.Replies[read] {
			t.Errorf("%s returns %s, want %s", read, got, five.Replies[read])
		}
	}
}

func TestLimitOnMemoryAndImportWithGapsOpenWhole(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelFive == nil {
			return
		}
		nodes := newNodes(t, filepath.Join(home, limitedDir), 1)
		n := nodes[0]
		must(t, wantRecord(n, keyspace.BelowLimit, keyspace.String))
		p.serve(t, nodes)
		if keys, err := n.client(t).DBSize(t.Context()).Result(); keys != limitedKeys {
			t.Errorf("%d keys, want %d: %v", keys, limitedKeys, err)
		}
		const id = 2
		progress, err := mvcc.DecodeProgress(request(t, n, &mvcc.Request{Verb: mvcc.ResumeImport, Import: id}).Next)
		if err != nil || progress.Next != (mvcc.Place{Revision: leftOutUntil}) {
			t.Fatal(errors.Join(fmt.Errorf("the import goes on at %+v", progress), err))
		}
		request(t, n, &mvcc.Request{Verb: mvcc.ImportLeases, Import: id, Then: []mvcc.Request{{Verb: mvcc.Grant, Lease: importLease, TTL: 3600}}})
		request(t, n, &mvcc.Request{Verb: mvcc.EndImport, Import: id, Revision: leftOutUntil})
		if keys := etcdKeys(t, n, fmt.Sprint(keptRevision)); !strings.Contains(keys, "value:"+encoded("newest")) {
			t.Errorf("the imported keys are %s", keys)
		}
		if state := request(t, n, &mvcc.Request{Verb: mvcc.Status}).State; state.Compacted != keptRevision {
			t.Errorf("the history begins at %d, want %d", state.Compacted, keptRevision)
		}
	})
}
