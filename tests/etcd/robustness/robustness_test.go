// Package robustness breaks clusters while etcd's clients use them, and lets etcd's own model check
// every answer and every event. "make chaos" runs it.
//
// The model needs the order of the writes, which etcd's tests take from its log. Here each write
// puts a value of its own, and one watch of all keys shows at which revision. That watch is checked
// like the others: if it had a wrong order, the reads would not fit.
//
// The model has no time, so leases are granted and revoked, and never expire.
package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	testTimeout = 3 * time.Minute
	// A round has a cluster of its own, because the model's search grows with each failed request.
	faultsPerRound = 3
	// requestsPerStep must succeed between two faults.
	requestsPerStep = 300
	requestTime     = 5 * time.Second
	leaseSeconds    = 86400
)

func TestChaosWithEtcdClients(t *testing.T) {
	rng, end := harness.NewRand(t), time.Now().Add(harness.ChaosDuration(t, 0))
	for i := 0; i == 0 || time.Now().Before(end) && !t.Failed(); i++ {
		t.Run(fmt.Sprint(i), func(t *testing.T) { runRound(t, rng) })
	}
}

type round struct {
	t         *testing.T
	clients   *client.ClientSet
	addrs     []string
	succeeded atomic.Int64
	values    atomic.Int64
	observed  atomic.Int64 // the last revision that the watch of all keys has seen
}

func runRound(t *testing.T, rng *rand.Rand) {
	c, network := harness.NewOnNetwork(t, 3, harness.SmallFiles...)
	r := &round{t: t, clients: client.NewSet(identity.NewIDProvider(), time.Now())}
	defer r.clients.Close()
	for _, n := range c.Nodes {
		r.addrs = append(r.addrs, harness.FreeAddr(t))
		n.Flags = append(n.Flags, "--etcd-addr", r.addrs[len(r.addrs)-1], "--etcd-progress-interval", "100ms")
	}
	c.StartAll()
	c.WaitReady()
	observer := r.connect(r.addrs...)
	harness.Eventually(t, testTimeout, "the cluster serves", func() error { _, err := observer.Get(t.Context(), "/key/0"); return err })
	watching, stopWatching := context.WithCancel(t.Context())
	working, stopWorking := context.WithCancel(watching)
	var watchers, workers sync.WaitGroup
	defer watchers.Wait()
	defer workers.Wait()
	defer stopWatching()
	watchers.Go(func() { r.observe(watching, observer) })
	for i := range 6 {
		worker, watcher := r.connect(r.addrs[i%3]), r.connect(r.addrs[i%3])
		own, other := rand.New(rand.NewPCG(rng.Uint64(), 0)), rand.New(rand.NewPCG(rng.Uint64(), 0))
		workers.Go(func() { r.work(working, worker, own) })
		workers.Go(func() { r.watch(working, watcher, other) })
	}
	for range faultsPerRound {
		r.awaitProgress()
		t.Log("fault:", breakCluster(c, network, rng))
	}
	r.awaitProgress()
	stopWorking()
	workers.Wait()
	last := r.connect(r.addrs...)
	harness.Eventually(t, testTimeout, "the last write is seen", func() error {
		put, err := last.Put(t.Context(), "/key/0", r.value())
		for err == nil && r.observed.Load() < put.Header.Revision && watching.Err() == nil && !t.Failed() {
			time.Sleep(10 * time.Millisecond)
		}
		return err
	})
	stopWatching()
	watchers.Wait()
	r.check()
}

func breakCluster(c *harness.Cluster, network *netfault.Network, rng *rand.Rand) (fault string) {
	defer c.WaitReady()
	victim := c.Leader()
	if rng.IntN(3) == 0 {
		victim = c.Follower()
	}
	lasts := harness.RandomDuration(rng, 4*time.Second)
	switch rng.IntN(4) {
	case 0:
		victim.Pause()
		time.Sleep(lasts)
		victim.Resume()
		return "a node was paused"
	case 1:
		harness.Partition(c, network, []*harness.Node{victim}, netfault.Rule{Cut: true}, netfault.Rule{Cut: true})
		time.Sleep(lasts)
		network.Heal()
		return "a node was cut off"
	case 2:
		victim.Kill()
		time.Sleep(lasts)
		victim.Start()
		return "a node was killed"
	default:
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.StartAll()
		return "all nodes were killed"
	}
}

func (r *round) connect(addrs ...string) *client.RecordingClient {
	c, err := r.clients.NewClient(addrs)
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

func (r *round) value() string { return fmt.Sprint(r.values.Add(1)) }

func (r *round) awaitProgress() {
	goal := r.succeeded.Load() + requestsPerStep
	harness.Eventually(r.t, testTimeout, "requests succeed", func() error {
		if left := goal - r.succeeded.Load(); left > 0 {
			return fmt.Errorf("%d are missing", left)
		}
		return nil
	})
}

func (r *round) observe(ctx context.Context, c *client.RecordingClient) {
	for response := range c.Watch(ctx, "/", 1, true, true, false) {
		if response.Err() != nil && ctx.Err() == nil {
			r.t.Errorf("the watch of all keys has ended: %v", response.Err())
		}
		for _, e := range response.Events {
			r.observed.Store(e.Kv.ModRevision)
		}
	}
}

// watch begins one short watch after the other. Those with previous values begin at the present,
// because a compaction takes them from older events.
func (r *round) watch(ctx context.Context, c *client.RecordingClient, rng *rand.Rand) {
	for ctx.Err() == nil {
		short, cancel := context.WithTimeout(ctx, harness.RandomDuration(rng, 2*time.Second))
		key, from := fmt.Sprint("/key/", rng.IntN(5)), max(r.observed.Load()-rng.Int64N(100), 1)
		prefix, previous := rng.IntN(2) == 0, rng.IntN(3) == 0
		if prefix {
			key = "/key/"
		}
		if previous {
			from = 0
		}
		for range c.Watch(short, key, from, prefix, true, previous) {
			if rng.IntN(10) == 0 {
				_ = c.RequestProgress(short) // the watch may have ended
			}
		}
		cancel()
	}
}

// worker is what a client remembers between its requests.
type worker struct {
	seen  map[string]int64 // the revisions of keys
	lease int64            // 0: none
}

func (r *round) work(ctx context.Context, c *client.RecordingClient, rng *rand.Rand) {
	w := &worker{seen: map[string]int64{}}
	for ; ctx.Err() == nil; harness.Sleep(ctx, 10*time.Millisecond) {
		limited, cancel := context.WithTimeout(context.Background(), requestTime)
		if err := r.request(limited, c, rng, w); err == nil {
			r.succeeded.Add(1)
		} else {
			harness.Sleep(ctx, 500*time.Millisecond)
		}
		cancel()
	}
}

func (r *round) request(ctx context.Context, c *client.RecordingClient, rng *rand.Rand, w *worker) (err error) {
	key, old := fmt.Sprint("/key/", rng.IntN(5)), max(r.observed.Load()-rng.Int64N(20), 1)
	var got *clientv3.GetResponse
	switch n := rng.IntN(100); {
	case n < 12 && w.lease == 0:
		var granted *clientv3.LeaseGrantResponse
		if granted, err = c.LeaseGrant(ctx, leaseSeconds); err == nil {
			w.lease = int64(granted.ID)
		}
	case n < 3:
		_, err = c.LeaseRevoke(ctx, w.lease)
		w.lease = 0
	case n < 12:
		if rng.IntN(2) == 0 { // other clients soon take a shared key from the lease
			key = fmt.Sprint("/leased/", rng.IntN(8))
		}
		_, err = c.PutWithLease(ctx, key, r.value(), w.lease)
	case n < 20:
		_, err = c.Put(ctx, key, r.value())
	case n < 40:
		same := clientv3.Compare(clientv3.ModRevision(key), "=", w.seen[key])
		_, err = c.Txn(ctx).If(same).Then(clientv3.OpPut(key, r.value())).Else(clientv3.OpGet(key)).Commit()
	case n < 48:
		_, err = c.Txn(ctx).Then(clientv3.OpDelete(key), clientv3.OpPut("/other", r.value())).Commit()
	case n < 49:
		_, err = c.Compact(ctx, max(old-50, 1))
	case n < 60:
		_, err = c.Range(ctx, "/key/", "/key0", old, rng.Int64N(4), false)
	case n < 80:
		got, err = c.Range(ctx, "/key/", "/key0", 0, 0, false)
	default:
		got, err = c.Get(ctx, key)
	}
	if got != nil {
		for _, kv := range got.Kvs {
			w.seen[string(kv.Key)] = kv.ModRevision
		}
	}
	return err
}

func (r *round) check() {
	reports := r.clients.Reports()
	log := zaptest.NewLogger(r.t, zaptest.Level(zap.WarnLevel))
	writes := persisted(reports)
	result := validate.ValidateAndReturnVisualize(log, validate.Config{ExpectRevisionUnique: false}, reports, writes, testTimeout)
	if err := result.Error(); err != nil || len(writes) == 0 {
		r.t.Fatalf("etcd's model, after %d writes: %v", len(writes), err)
	}
	ends := slices.DeleteFunc(writes, func(w model.EtcdRequest) bool { return w.Type != model.LeaseRevoke })
	r.t.Logf("%d requests have succeeded, with %d revisions; %d leases have ended with keys", r.succeeded.Load(), r.observed.Load(), len(ends))
}

// persisted returns the grants, then the requests that have written, in the order of their
// revisions, and then the compactions whose outcome is unknown.
func persisted(reports []report.ClientReport) []model.EtcdRequest {
	var grants, compactions []model.EtcdRequest
	byValue := map[model.ValueOrHash]model.EtcdRequest{}
	for _, client := range reports {
		for _, op := range client.KeyValue {
			switch request := op.Input.(model.EtcdRequest); {
			case request.Type == model.Txn:
				byValue[putOf(request).Value] = request
			case request.Type == model.LeaseGrant:
				grants = append(grants, request)
			case request.Type == model.Compact && op.Output.(model.MaybeEtcdResponse).Error != "":
				compactions = append(compactions, request)
			}
		}
	}
	var events []model.WatchEvent
	for _, response := range reports[0].Watch[0].Responses {
		events = append(events, response.Events...)
	}
	var writes []model.EtcdRequest
	leases := map[string]int64{}
	for i, e := range events {
		switch {
		case e.Type == model.PutOperation:
			writes, leases[e.Key] = append(writes, byValue[e.Value]), putOf(byValue[e.Value]).LeaseID
		case i == len(events)-1 || events[i+1].Revision != e.Revision: // only a lease's revision ends with a deletion
			writes = append(writes, model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: leases[e.Key]}})
		}
	}
	return slices.Concat(grants, writes, compactions)
}

// putOf returns the put with which each transaction of the clients ends.
func putOf(r model.EtcdRequest) model.PutOptions {
	return r.Txn.OperationsOnSuccess[len(r.Txn.OperationsOnSuccess)-1].Put
}
