package etcd

import (
	"bufio"
	"context"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"

	sdk "github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// TestHoldersThatAreCutOffGiveUpBeforeTheNextOnesBegin uses the real libraries. Each holder reaches
// only one node, which then loses the others.
func TestHoldersThatAreCutOffGiveUpBeforeTheNextOnesBegin(t *testing.T) {
	t.Parallel()
	harness.Need(t, "/usr/bin/python3", "-c", "import patroni.dcs.etcd3, patroni.dcs.consul")
	cluster, network := harness.NewOnNetwork(t, 3)
	launch(cluster)
	own, other := cluster.Follower(), cluster.Leader()
	rivals := []func(){
		holdInPatroni(t, "consul", own.HTTP, other.HTTP),
		holdInPatroni(t, "etcd3", endpoints(own)[0], endpoints(other)[0]),
		holdMutex(t, own, other),
		holdOwnLock(t, own, other),
	}
	harness.Partition(cluster, network, []*harness.Node{own}, netfault.Rule{Cut: true}, netfault.Rule{Cut: true})
	var all sync.WaitGroup
	for _, rival := range rivals {
		all.Go(rival)
	}
	all.Wait()
}

func holdInPatroni(t *testing.T, kind, own, other string) (rival func()) {
	cmd := exec.CommandContext(testContext(t), "/usr/bin/python3", "testdata/patroni_cutoff.py", kind, own, other)
	var log strings.Builder
	cmd.Stderr = &log
	lines := bufio.NewScanner(must(cmd.StdoutPipe())(t))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines.Scan() // the primary leads
	return func() {
		lines.Scan()
		t.Logf("Patroni on %s: %s", kind, lines.Text())
		if err := cmd.Wait(); err != nil || !strings.HasPrefix(lines.Text(), "demoted") {
			t.Errorf("Patroni on %s: %v\n%s", kind, err, log.String())
		}
	}
}

const holderSeconds = 10

// holdMutex only logs an overlap, because a busy machine delays the library's timer. A test of
// package server has the times. The first holder must end, and the next must have a higher revision.
func holdMutex(t *testing.T, own, other *harness.Node) (rival func()) {
	ctx := testContext(t)
	session := must(concurrency.NewSession(connect(t, own), concurrency.WithTTL(holderSeconds)))(t)
	first := concurrency.NewMutex(session, "job")
	next := concurrency.NewMutex(must(concurrency.NewSession(connect(t, other)))(t), "job")
	if err := first.Lock(ctx); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := next.Lock(ctx); err != nil || next.Header().Revision <= first.Header().Revision {
			t.Errorf("the next holder of etcd's mutex has no higher revision: %v", err)
		}
		began := time.Now()
		select {
		case <-session.Done():
			t.Logf("the first holder of etcd's mutex went on for %v", time.Since(began))
		case <-ctx.Done():
			t.Error("the first holder of etcd's mutex never gives up")
		}
	}
}

func holdOwnLock(t *testing.T, own, other *harness.Node) (rival func()) {
	ctx := testContext(t)
	onlyOwn := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, own.Resp)
	}
	first := must(sdk.New(sdk.Options{Addrs: []string{own.Resp}, Dialer: onlyOwn}))(t)
	next := must(sdk.New(sdk.Options{Addrs: []string{other.Resp}}))(t)
	t.Cleanup(func() { _, _ = first.Close(), next.Close() })
	held := must(lock.Acquire(ctx, first, "job", holderSeconds*time.Second))(t)
	return func() {
		if _, err := lock.Acquire(ctx, next, "job", holderSeconds*time.Second); err != nil || held.Context().Err() == nil {
			t.Errorf("our own lock has two holders, or none: %v", err)
		}
	}
}
