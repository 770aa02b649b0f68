package etcd

import (
	"errors"
	"os"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestQuietWatchesAndCampaignsOutliveTheHistoryAndARestart(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1, "--etcd-history", "4s").Nodes[0]
	c := connect(t, n)
	candidate := func() *concurrency.Election {
		return concurrency.NewElection(must(concurrency.NewSession(c))(t), "service")
	}
	leader, standby, won := candidate(), candidate(), make(chan error, 1)
	if err := leader.Campaign(ctx, "first"); err != nil {
		t.Fatal(err)
	}
	go func() { won <- standby.Campaign(ctx, "second") }()
	await := func(what string, holds func() bool) {
		harness.Eventually(t, testTimeout, what, func() error { return map[bool]error{false: os.ErrNotExist}[holds()] })
	}
	await("the standby waits", func() bool { return must(c.Get(ctx, "service/", clientv3.WithPrefix()))(t).Count == 2 })

	began := must(c.Put(ctx, "own", "before"))(t).Header.Revision
	watch := func(key string, options ...clientv3.OpOption) clientv3.WatchChan {
		events := c.Watch(ctx, key, append(options, clientv3.WithCreatedNotify())...)
		<-events
		return events
	}
	prefix, own := watch("quiet/", clientv3.WithPrefix()), watch("own")
	await("the history has passed the watches", func() bool {
		must(c.Put(ctx, "busy", ""))(t)
		_, err := c.Get(ctx, "busy", clientv3.WithRev(began+1))
		return errors.Is(err, rpctypes.ErrCompacted)
	})
	n.Kill()
	n.Start()

	must(c.Get(ctx, "busy"))(t)
	want := func(events clientv3.WatchChan, value string) {
		t.Helper()
		if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != value {
			t.Errorf("want %q, got %+v: %v", value, r, r.Err())
		}
	}
	want(own, "before") // as with etcd, because the library resumes at the revision of the creation
	must(c.Put(ctx, "quiet/key", "after"))(t)
	want(prefix, "after")
	if err := errors.Join(leader.Resign(ctx), <-won); err != nil {
		t.Errorf("the standby: %v", err)
	}
	if r := <-c.Watch(ctx, "busy", clientv3.WithRev(began)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Errorf("a watch that has missed events: %+v", r)
	}
}
