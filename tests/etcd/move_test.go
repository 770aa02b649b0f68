package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// mover is a running "raftcask import --follow".
type mover struct {
	*harness.Process
	t   *testing.T
	in  io.Writer
	log string
}

func startMove(t *testing.T, url string, to *harness.Cluster, flags ...string) *mover {
	t.Helper()
	m := &mover{t: t, log: filepath.Join(t.TempDir(), "log")}
	log := must(os.Create(m.log))(t)
	defer log.Close()
	cmd := exec.Command(to.Nodes[0].Command().Path, append([]string{"import", url, "--follow", "--addr", to.AddrList()}, flags...)...)
	cmd.Stdout, cmd.Stderr, m.in = log, log, must(cmd.StdinPipe())(t)
	m.Process = must(harness.StartProcess(cmd))(t)
	t.Cleanup(func() { _ = m.Kill() })
	return m
}

func (m *mover) said() string { return string(must(os.ReadFile(m.log))(m.t)) }

func (m *mover) awaitReady() {
	m.t.Helper()
	m.await("ready: ")
}

func (m *mover) await(text string) {
	m.t.Helper()
	harness.Eventually(m.t, testTimeout, "the move says "+text, func() error {
		if running := m.Running(); strings.Contains(m.said(), text) {
			return nil
		} else if !running {
			m.t.Fatalf("the move has ended:\n%s", m.said())
		}
		return fmt.Errorf("it has said:\n%s", m.said())
	})
}

// cutOver presses Enter, and checks the exit code and what the command has said.
func (m *mover) cutOver(code int, want ...string) {
	m.t.Helper()
	_, _ = fmt.Fprintln(m.in) // the command may have ended
	got := must(m.Wait(testTimeout))(m.t)
	if got != code || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(m.said(), text) }) {
		m.t.Fatalf("exit code %d, want %d and %q:\n%s", got, code, want, m.said())
	}
}

func revisionOf(t *testing.T, c *clientv3.Client) int64 {
	t.Helper()
	return must(c.Get(testContext(t), "key"))(t).Header.Revision
}

// sameHistory compares what a watcher gets from one revision up to another, and the keys of the
// first.
func sameHistory(t *testing.T, ours, theirs *clientv3.Client, from, through int64) {
	t.Helper()
	var events [2][]*clientv3.Event
	var keys [2]*clientv3.GetResponse
	for i, c := range []*clientv3.Client{ours, theirs} {
		ctx, cancel := context.WithCancel(testContext(t))
		for r := range c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(from), clientv3.WithPrevKV()) {
			if events[i] = append(events[i], r.Events...); r.Err() != nil {
				t.Fatalf("a watch of side %d from revision %d: %v", i, from, r.Err())
			} else if n := len(events[i]); n > 0 && events[i][n-1].Kv.ModRevision >= through {
				break
			}
		}
		cancel()
		events[i] = slices.DeleteFunc(events[i], func(e *clientv3.Event) bool { return e.Kv.ModRevision > through })
		keys[i] = must(c.Get(testContext(t), "", clientv3.WithPrefix(), clientv3.WithRev(from)))(t)
	}
	if len(events[0]) != len(events[1]) || len(events[0]) == 0 {
		t.Fatalf("%d events from revision %d, want %d", len(events[0]), from, len(events[1]))
	}
	for i, want := range events[1] {
		if got := events[0][i]; got.Type != want.Type || !proto.Equal(got.Kv, want.Kv) || !proto.Equal(got.PrevKv, want.PrevKv) {
			t.Fatalf("event %d from revision %d is %.300v, want %.300v", i, from, fmt.Sprint(got), fmt.Sprint(want))
		}
	}
	if got, want := keys[0].Kvs, keys[1].Kvs; !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
		t.Fatalf("the keys of revision %d are\n%.2000s\nwant\n%.2000s", from, fmt.Sprint(got), fmt.Sprint(want))
	}
}

// writeAtRandom changes keys and leases until stop is called. more waits for further changes.
func writeAtRandom(t *testing.T, c *clientv3.Client, rng *rand.Rand) (more func(), stop func()) {
	var done atomic.Int64
	var over atomic.Bool
	var writer sync.WaitGroup
	key := func() string { return fmt.Sprint("key", rng.IntN(150)) }
	writer.Go(func() {
		for !over.Load() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			lease := clientv3.LeaseID(1 + rng.IntN(12))
			var err error
			switch n := rng.IntN(20); {
			case n < 2:
				_, err = clientv3.RetryLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(lease), TTL: 1000 + rng.Int64N(1000)})
			case n < 3:
				_, err = c.Revoke(ctx, lease)
			case n < 8:
				_, err = c.Put(ctx, key(), "leased", clientv3.WithLease(lease))
			case n < 9:
				_, err = c.Delete(ctx, key(), clientv3.WithPrefix())
			case n < 13:
				_, err = c.Txn(ctx).Then(clientv3.OpDelete(key()), clientv3.OpPut(key(), ""), clientv3.OpPut("\x00\xff", key())).Commit()
			default:
				_, err = c.Put(ctx, key(), strings.Repeat("v", rng.IntN(2000)))
			}
			if cancel(); err == nil { // others are refused, or fail with a member
				done.Add(1)
			}
			time.Sleep(3 * time.Millisecond)
		}
	})
	stop = func() { over.Store(true); writer.Wait() }
	t.Cleanup(stop)
	return func() {
		t.Helper()
		want := done.Load() + 100
		harness.Eventually(t, testTimeout, "further writes", func() error {
			if done.Load() < want {
				return os.ErrNotExist
			}
			return nil
		})
	}, stop
}

func TestMoveUnderRandomWritesAndFaultsKeepsKeysLeasesAndHistory(t *testing.T) {
	t.Parallel()
	ctx, rng, c := testContext(t), harness.NewRand(t), start(t, 3)
	addrs, members := startEtcdCluster(t, 3)
	url, source := "etcd://"+strings.Join(addrs, ","), dial(t, clientv3.Config{Endpoints: addrs[1:]})
	more, stop := writeAtRandom(t, source, rand.New(rand.NewPCG(rng.Uint64(), 0)))
	more()
	oldest := revisionOf(t, source)
	more()
	must(source.Compact(ctx, oldest, clientv3.WithCompactPhysical()))(t)

	m := startMove(t, url, c)
	m.awaitReady()
	more()
	if err := m.Kill(); err != nil {
		t.Fatal(err)
	}
	more()
	m = startMove(t, url, c)
	m.awaitReady()
	leader := c.Leader()
	leader.Kill()
	more()
	if err := members[0].Kill(); err != nil { // the one that the command reads
		t.Fatal(err)
	}
	more()
	stop()
	last := must(source.Put(ctx, "last", ""))(t).Header.Revision
	if m.cutOver(0, "going on with the import", fmt.Sprint("at revision ", last)); strings.Contains(m.said(), "begins again") {
		t.Errorf("the move has emptied the cluster:\n%s", m.said())
	}

	ours := connect(t, c.Others(leader)...)
	sameKeys(t, "after the move", ours, source)
	harness.MustCLI(t, testTimeout, "verify", url, "--exact", "--addr", c.Others(leader)[0].Resp)
	if got, want := must(ours.Leases(ctx))(t).Leases, must(source.Leases(ctx))(t).Leases; len(got) != len(want) {
		t.Errorf("leases %v, want %v", got, want)
	}
	for _, from := range []int64{oldest, oldest + 1, oldest + rng.Int64N(last-oldest), last} {
		sameHistory(t, ours, source, from, last)
	}
	if got, next := revisionOf(t, source), must(ours.Put(ctx, "next", ""))(t).Header.Revision; got != last || next != last+1 {
		t.Errorf("after revision %d, etcd is at %d, and the cluster goes on at %d", last, got, next)
	}
}

func TestMoveKeepsLocksAndNoticesAWriterThatWasNotStopped(t *testing.T) {
	t.Parallel()
	const password = "s3cret"
	ctx, source, c := testContext(t), startEtcd(t), start(t, 1)
	must(source.UserAdd(ctx, "root", password))(t)
	must(source.UserGrantRole(ctx, "root", "root"))(t)
	must(source.AuthEnable(ctx))(t)
	addr := source.Endpoints()[0]
	source = dial(t, clientv3.Config{Endpoints: []string{addr}, Username: "root", Password: password})
	for url, code := range map[string]int{"etcd://root:wrong" + password + "@" + addr: 1, "etcd://root:" + password + "/@" + addr: 2, "etcd://root:" + password + "@" + addr + ",": 2} {
		m := startMove(t, url, c)
		if m.cutOver(code); strings.Contains(m.said(), password) {
			t.Errorf("the password is shown: %s", m.said())
		}
	}

	held := must(source.Grant(ctx, 10))(t).ID
	must(source.KeepAlive(ctx, held))(t)
	must(source.Put(ctx, "lock", "", clientv3.WithLease(held)))(t)
	during := make(chan func(), 1) // runs in the middle of the next cut-over
	link := startLink(t, addr, func(method string) error {
		if method == pb.Lease_LeaseLeases_FullMethodName && len(during) > 0 {
			(<-during)()
		}
		return nil
	})
	url := "etcd://root:" + password + "@" + link
	m := startMove(t, url, c)
	m.awaitReady()
	during <- func() { _, _ = source.Put(ctx, "late", "") }
	if m.cutOver(1, `a writer was not stopped: it has changed "late"`); strings.Contains(m.said(), password) {
		t.Errorf("the password is shown: %s", m.said())
	}
	ours := connect(t, c.Nodes[0])
	if _, err := ours.Put(ctx, "early", ""); err == nil {
		t.Error("the cluster is open after a cut-over that has failed")
	}

	ending := must(source.Grant(ctx, 1000))(t).ID
	must(source.Put(ctx, "ending", "", clientv3.WithLease(ending)))(t)
	m = startMove(t, url, c)
	m.awaitReady()
	during <- func() { _, _ = source.Revoke(ctx, ending) } // as if it had expired
	m.cutOver(0, "imported 2 keys and 1 lease at")
	if got := must(ours.KeepAliveOnce(ctx, held))(t).TTL; got != 10 {
		t.Errorf("the holder renews its lock for %d seconds, want 10", got)
	}
	if got := must(ours.TimeToLive(ctx, ending))(t).TTL; got != -1 {
		t.Errorf("the lease that has ended in the cut-over has %d seconds", got)
	}
}

func TestMoveGoesOnAfterALinkBreaksAmidTheKeys(t *testing.T) {
	t.Parallel()
	ctx, source, c := testContext(t), startEtcd(t), start(t, 1)
	for i := range 40 {
		must(source.Put(ctx, fmt.Sprint("key", i), strings.Repeat("v", 50<<10)))(t)
	}
	must(source.Compact(ctx, revisionOf(t, source)))(t)
	var broken atomic.Bool
	link := startLink(t, source.Endpoints()[0], func(string) error {
		if keys, _ := c.Nodes[0].Metric("raftcask_etcd_keys"); keys > 0 && keys < 39 && !broken.Swap(true) {
			return status.Error(codes.Unavailable, "the link is down")
		}
		return nil
	})
	m := startMove(t, "etcd://"+link, c)
	if m.cutOver(0, "the link is down; trying again", "imported 40 keys"); strings.Contains(m.said(), "begins again") {
		t.Errorf("the move has emptied the cluster:\n%s", m.said())
	}
	sameKeys(t, "after the move", connect(t, c.Nodes[0]), source)
}

// startLink passes calls on to etcd, unless before returns an error for them.
func startLink(t *testing.T, to string, before func(method string) error) (addr string) {
	t.Helper()
	conn := must(grpc.NewClient(to, grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(in)
		if err := before(method); err != nil {
			return err
		}
		headers, _ := metadata.FromIncomingContext(in.Context())
		out, err := conn.NewStream(metadata.NewOutgoingContext(in.Context(), headers), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
		if err != nil {
			return err
		}
		go func() { _, _ = relay(in, out), out.CloseSend() }() // the other direction gets the error
		return relay(out, in)
	}))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Stop(); _ = conn.Close() })
	return listener.Addr().String()
}

// relay passes messages of any type on, as the unknown fields of an empty one.
func relay(from interface{ RecvMsg(any) error }, to interface{ SendMsg(any) error }) error {
	for {
		var message emptypb.Empty
		if err := from.RecvMsg(&message); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := to.SendMsg(&message); err != nil {
			return err
		}
	}
}

func TestMoveBeginsAgainIfEtcdDoesNotContinueIt(t *testing.T) {
	t.Parallel()
	ctx, source, other, c := testContext(t), startEtcd(t), startEtcd(t), start(t, 1)
	interrupt := func(from *clientv3.Client, want string) {
		t.Helper()
		m := startMove(t, "etcd://"+from.Endpoints()[0], c)
		if m.awaitReady(); m.Kill() != nil || !strings.Contains(m.said(), want) {
			t.Fatalf("want %q:\n%s", want, m.said())
		}
	}
	must(other.Put(ctx, "key", "wrong"))(t)
	must(source.Put(ctx, "key", "right"))(t)
	interrupt(other, "")
	interrupt(source, `"key" has another value`)

	must(source.Put(ctx, "long gone", ""))(t)
	oldest := must(source.Put(ctx, "key", "again"))(t).Header.Revision
	must(source.Compact(ctx, oldest, clientv3.WithCompactPhysical()))(t)
	last := must(source.Delete(ctx, "long", clientv3.WithPrefix()))(t).Header.Revision
	interrupt(source, "has compacted")

	startMove(t, "etcd://"+source.Endpoints()[0], c).cutOver(0, "imported 1 key and")
	sameHistory(t, connect(t, c.Nodes[0]), source, oldest, last)
	startMove(t, "etcd://"+source.Endpoints()[0], c).cutOver(1, "already has 1 of")
}

func TestMoveTakesAHistoryThatIsTooLargeForOneResponse(t *testing.T) {
	t.Parallel()
	ctx, source, c := testContext(t), startEtcd(t), start(t, 1)
	var ops []clientv3.Op
	for i := range 7 { // so that fragments end within revisions
		ops = append(ops, clientv3.OpPut(fmt.Sprint("key", i), strings.Repeat("v", 200<<10)))
	}
	for range 50 {
		must(source.Txn(ctx).Then(ops...).Commit())(t)
	}
	startMove(t, "etcd://"+source.Endpoints()[0], c).cutOver(0, "imported 7 keys and 0 leases at revision 51")
	sameHistory(t, connect(t, c.Nodes[0]), source, 49, 51)
}

func TestMoveCopiesOlderHistoryOnlyOnRequest(t *testing.T) {
	t.Parallel()
	ctx, source, recent, whole := testContext(t), startEtcd(t), start(t, 1), start(t, 1)
	var writers sync.WaitGroup
	for i := range 21 {
		writers.Go(func() {
			for range 100 {
				if _, err := source.Put(ctx, fmt.Sprint("key", i), ""); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	url := "etcd://" + source.Endpoints()[0]
	startMove(t, url, recent).cutOver(0, "watchers before revision 101 will have to list again")
	ours := connect(t, recent.Nodes[0])
	sameHistory(t, ours, source, 102, 2101)
	if _, err := ours.Get(ctx, "key0", clientv3.WithRev(100)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read before the copied history: %v", err)
	}
	startMove(t, url, whole, "--etcd-whole-history").cutOver(0, "warning: etcd's writers will be slow")
	sameHistory(t, connect(t, whole.Nodes[0]), source, 2, 2101)
}

func TestMoveLeavesOutWhatIsExcludedOrWasTooLarge(t *testing.T) {
	t.Parallel()
	ctx, source, c := testContext(t), startEtcd(t), start(t, 1, "--max-value-bytes", "1MiB")
	url, large := "etcd://"+source.Endpoints()[0], strings.Repeat("v", 1100<<10)
	put := func(key, value string) int64 { return must(source.Put(ctx, key, value))(t).Header.Revision }
	put("replaced", large)
	must(source.Compact(ctx, put("kept", "")))(t)
	put("replaced", "small")
	put(large[:70_000], "")
	must(source.Delete(ctx, large[:70_000]))(t)
	put("events/large", large)
	startMove(t, url, c).cutOver(1, `the value of "events/large"`, "--exclude")

	m := startMove(t, url, c, "--exclude", "events/*")
	m.awaitReady()
	hidden := put("late", large)
	m.await(`the value of "late"`)
	cut := put("late", "small")
	must(source.Txn(ctx).Then(clientv3.OpPut("events/1", ""), clientv3.OpPut("mixed", "")).Commit())(t)
	m.await(fmt.Sprint("watchers before revision ", cut))
	var over atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for !over.Load() {
			_, _ = source.Put(ctx, "events/busy", "") // a failure only makes the test easier
			time.Sleep(5 * time.Millisecond)
		}
	})
	defer writer.Wait()
	defer over.Store(true)
	if m.cutOver(0, "imported 4 keys"); strings.Contains(m.said(), "begins again") {
		t.Errorf("the move has emptied the cluster:\n%s", m.said())
	}
	harness.MustCLI(t, testTimeout, "verify", url, "--exact", "--exclude", "events/*", "--addr", c.AddrList())
	ours := connect(t, c.Nodes[0])
	if _, err := ours.Get(ctx, "late", clientv3.WithRev(hidden)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read of the value that was too large: %v", err)
	}
	r := <-ours.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(cut))
	if len(r.Events) != 2 || string(r.Events[0].Kv.Value) != "small" || string(r.Events[1].Kv.Key) != "mixed" {
		t.Errorf("a watcher gets %.300v, %v", fmt.Sprint(r.Events), r.Err())
	}
}

func TestMoveOutlivesChangesOfUsersAndTheOnlyMemberThatWasNamed(t *testing.T) {
	t.Parallel()
	ctx, c, file := testContext(t), start(t, 1), filepath.Join(t.TempDir(), "password")
	addrs, members := startEtcdCluster(t, 3)
	setPassword := func(password string) {
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setPassword("first")
	m := startMove(t, "etcd://"+addrs[0], c, "--etcd-password-file", file)
	m.awaitReady()
	source := dial(t, clientv3.Config{Endpoints: addrs[1:]})
	must(source.UserAdd(ctx, "root", "first"))(t)
	must(source.UserGrantRole(ctx, "root", "root"))(t)
	must(source.AuthEnable(ctx))(t)
	source = dial(t, clientv3.Config{Endpoints: addrs[1:], Username: "root", Password: "first"})
	must(source.Put(ctx, "key", ""))(t)
	must(source.UserChangePassword(ctx, "root", "second"))(t)
	m.await("invalid user ID or password; trying again")
	if err := members[0].Kill(); err != nil {
		t.Fatal(err)
	}
	setPassword("second")
	if m.cutOver(0, "imported 1 key"); strings.Contains(m.said(), "begins again") {
		t.Errorf("the move has emptied the cluster:\n%s", m.said())
	}
}

func TestEmptyEtcdMovesAndItsFirstRevisionFollows(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	startMove(t, "etcd://"+startEtcd(t).Endpoints()[0], c).cutOver(0, "imported 0 keys")
	if got := must(connect(t, c.Nodes[0]).Put(testContext(t), "key", ""))(t).Header.Revision; got != 2 {
		t.Errorf("the first revision is %d, want 2", got)
	}
}

func TestImportedLeaseWaitsForItsHolderAndVerifyAllowsForExpiry(t *testing.T) {
	t.Parallel()
	ctx, source := testContext(t), startEtcd(t)
	url, longGrace, shortGrace := "etcd://"+source.Endpoints()[0], start(t, 1), start(t, 1)
	holder, stop := context.WithCancel(ctx)
	defer stop()
	lease := must(source.Grant(ctx, 5))(t).ID
	must(source.KeepAlive(holder, lease))(t)
	must(source.Put(ctx, "lock", "", clientv3.WithLease(lease)))(t)
	verify := func(c *harness.Cluster, code int, want string) {
		t.Helper()
		if r := harness.RunCLI(t, testTimeout, "verify", url, "--exact", "--addr", c.AddrList()); r.Code != code || !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v\nwant exit code %d and %q", r, code, want)
		}
	}
	harness.MustCLI(t, testTimeout, "import", url, "--addr", longGrace.AddrList(), "--etcd-lease-grace", "1h")
	startMove(t, url, shortGrace, "--etcd-lease-grace", "6s").cutOver(0)
	if r := <-connect(t, shortGrace.Nodes[0]).Watch(ctx, "lock", clientv3.WithRev(3)); len(r.Events) != 1 {
		t.Fatalf("a lock without a holder has not ended after the grace: %v", r.Err())
	}
	verify(shortGrace, 1, `missing: "lock"`)
	verify(longGrace, 0, "1 key and 1 lease")

	stop()
	must(source.Revoke(ctx, lease))(t)
	verify(longGrace, 0, "1 key went away")
	ours := connect(t, longGrace.Nodes[0])
	must(ours.Put(ctx, "lock", "changed", clientv3.WithLease(lease)))(t)
	must(source.Put(ctx, "later", ""))(t)
	verify(longGrace, 1, `only in the cluster: "lock"`)
}
