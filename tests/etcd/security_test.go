package etcd

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func ok(t *testing.T, r *harness.Redis, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if reply := r.Do(strings.Fields(command)...); fmt.Sprint(reply) != "OK" {
			t.Fatalf("%s: %v", command, reply)
		}
	}
}

func wantError(t *testing.T, what string, want error, _ any, err error) {
	t.Helper()
	if !errors.Is(rpctypes.Error(err), want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestUsersReachOnlyTheirRanges(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1).Nodes[0]
	ok(t, harness.DialRedis(t, n.Resp), "ACL SETUSER app on >pw +etcd ~/app/* %R~/shared/* %W~/inbox/*", "ACL SETUSER redis on >pw +@all ~*", "ACL SETUSER default >root")
	as := func(user, password string) *clientv3.Client {
		return dial(t, clientv3.Config{Endpoints: endpoints(n), Username: user, Password: password})
	}
	root, app, redis := as("default", "root"), as("app", "pw"), as("redis", "pw")
	lease := must(root.Grant(ctx, 1000))(t).ID
	must(root.Put(ctx, "/secret", "s", clientv3.WithLease(lease)))(t)

	prefix, previous := clientv3.WithPrefix(), clientv3.WithPrevKV()
	for _, op := range []clientv3.Op{
		clientv3.OpPut("/app/1", "v", previous), clientv3.OpGet("/app/", prefix), clientv3.OpGet("/app/a", clientv3.WithRange("/app0")),
		clientv3.OpGet("/shared/", prefix), clientv3.OpPut("/inbox/1", "v"), clientv3.OpDelete("/app/", prefix),
	} {
		must(app.Do(ctx, op))(t)
	}
	for i, op := range []clientv3.Op{
		clientv3.OpGet("/secret"), clientv3.OpGet("/app", prefix), clientv3.OpGet("/app/", clientv3.WithFromKey()), clientv3.OpGet("/app/", clientv3.WithRange("/app00")),
		clientv3.OpPut("/shared/1", "v"), clientv3.OpPut("/inbox/1", "v", previous), clientv3.OpDelete("/inbox/", prefix, previous), clientv3.OpDelete("/", prefix),
		clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value("/secret"), "=", "s")}, nil, nil),
		clientv3.OpTxn(nil, nil, []clientv3.Op{clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet("/secret")}, nil)}),
	} {
		r, err := app.Do(ctx, op)
		wantError(t, fmt.Sprint("operation ", i), rpctypes.ErrPermissionDenied, r, err)
	}
	for what, try := range map[string]func() (any, error){
		"revoke another's lease":  func() (any, error) { return app.Revoke(ctx, lease) },
		"list its keys":           func() (any, error) { return app.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()) },
		"compact":                 func() (any, error) { return app.Compact(ctx, 2) },
		"read with +@all and ~*":  func() (any, error) { return redis.Get(ctx, "/secret") },
		"write with +@all and ~*": func() (any, error) { return redis.Put(ctx, "/secret", "") },
	} {
		r, err := try()
		wantError(t, what, rpctypes.ErrPermissionDenied, r, err)
	}
	r, err := connect(t, n).Get(ctx, "/secret")
	wantError(t, "no login", rpctypes.ErrUserEmpty, r, err)
	token, err := root.Authenticate(ctx, "app", "wrong")
	wantError(t, "wrong password", rpctypes.ErrAuthFailed, token, err)
	for part := range strings.SplitSeq(must(root.Authenticate(ctx, "default", "root"))(t).Token, ".") {
		if decoded, _ := base64.RawURLEncoding.DecodeString(part); strings.Contains(string(decoded), "root") {
			t.Errorf("a token contains the password: %q", decoded)
		}
	}
	must(app.Revoke(ctx, must(app.Grant(ctx, 100))(t).ID))(t)

	if r := <-app.Watch(ctx, "/", prefix); !strings.Contains(fmt.Sprint(r.Err()), "permission denied") {
		t.Errorf("a watch of all keys: %+v", r)
	}
	events := app.Watch(ctx, "/shared/", prefix, clientv3.WithCreatedNotify())
	<-events
	ok(t, harness.DialRedis(t, n.Resp), "AUTH root", "ACL SETUSER app resetkeys ~/app/*")
	must(root.Put(ctx, "/shared/late", "v"))(t)
	if r, open := <-events; open || ctx.Err() != nil {
		t.Errorf("a watch whose right was taken away: %+v", r)
	}
}

func TestCertificateNamesTheUser(t *testing.T) {
	t.Parallel()
	ctx, authority, roots := testContext(t), certtest.Authority(t), x509.NewCertPool()
	roots.AddCert(authority.Parsed)
	n := start(t, 1).Nodes[0]
	ok(t, harness.DialRedis(t, n.Resp), "ACL SETUSER apiserver on +etcd ~/registry/*", "ACL SETUSER default >root")
	n.Stop()
	own := authority.Issue(t, "localhost", -time.Hour, certtest.Year)
	n.Flags = append(n.Flags, "--tls-cert", own.Cert, "--tls-key", own.Key, "--tls-client-ca", authority.Cert)
	n.Start()
	as := func(name string) *clientv3.Client {
		pair := authority.Issue(t, name, -time.Hour, certtest.Year)
		cert := must(tls.LoadX509KeyPair(pair.Cert, pair.Key))(t)
		addr := strings.Replace(endpoints(n)[0], "127.0.0.1", "https://localhost", 1)
		return dial(t, clientv3.Config{Endpoints: []string{addr}, TLS: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}})
	}
	apiserver := as("apiserver")
	harness.Eventually(t, testTimeout, "the node serves", func() error { _, err := apiserver.Put(ctx, "/registry/pod", "v"); return err })
	r, err := apiserver.Get(ctx, "/other")
	wantError(t, "another range", rpctypes.ErrPermissionDenied, r, err)
	for _, name := range []string{"default", "nobody"} {
		r, err := as(name).Get(ctx, "/registry/pod")
		wantError(t, "a certificate for "+name, rpctypes.ErrUserEmpty, r, err)
	}
}

func TestRedisNeitherRevealsNorRemovesEtcdsKeys(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1).Nodes[0]
	c, r := connect(t, n), harness.DialRedis(t, n.Resp)
	ok(t, r, "CONFIG SET notify-keyspace-events KEA", "CONFIG SET slowlog-log-slower-than 0", "ACL SETUSER app on >pw +@all ~* &*", "AUTH app pw")
	monitor, events, tracking := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	ok(t, monitor, "MONITOR")
	events.Do("PSUBSCRIBE", "*")
	ok(t, r, fmt.Sprint("CLIENT TRACKING ON BCAST REDIRECT ", tracking.Do("CLIENT", "ID")))
	tracking.Do("SUBSCRIBE", "__redis__:invalidate")

	lease := must(c.Grant(ctx, 1000))(t).ID
	must(c.Put(ctx, "hush", "hush", clientv3.WithLease(lease)))(t)
	must(c.Put(ctx, "hush2", "hush"))(t)
	revision := must(c.Delete(ctx, "hush2"))(t).Header.Revision
	owner := harness.DialRedis(t, n.Resp) // has the right, so the commands are admitted
	for _, line := range []string{"ETCD GET hush", "RAFTCASK READ ANY ETCD GET hush", "RAFTCASK READ ANY ETCD KEYS hush", "RAFTCASK READ ANY ETCD GET hush hush"} {
		owner.Do(strings.Fields(line)...)
	}
	ok(t, r, "SET last v")
	for name, listener := range map[string]*harness.Redis{"MONITOR": monitor, "keyspace events": events, "tracking": tracking} {
		for line := ""; !strings.Contains(line, "last"); {
			if line = fmt.Sprint(must(listener.Receive())(t)); strings.Contains(line, "hush") || strings.Contains(line, "raftcask:") {
				t.Errorf("%s: %q", name, line)
			}
		}
	}
	const hidden = "\x00raftcask:E"
	r.Do("RPUSH", "list", "hush"[:3])
	for _, command := range [][]string{
		{"SLOWLOG", "GET", "-1"}, {"KEYS", "*"}, {"SCAN", "0", "COUNT", "1000"}, {"RANGE", ""}, {"RANGE", "\x00"}, {"CHANGES", "AFTER", "1"},
		{"CONSUL", "READ", "get-tree", "\x00", "", "0", "0", ""}, {"ETCD", "KEYS", ""}, {"RAFTCASK", "READ", "ANY", "ETCD", "KEYS", ""},
		{"EVAL", "return redis.call('ETCD', 'KEYS', '')", "0"}, {"EVAL", "return redis.call('RANGE', ARGV[1])", "0", hidden},
	} {
		if reply := fmt.Sprint(r.Do(command...)); strings.Contains(reply, "hush") {
			t.Errorf("%q: %q", command, reply)
		}
	}
	if reply := r.Do("SORT", "list", "BY", "nosort", "GET", hidden+"K*h"); fmt.Sprint(reply) != "[<nil>]" && !strings.Contains(fmt.Sprint(reply), "ERR") {
		t.Errorf("SORT: %q", reply)
	}
	r.Do("DELPREFIX", "\x00")
	r.Do("DEL", hidden+"#", hidden+"Khush")
	for _, flush := range []string{"FLUSHDB", "FLUSHALL", "FLUSHALL ASYNC"} {
		ok(t, r, "SET key v", flush)
		got := must(c.Get(ctx, "hush"))(t)
		if len(got.Kvs) != 1 || got.Header.Revision != revision || must(c.TimeToLive(ctx, lease))(t).TTL <= 0 || fmt.Sprint(r.Do("DBSIZE")) != "0" {
			t.Fatalf("after %s: %v, and %v keys of Redis", flush, got, r.Do("DBSIZE"))
		}
	}
}

func TestBadRequestsGetClearErrors(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), connect(t, start(t, 1).Nodes...)
	r, err := c.Put(ctx, "key", strings.Repeat("v", 1600<<10))
	wantError(t, "a large value", rpctypes.ErrRequestTooLarge, r, err)
	var ops []clientv3.Op
	for range 129 {
		ops = append(ops, clientv3.OpGet("key"))
	}
	txn, err := c.Txn(ctx).Then(ops...).Commit()
	wantError(t, "many operations", rpctypes.ErrTooManyOps, txn, err)
	deep := &pb.TxnRequest{}
	for range 2000 {
		deep = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}}}}
	}
	for what, try := range map[string]struct {
		method  string
		request any
		want    codes.Code
	}{
		"a huge value":       {"KV/Put", &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 20<<20)}, codes.ResourceExhausted},
		"a long key":         {"KV/Put", &pb.PutRequest{Key: make([]byte, 70_000)}, codes.InvalidArgument},
		"deep nesting":       {"KV/Txn", deep, codes.InvalidArgument},
		"another message":    {"KV/Txn", &pb.PutRequest{Key: []byte{0xff}}, codes.InvalidArgument},
		"an unknown order":   {"KV/Range", &pb.RangeRequest{Key: []byte("k"), SortOrder: 258}, codes.InvalidArgument},
		"an unknown target":  {"KV/Txn", &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), Target: 9}}}, codes.InvalidArgument},
		"an unknown service": {"Other/Call", &pb.PutRequest{}, codes.Unimplemented},
	} {
		if err := c.ActiveConnection().Invoke(ctx, "/etcdserverpb."+try.method, try.request, &pb.PutResponse{}); status.Code(err) != try.want {
			t.Errorf("%s: %v, want %v", what, err, try.want)
		}
	}
	if got := must(c.Get(ctx, strings.Repeat("k", 70_000), clientv3.WithFromKey()))(t); got.Header.Revision != 1 {
		t.Errorf("something was written: %v", got)
	}
}
