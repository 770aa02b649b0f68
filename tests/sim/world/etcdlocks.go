package world

// Candidates compete for one of etcd's locks in all four ways: with the services Lock and Election,
// and with the mutex and the election of package concurrency. These share one queue of keys, of
// which the oldest holds the lock.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/api/etcd/lockpb"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
	"github.com/raftcask/raftcask/tests/sim/ledger"
)

const (
	lockName = "contested"
	// fencedKey is what the lock protects. It has the fencing token of the last holder.
	fencedKey = "fenced"
	lockTTL   = 5 // seconds
	// handoverTime is how long a waiter may be the first without hearing of it.
	handoverTime = 4 * time.Second

	lockService, electionService = "/v3lockpb.Lock/", "/v3electionpb.Election/"
)

// contest is the program.
type contest struct {
	*program
	mu     sync.Mutex
	tokens []int64 // the create revisions of the keys that have held the lock
}

func contendForEtcdLock(p *program) {
	t := &contest{program: p}
	for range 3 {
		library := newEtcd(p.net, p.addrs(etcdPort)...)
		p.repeat(time.Second, func() { t.compete(library) })
	}
	p.repeat(time.Second, t.observe)
}

// candidate is one attempt to hold the lock, with a lease of its own.
type candidate struct {
	*contest
	conn    etcdConn
	session *concurrency.Session
	key     []byte
	token   int64 // the create revision of the key, once it is known to hold the lock
	// proclaim is nil for a mutex.
	proclaim func(ctx context.Context, value string) error
	release  func(ctx context.Context) error
}

func (t *contest) compete(library *clientv3.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c := &candidate{contest: t, conn: dialEtcd(t.net, t.anyMachine())}
	defer c.conn.close()
	lease, err := timed(ctx, pb.NewLeaseClient(c.conn).LeaseGrant, &pb.LeaseGrantRequest{TTL: lockTTL})
	if err != nil {
		return
	}
	if c.session, err = concurrency.NewSession(library, concurrency.WithLease(clientv3.LeaseID(lease.ID)), concurrency.WithContext(ctx)); err != nil {
		return
	}
	c.key = fmt.Appendf(nil, "%s/%x", lockName, lease.ID)
	if oneIn(3) && goruntime.Exact() { // the library watches; see plan.complete
		err = c.askLibrary(ctx)
	} else {
		err = c.askNodes(ctx)
	}
	if c.say("%s asks for the lock: %v", c.key, err); err == nil && !t.ending.Load() {
		c.hold(ctx)
		if oneIn(10) { // it dies, and its lease runs out
			return
		}
		if within(2*time.Second, c.release) == nil {
			c.checkReleased(ctx)
		}
	}
	_, _ = timed(ctx, pb.NewLeaseClient(c.conn).LeaseRevoke, &pb.LeaseRevokeRequest{ID: lease.ID}) // otherwise it runs out
}

func (c *candidate) askLibrary(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if oneIn(2) {
		mutex := concurrency.NewMutex(c.session, lockName)
		c.release = mutex.Unlock
		return mutex.Lock(ctx)
	}
	election := concurrency.NewElection(c.session, lockName)
	c.proclaim, c.release = election.Proclaim, election.Resign
	return election.Campaign(ctx, "")
}

// askNodes often asks a second node with the same lease, and gives the first call up only later, as
// if that node noticed late that its client has left. That must not cost the candidate the lock.
func (c *candidate) askNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	method, request := lockService+"Lock", lockpb.New("LockRequest")
	response := func() lockpb.Message { return lockpb.New("LockResponse") }
	campaigns := oneIn(2)
	if campaigns {
		method, request = electionService+"Campaign", lockpb.New("CampaignRequest")
		response = func() lockpb.Message { return lockpb.New("CampaignResponse") }
	}
	request.With("name", []byte(lockName)).With("lease", int64(c.session.Lease()))
	writesLast := true
	if oneIn(2) {
		go func() {
			other := dialEtcd(c.net, c.anyMachine())
			defer other.close()
			_ = within(upTo(3*time.Second), func(ctx context.Context) error { return other.Invoke(ctx, method, request, response()) }) // nobody listens
		}()
		time.Sleep(upTo(time.Second))
		own, _ := timed(ctx, pb.NewKVClient(c.conn).Range, &pb.RangeRequest{Key: c.key}) // nil after an error
		writesLast = own.GetCount() > 0
	}
	if !c.conn.isJSON { // otherwise the call has a connection of its own, which may be dead unnoticed
		go c.watchHandover(ctx)
	}
	granted := response()
	if err := c.conn.Invoke(ctx, method, request, granted); err != nil {
		if writesLast && isOneOf(err, concurrency.ErrSessionExpired, concurrency.ErrElectionNotLeader) {
			c.lose(ctx, lockPasses, "its place in the queue")
		}
		return err
	}
	c.checked(lockPasses)
	call := func(ctx context.Context, method string, request lockpb.Message) error {
		return c.conn.Invoke(ctx, method, request, lockpb.New("HeaderResponse"))
	}
	if !campaigns {
		c.release = func(ctx context.Context) error {
			return call(ctx, lockService+"Unlock", lockpb.New("UnlockRequest").With("key", granted.Bytes("key")))
		}
		return nil
	}
	leader, _ := granted.Leader() // without one, the next calls fail
	c.proclaim = func(ctx context.Context, value string) error {
		return call(ctx, electionService+"Proclaim", lockpb.New("ProclaimRequest").With("leader", leader).With("value", []byte(value)))
	}
	c.release = func(ctx context.Context) error {
		return call(ctx, electionService+"Resign", lockpb.New("ResignRequest").With("leader", leader))
	}
	return nil
}

// isOneOf compares the text of a service's error with those of package concurrency.
func isOneOf(err error, others ...error) bool {
	return slices.ContainsFunc(others, func(other error) bool { return status.Convert(err).Message() == other.Error() })
}

func queueRequest() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(lockName + "/"), RangeEnd: []byte(lockName + "0"), SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND}
}

// place returns how many keys of a queue come before the candidate's, or -1.
func (c *candidate) place(queue []*mvccpb.KeyValue) int {
	return slices.IndexFunc(queue, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == string(c.key) })
}

// watchHandover objects if the candidate still waits although its node shows it as the first.
func (c *candidate) watchHandover(waiting context.Context) {
	for first := time.Duration(0); waiting.Err() == nil; {
		time.Sleep(time.Second)
		queue, err := timed(waiting, pb.NewKVClient(c.conn).Range, queueRequest())
		if first += time.Second; err != nil || c.place(queue.Kvs) != 0 {
			first = 0
		}
		if first <= handoverTime {
			continue
		}
		if now := c.lookBack(first+2*time.Second, c.conn.to.only()); now.outage > 0 || now.struck || now.cutOff || now.began+now.ended > 0 {
			c.excused(lockPasses)
			continue
		}
		c.object(lockPasses, "%s has been the first for %v, and %s lets it wait", c.key, handoverTime, c.conn.to.name)
		return
	}
}

// hold writes what the lock protects. As long as the candidate's key exists, it must be the first.
func (c *candidate) hold(ctx context.Context) {
	kv := pb.NewKVClient(c.conn)
	queue, err := timed(ctx, kv.Range, queueRequest())
	if err != nil || !c.isFirst(ctx, queue.Kvs) {
		return
	}
	token := queue.Kvs[0].CreateRevision
	c.token = token
	c.mu.Lock()
	c.tokens = append(c.tokens, token)
	c.mu.Unlock()
	for range 1 + rand.IntN(3) {
		time.Sleep(upTo(time.Second))
		if c.proclaim != nil {
			c.announce(ctx)
		}
		done, err := timed(ctx, kv.Txn, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: c.key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: token}}},
			Success: []*pb.RequestOp{
				ledger.Request(queueRequest()),
				ledger.Request(&pb.PutRequest{Key: []byte(fencedKey), Value: strconv.AppendInt(nil, token, 10), PrevKv: true}),
			},
			Failure: []*pb.RequestOp{ledger.Request(&pb.RangeRequest{Key: []byte(lockName)})}, // it finds no key
		})
		if err != nil || !c.isFirst(ctx, done.Responses[0].GetResponseRange().GetKvs()) {
			return
		}
		if last, _ := strconv.ParseInt(string(done.Responses[1].GetResponsePut().GetPrevKv().GetValue()), 10, 64); last > token { // 0 at first
			c.object(oneHolder, "%s has written with token %d after a holder with token %d", c.key, token, last)
		}
	}
}

// isFirst checks a holder by a queue. It may have lost its key only together with its lease.
func (c *candidate) isFirst(ctx context.Context, queue []*mvccpb.KeyValue) bool {
	place := c.place(queue)
	if place > 0 {
		c.object(oneHolder, "%s has got the lock, but %s comes before it", c.key, queue[0].Key)
	}
	if place >= 0 {
		c.checked(oneHolder)
	} else {
		c.lose(ctx, oneHolder, "the lock")
	}
	return place == 0
}

// lose objects to a loss, unless the lease may have ended.
func (c *candidate) lose(ctx context.Context, j checker, what string) {
	lease, err := timed(ctx, pb.NewLeaseClient(c.conn).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: int64(c.session.Lease())})
	if err != nil || lease.TTL < 0 {
		c.excused(j)
		return
	}
	c.object(j, "%s still has its lease, but has lost %s", c.key, what)
}

// announce proclaims a value, and asks who leads.
func (c *candidate) announce(ctx context.Context) {
	value := strconv.Itoa(rand.Int())
	err := within(2*time.Second, func(ctx context.Context) error { return c.proclaim(ctx, value) })
	answer := lockpb.New("LeaderResponse")
	if err == nil {
		err = within(2*time.Second, func(ctx context.Context) error {
			return c.conn.Invoke(ctx, electionService+"Leader", lockpb.New("LeaderRequest").With("name", []byte(lockName)), answer)
		})
	} else {
		c.proclaim = nil // this value may overwrite the next one
	}
	// The abandoned call of askNodes may put the key once more, without a value.
	switch leader := leaderIn(answer); {
	case isOneOf(err, concurrency.ErrElectionNotLeader, concurrency.ErrElectionNoLeader):
		c.lose(ctx, oneHolder, "the election")
	case err != nil:
	case string(leader.Key) != string(c.key) || string(leader.Value) != value && len(leader.Value) > 0:
		c.lose(ctx, oneHolder, fmt.Sprintf("the election to {%v}", leader))
	default:
		c.checked(oneHolder)
	}
}

func leaderIn(answer lockpb.Message) *mvccpb.KeyValue {
	m, kv := answer.ProtoReflect(), &mvccpb.KeyValue{}
	proto.Merge(kv, m.Get(m.Descriptor().Fields().ByName("kv")).Message().Interface())
	return kv
}

// checkReleased looks for the key with which the candidate has held the lock.
func (c *candidate) checkReleased(ctx context.Context) {
	got, err := timed(ctx, pb.NewKVClient(c.conn).Range, &pb.RangeRequest{Key: c.key})
	if err != nil {
		return
	}
	if c.checked(lockPasses); len(got.Kvs) > 0 && got.Kvs[0].CreateRevision == c.token {
		c.object(lockPasses, "%s has released the lock, and its key is still there", c.key)
	}
}

// observe follows the election at one node for a while. It must hear of each holder, in order.
func (t *contest) observe() {
	c := dialEtcd(t.net, t.anyMachine())
	defer c.close()
	ctx, cancel := context.WithTimeout(context.Background(), upTo(40*time.Second))
	defer cancel()
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, electionService+"Observe")
	if err != nil || errors.Join(stream.SendMsg(lockpb.New("LeaderRequest").With("name", []byte(lockName))), stream.CloseSend()) != nil {
		return
	}
	for last := (*mvccpb.KeyValue)(nil); ; {
		answer := lockpb.New("LeaderResponse")
		if stream.RecvMsg(answer) != nil {
			return
		}
		next := leaderIn(answer)
		if last != nil {
			t.checkSuccession(c.to, last, next)
		}
		last = next
	}
}

func (t *contest) checkSuccession(m *machine, last, next *mvccpb.KeyValue) {
	t.mu.Lock()
	skipped := slices.ContainsFunc(t.tokens, func(token int64) bool { return last.CreateRevision < token && token < next.CreateRevision })
	t.mu.Unlock()
	switch {
	case cmp.Or(cmp.Compare(next.CreateRevision, last.CreateRevision), cmp.Compare(next.ModRevision, last.ModRevision)) <= 0:
		t.object(etcdEvents, "%s has announced the leader {%v} after {%v}", m.name, next, last)
	case !skipped && (next.CreateRevision != last.CreateRevision || next.Version == last.Version+1):
		t.checked(etcdEvents)
	case t.mayBeCompacted():
		t.excused(etcdEvents)
	default:
		t.object(etcdEvents, "%s has left out a leader or a value between {%v} and {%v}", m.name, last, next)
	}
}
