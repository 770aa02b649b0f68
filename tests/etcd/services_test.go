package etcd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	health "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func awaitKeys(t *testing.T, c *clientv3.Client, prefix string, want int64) {
	t.Helper()
	harness.Eventually(t, testTimeout, "the keys of "+prefix, func() error {
		r, err := c.Get(testContext(t), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && r.Count != want {
			err = fmt.Errorf("%d keys, want %d", r.Count, want)
		}
		return err
	})
}

func TestLockServiceSharesItsQueueWithTheGoClientAcrossAFailover(t *testing.T) {
	t.Parallel()
	ctx, cluster := testContext(t), start(t, 3)
	leader := cluster.Leader()
	c := connect(t, cluster.Others(leader)[0])
	locks, mutex := v3lockpb.NewLockClient(c.ActiveConnection()), concurrency.NewMutex(must(concurrency.NewSession(c))(t), "lock")
	if err := mutex.Lock(ctx); err != nil {
		t.Fatal(err)
	}
	wait := func(ctx context.Context, waiters int64) (int64, <-chan error) {
		lease, done := int64(must(c.Grant(ctx, 1000))(t).ID), make(chan error, 1)
		go func() {
			_, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("lock"), Lease: lease})
			done <- err
		}()
		awaitKeys(t, c, "lock/", 1+waiters)
		return lease, done
	}
	hasty, giveUp := context.WithCancel(ctx)
	wait(hasty, 1)
	short, expired := wait(ctx, 2)
	lease, locked := wait(ctx, 3)
	giveUp()
	must(c.Revoke(ctx, clientv3.LeaseID(short)))(t)
	if err := <-expired; err == nil || !strings.Contains(err.Error(), "session is expired") {
		t.Errorf("a waiter whose lease has ended: %v", err)
	}
	awaitKeys(t, c, "lock/", 2)

	leader.Kill()
	must(c.Put(ctx, "there is a leader again", ""))(t)
	if len(locked) > 0 {
		t.Fatalf("the lock has two holders: %v", <-locked)
	}
	if err := mutex.Unlock(ctx); err != nil || <-locked != nil {
		t.Fatalf("the waiter has not got the lock: %v", err)
	}
	wantError(t, "the Go client, while the service holds the lock", concurrency.ErrLocked, nil, mutex.TryLock(ctx))
	must(locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "lock/%x", lease)}))(t)
	if err := mutex.TryLock(ctx); err != nil {
		t.Error(err)
	}
}

// TestRepeatedLockCallThatIsGivenUpDoesNotUnlock asks two nodes with one lease. The second is
// frozen while its call is canceled, and while the first one hands out the lock.
func TestRepeatedLockCallThatIsGivenUpDoesNotUnlock(t *testing.T) {
	t.Parallel()
	ctx, cluster := testContext(t), start(t, 3)
	leader := cluster.Leader()
	c, slow := connect(t, leader), cluster.Others(leader)[0]
	must(c.Put(ctx, "lock/earlier", ""))(t)
	request := &v3lockpb.LockRequest{Name: []byte("lock"), Lease: int64(must(c.Grant(ctx, 1000))(t).ID)}
	key := fmt.Sprintf("lock/%x", request.Lease)
	events := c.Watch(ctx, key, clientv3.WithRev(1))
	ask := func(ctx context.Context, through *clientv3.Client) <-chan error {
		done := make(chan error, 1)
		go func() {
			_, err := v3lockpb.NewLockClient(through.ActiveConnection()).Lock(ctx, request)
			done <- err
		}()
		<-events
		return done
	}
	hasty, giveUp := context.WithCancel(ctx)
	locked, canceled := ask(ctx, c), ask(hasty, connect(t, slow))
	slow.Pause()
	giveUp()
	_ = <-canceled
	must(c.Delete(ctx, "lock/earlier"))(t)
	if err := <-locked; err != nil {
		t.Fatal(err)
	}
	slow.Resume()
	harness.Eventually(t, testTimeout, "the canceled call has ended", func() error {
		response := must(http.Get("http://" + endpoints(slow)[0] + "/metrics"))(t)
		defer response.Body.Close()
		if !regexp.MustCompile(`grpc_server_handled_total\{.*grpc_method="Lock".*\} 1\n`).Match(must(io.ReadAll(response.Body))(t)) {
			return os.ErrNotExist
		}
		return nil
	})
	if must(c.Get(ctx, key))(t).Count != 1 {
		t.Error("the lock is free, although a client has got it")
	}
}

func TestObserverHearsEachLeaderAndValue(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1).Nodes...)
	elections, name := v3electionpb.NewElectionClient(c.ActiveConnection()), []byte("office")
	first := must(elections.Campaign(ctx, &v3electionpb.CampaignRequest{Name: name, Value: []byte("a")}))(t).Leader
	observer := must(elections.Observe(ctx, &v3electionpb.LeaderRequest{Name: name}))(t)
	heard := string(must(observer.Recv())(t).Kv.Value)
	second, won := concurrency.NewElection(must(concurrency.NewSession(c))(t), string(name)), make(chan error, 1)
	go func() { won <- second.Campaign(ctx, "d") }()
	awaitKeys(t, c, "office/", 2)
	for _, value := range []string{"b", "c"} {
		must(elections.Proclaim(ctx, &v3electionpb.ProclaimRequest{Leader: first, Value: []byte(value)}))(t)
	}
	must(elections.Resign(ctx, &v3electionpb.ResignRequest{Leader: first}))(t)
	if err := <-won; err != nil || second.Resign(ctx) != nil {
		t.Fatal(err)
	}
	must(elections.Campaign(ctx, &v3electionpb.CampaignRequest{Name: name, Value: []byte("e")}))(t)
	for range 4 {
		heard += string(must(observer.Recv())(t).Kv.Value)
	}
	if heard != "abcde" {
		t.Errorf("the observer has heard %q", heard)
	}
}

func TestRolesReachOnlyEtcdsKeys(t *testing.T) {
	t.Parallel()
	ctx, cluster := testContext(t), start(t, 3)
	n, anybody := cluster.Nodes[0], connect(t, cluster.Nodes...)
	as := func(user string) *clientv3.Client {
		return dial(t, clientv3.Config{Endpoints: endpoints(cluster.Nodes...), Username: user, Password: "pw"})
	}
	ok(t, harness.DialRedis(t, n.Resp), "ACL SETUSER admin on >pw +@all ~*", "ACL SETUSER backup on >pw +raftcask|backup ~*", "ACL SETUSER all on >pw +etcd ~*")
	must(anybody.UserAdd(ctx, "root", "pw"))(t)
	must(as("root").UserGrantRole(ctx, "root", "root"))(t) // its login does not count yet
	must(anybody.AuthEnable(ctx))(t)
	root := as("root")
	must(root.UserAdd(ctx, "app", "pw"))(t)
	must(root.RoleAdd(ctx, "app"))(t)
	must(root.RoleGrantPermission(ctx, "app", "b", "d", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(root.RoleGrantPermission(ctx, "app", "d", "f", clientv3.PermissionType(clientv3.PermRead)))(t)
	must(root.UserGrantRole(ctx, "app", "app"))(t)
	app := as("app")
	lease := must(app.Grant(ctx, 1000))(t).ID
	must(app.Put(ctx, "c", "v", clientv3.WithLease(lease)))(t)
	must(app.KeepAliveOnce(ctx, lease))(t)
	must(app.Get(ctx, "b", clientv3.WithRange("f")))(t)
	must(app.UserGet(ctx, "app"))(t)
	snapshot := func(c *clientv3.Client) (any, error) {
		r, err := c.SnapshotWithVersion(ctx)
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r.Snapshot)
	}
	must(snapshot(root))(t)
	must(snapshot(as("backup")))(t)
	for what, try := range map[string]func() (any, error){
		"write where it reads":             func() (any, error) { return app.Put(ctx, "e", "") },
		"read beyond its ranges":           func() (any, error) { return app.Get(ctx, "b", clientv3.WithRange("g")) },
		"grant itself a role":              func() (any, error) { return app.UserGrantRole(ctx, "app", "root") },
		"list the users":                   func() (any, error) { return app.UserList(ctx) },
		"hash all keys":                    func() (any, error) { return app.HashKV(ctx, endpoints(n)[0], 0) },
		"back up with all keys only":       func() (any, error) { return snapshot(as("all")) },
		"root takes an administrator":      func() (any, error) { return root.UserChangePassword(ctx, "admin", "mine") },
		"root takes the user default":      func() (any, error) { return root.UserChangePassword(ctx, "default", "mine") },
		"root deletes the user of backups": func() (any, error) { return root.UserDelete(ctx, "backup") },
		"root moves the leader":            func() (any, error) { return root.MoveLeader(ctx, 1) },
	} {
		r, err := try()
		wantError(t, what, rpctypes.ErrPermissionDenied, r, err)
	}
	r, err := anybody.Get(ctx, "c")
	wantError(t, "no login", rpctypes.ErrUserEmpty, r, err)
	token, err := anybody.Authenticate(ctx, "default", "any")
	wantError(t, "the user default", rpctypes.ErrAuthFailed, token, err)
	redis := harness.DialRedis(t, n.Resp)
	ok(t, redis, "AUTH root pw")
	for _, line := range []string{"GET c", "ACL SETUSER root +@all", "ETCD AUTH ALL PASSWORD admin >mine", "RAFTCASK BACKUP"} {
		if reply := fmt.Sprint(redis.Do(strings.Fields(line)...)); !strings.Contains(reply, "NOPERM") {
			t.Errorf("%s as root: %s", line, reply)
		}
	}

	events := app.Watch(ctx, "e", clientv3.WithCreatedNotify())
	<-events
	must(root.RoleRevokePermission(ctx, "app", "d", "f"))(t)
	must(root.Put(ctx, "e", "late"))(t)
	if r := <-events; len(r.Events) > 0 {
		t.Errorf("a watch whose right was taken away: %+v", r)
	}

	findLeader := func() (leader *harness.Node) { // the harness does not log in
		harness.Eventually(t, testTimeout, "a leader", func() error {
			for _, leader = range cluster.Nodes {
				if s, err := root.Status(ctx, endpoints(leader)[0]); err == nil && s.Leader == s.Header.MemberId {
					return nil
				}
			}
			return rpctypes.ErrNoLeader
		})
		return leader
	}
	leader := findLeader()
	admin, next := dial(t, clientv3.Config{Endpoints: endpoints(leader), Username: "admin", Password: "pw"}), cluster.Others(leader)[0]
	moved, err := admin.MoveLeader(ctx, 1)
	wantError(t, "an unknown member", rpctypes.ErrBadLeaderTransferee, moved, err)
	must(admin.MoveLeader(ctx, must(root.Status(ctx, endpoints(next)[0]))(t).Header.MemberId))(t)
	if now := findLeader(); now != next {
		t.Errorf("%s leads, want %s", now.ID, next.ID)
	}
}

// TestProxyCarriesGRPCAndJSONOnOneConnection uses Go's reverse proxy, which offers h2 and http/1.1.
func TestProxyCarriesGRPCAndJSONOnOneConnection(t *testing.T) {
	t.Parallel()
	ctx, authority, roots := testContext(t), certtest.Authority(t), x509.NewCertPool()
	roots.AddCert(authority.Parsed)
	n := start(t, 1).Nodes[0]
	n.Stop()
	own := authority.Issue(t, "localhost", -time.Hour, certtest.Year)
	n.Flags = append(n.Flags, "--tls-cert", own.Cert, "--tls-key", own.Key)
	n.Start()
	target := must(url.Parse(strings.Replace(endpoints(n)[0], "127.0.0.1", "https://localhost", 1)))(t)
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true, MaxConnsPerHost: 1},
	})
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	c := dial(t, clientv3.Config{Endpoints: []string{proxy.URL}, TLS: &tls.Config{RootCAs: proxy.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}})
	harness.Eventually(t, testTimeout, "the node serves", func() error { _, err := c.Put(ctx, "k", strings.Repeat("v", 1<<20)); return err })
	events := c.Watch(ctx, "k", clientv3.WithCreatedNotify(), clientv3.WithPrevKV())
	<-events
	answer := must(proxy.Client().Post(proxy.URL+"/v3/kv/put", "application/json", strings.NewReader(`{"key":"aw==","value":"dg=="}`)))(t)
	if answer.Body.Close(); answer.StatusCode != http.StatusOK {
		t.Fatalf("JSON: %s", answer.Status)
	}
	if r := <-events; len(r.Events) != 1 || len(r.Events[0].PrevKv.GetValue()) != 1<<20 {
		t.Errorf("%d events, %v", len(r.Events), r.Err())
	}
	r, err := c.Get(ctx, "k", clientv3.WithRev(100))
	wantError(t, "an error", rpctypes.ErrFutureRev, r, err)
	if got := must(health.NewHealthClient(c.ActiveConnection()).Check(ctx, &health.HealthCheckRequest{}))(t); got.Status != health.HealthCheckResponse_SERVING {
		t.Errorf("health: %v", got)
	}
}
