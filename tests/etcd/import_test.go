package etcd

import (
	"fmt"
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
		r := harness.RunCLI(t, patience, command, "etcd://"+source.Endpoints()[0], "--addr", n.Resp)
		if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v\nwant exit code %d and %q", r, code, want)
		}
	}
	c := connect(t, n)
	n.Ask("ETCD", "IMPORT", "7") // an import that was interrupted
	if _, err := c.Put(ctx, "early", ""); err == nil || !strings.Contains(err.Error(), "import") {
		t.Errorf("a put during an import: %v", err)
	}
	run("import", 0, "imported 207 keys and 1 leases")
	run("verify", 0, "207 keys and 1 leases")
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
