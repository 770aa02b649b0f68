package etcd

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestImportKeepsRevisionsVersionsAndLeases(t *testing.T) {
	t.Parallel()
	ctx, source, n := testContext(t), startEtcd(t), start(t, 1).Nodes[0]
	lease := must(source.Grant(ctx, 1000))(t).ID
	must(source.Put(ctx, "leased", "", clientv3.WithLease(lease)))(t)
	for i := range 300 {
		must(source.Txn(ctx).Then(clientv3.OpPut(fmt.Sprint("key", i%200), strings.Repeat("v", 30*i)), clientv3.OpPut(fmt.Sprint("\x00\xff", i%7), "")).Commit())(t)
	}
	revision := must(source.Delete(ctx, "key0"))(t).Header.Revision
	run := func(command string, code int, want string) {
		t.Helper()
		r := harness.RunCLI(t, testTimeout, command, "etcd://"+source.Endpoints()[0], "--addr", n.Resp)
		if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v\nwant exit code %d and %q", r, code, want)
		}
	}
	c := connect(t, n)
	n.Ask("ETCD", "IMPORT", "7") // an import that was interrupted
	if _, err := c.Put(ctx, "early", ""); err == nil || !strings.Contains(err.Error(), "import") {
		t.Errorf("a put during an import: %v", err)
	}
	run("import", 0, "imported 207 keys and 1 lease at")
	run("verify", 0, "207 keys and 1 lease at")
	want, got := must(source.Get(ctx, "", clientv3.WithPrefix()))(t).Kvs, must(c.Get(ctx, "", clientv3.WithPrefix()))(t).Kvs
	for i := range want {
		if len(got) != len(want) || !proto.Equal(got[i], want[i]) {
			t.Fatalf("key %d of %d is %v, want %v of %d", i, len(got), got[i], want[i], len(want))
		}
	}
	events := c.Watch(ctx, "leased", clientv3.WithRev(revision+1)) // a watcher of the source goes on
	must(c.Revoke(ctx, lease))(t)
	if r := <-events; len(r.Events) != 1 || r.Events[0].Kv.ModRevision <= revision {
		t.Errorf("the end of the lease, after revision %d: %+v", revision, r)
	}
	run("verify", 1, `missing: "leased"`)
	run("import", 1, "already has 206")
}

func TestImportFromABusyEtcdFailsAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	ctx, source, n := testContext(t), startEtcd(t), start(t, 1).Nodes[0]
	must(source.Put(ctx, "balance", "old"))(t)
	lease := must(source.Grant(ctx, 1000))(t).ID
	must(source.Put(ctx, "lock", "", clientv3.WithLease(lease)))(t)
	pauser := harness.DialRedis(t, n.Resp)
	// importAround makes a change after the import has chosen its revision, and before it writes.
	importAround := func(change func(), code int, want string) {
		t.Helper()
		pauser.Do("CONFIG", "RESETSTAT")
		pauser.Do("CLIENT", "PAUSE", "600000", "WRITE")
		running := harness.StartCLI(t, "import", "etcd://"+source.Endpoints()[0], "--exclude", "events/*", "--addr", n.Resp)
		harness.Eventually(t, testTimeout, "the import has asked for the limit", func() error {
			if stats := fmt.Sprint(pauser.Do("INFO", "commandstats")); !strings.Contains(stats, "config|get") {
				return fmt.Errorf("%s", stats)
			}
			return nil
		})
		change()
		pauser.Do("CLIENT", "UNPAUSE")
		if r := must(running.Finish(testTimeout))(t); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v\nwant exit code %d and %q", r, code, want)
		}
	}
	importAround(func() { must(source.Put(ctx, "balance", "new"))(t) }, 1, `changed the key "balance"`)
	importAround(func() {
		must(source.Put(ctx, "events/1", ""))(t)
		must(source.Revoke(ctx, lease))(t)
	}, 0, "imported 1 key")
	if got := must(connect(t, n).Get(ctx, "balance"))(t).Kvs; len(got) != 1 || string(got[0].Value) != "new" {
		t.Errorf("the cluster has %v", got)
	}
}

// sameKeys compares all keys, and the leases that they have.
func sameKeys(t *testing.T, what string, ours, theirs *clientv3.Client) {
	t.Helper()
	ctx := testContext(t)
	got, want := must(ours.Get(ctx, "", clientv3.WithPrefix()))(t).Kvs, must(theirs.Get(ctx, "", clientv3.WithPrefix()))(t).Kvs
	for i, kv := range want {
		if len(got) != len(want) || !proto.Equal(got[i], kv) {
			t.Fatalf("%s: %d keys, want %d; or %.100q differs", what, len(got), len(want), kv.Key)
		}
		if id := clientv3.LeaseID(kv.Lease); id != 0 {
			if a, b := must(ours.TimeToLive(ctx, id))(t), must(theirs.TimeToLive(ctx, id))(t); a.GrantedTTL != b.GrantedTTL || a.TTL <= 0 {
				t.Errorf("%s: lease %+v, want %+v", what, a, b)
			}
		}
	}
}

func saveSnapshot(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	stream, path := must(c.SnapshotWithVersion(testContext(t)))(t).Snapshot, filepath.Join(t.TempDir(), "snapshot.db")
	defer stream.Close()
	if err := os.WriteFile(path, must(io.ReadAll(stream))(t), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSnapshotGoesToARealEtcdAndBack(t *testing.T) {
	t.Parallel()
	etcdutl := tool(t, "go.etcd.io/etcd/etcdutl/v3")
	ctx, ours := testContext(t), connect(t, start(t, 3).Follower())
	must(ours.Put(ctx, "leased", "", clientv3.WithLease(must(ours.Grant(ctx, 1000))(t).ID)))(t)
	for i := range 30 {
		var ops []clientv3.Op
		for j := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprint("key", (i*100+j)%2000), strings.Repeat("v", j*j/2)))
		}
		must(ours.Txn(ctx).Then(ops...).Commit())(t)
	}
	revision := must(ours.Delete(ctx, "key19", clientv3.WithPrefix()))(t).Header.Revision

	file, data, peer := saveSnapshot(t, ours), filepath.Join(t.TempDir(), "data"), "http://"+harness.FreeAddr(t)
	for _, args := range [][]string{{"status", file}, {"restore", file, "--data-dir", data, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer}} {
		if out, err := exec.Command(etcdutl, append([]string{"snapshot"}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("etcdutl snapshot %s: %v\n%s", args[0], err, out)
		}
	}
	theirs := startEtcdIn(t, data, peer)
	sameKeys(t, "in etcd", theirs, ours)
	if next := must(theirs.Delete(ctx, "key1", clientv3.WithPrefix()))(t).Header.Revision; next != revision+1 {
		t.Errorf("etcd goes on at revision %d, after %d", next, revision)
	}
	must(theirs.Compact(ctx, must(theirs.Put(ctx, "key2", "new"))(t).Header.Revision, clientv3.WithCompactPhysical()))(t)
	must(theirs.Delete(ctx, "key3"))(t)

	for file, source := range map[string]*clientv3.Client{file: ours, saveSnapshot(t, theirs): theirs} {
		n := start(t, 1).Nodes[0]
		harness.MustCLI(t, testTimeout, "import", file, "--addr", n.Resp)
		harness.MustCLI(t, testTimeout, "verify", file, "--addr", n.Resp, "--exact")
		sameKeys(t, "after the import", connect(t, n), source)
	}
}

func TestFileOfACrashedEtcdIsNotImportedWithoutItsLastWrites(t *testing.T) {
	t.Parallel()
	n, data, peer := start(t, 1).Nodes[0], filepath.Join(t.TempDir(), "data"), "http://"+harness.FreeAddr(t)
	run := func(source string, code int, want string) {
		t.Helper()
		r := harness.RunCLI(t, testTimeout, "import", source, "--addr", n.Resp)
		if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v\nwant exit code %d and %q", r, code, want)
		}
	}
	addr, etcd := startMember(t, etcdProgram(t), "default", data, peer, "default="+peer, "--backend-batch-interval", "1h")
	source := awaitEtcd(t, addr)
	for _, key := range []string{"a", "b", "c"} {
		must(source.Put(testContext(t), key, "v"))(t)
	}
	_ = etcd.Kill()
	file := filepath.Join(data, "member", "snap", "db")
	run(data, 1, "start etcd on it")
	run(file, 1, "3 later writes")

	addr, etcd = startMember(t, etcdProgram(t), "default", data, peer, "default="+peer)
	must(awaitEtcd(t, addr).Put(testContext(t), "d", "v"))(t)
	if err := etcd.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	must(etcd.Wait(testTimeout))(t)
	run(file, 0, "imported 4 keys")
}
