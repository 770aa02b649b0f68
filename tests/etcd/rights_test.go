package etcd

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// enableLogins adds root, and some users who each have the keys that begin with their name. It
// returns a function that logs in.
func enableLogins(t *testing.T, anybody *clientv3.Client, users ...string) (as func(user string) *clientv3.Client) {
	t.Helper()
	ctx := testContext(t)
	for _, user := range append(users, "root") {
		must(anybody.UserAdd(ctx, user, "pw"))(t)
		must(anybody.RoleAdd(ctx, user))(t)
		must(anybody.RoleGrantPermission(ctx, user, user, clientv3.GetPrefixRangeEnd(user), clientv3.PermissionType(clientv3.PermReadWrite)))(t)
		must(anybody.UserGrantRole(ctx, user, user))(t)
	}
	must(anybody.AuthEnable(ctx))(t)
	return func(user string) *clientv3.Client {
		return dial(t, clientv3.Config{Endpoints: anybody.Endpoints(), Username: user, Password: "pw"})
	}
}

func TestOtherUserCannotEndALockByAddingAKeyToItsLease(t *testing.T) {
	t.Parallel()
	ctx, as := testContext(t), enableLogins(t, connect(t, start(t, 1).Nodes...), "alice", "bob")
	alice, bob := as("alice"), as("bob")
	lease := must(alice.Grant(ctx, 1000))(t).ID
	must(alice.Put(ctx, "alice/lock", "", clientv3.WithLease(lease)))(t)
	put, err := bob.Put(ctx, "bob/1", "", clientv3.WithLease(lease))
	wantError(t, "a put", rpctypes.ErrPermissionDenied, put, err)
	nested, err := bob.Txn(ctx).Then(clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("bob/2", "", clientv3.WithLease(lease))}, nil)).Commit()
	wantError(t, "a transaction", rpctypes.ErrPermissionDenied, nested, err)
	must(alice.KeepAliveOnce(ctx, lease))(t)
	must(alice.Put(ctx, "alice/more", "", clientv3.WithLease(lease)))(t)
	must(alice.Revoke(ctx, lease))(t)
}

func TestLeaseShowsNoKeyThatItsOwnerMayNotRead(t *testing.T) {
	t.Parallel()
	ctx, as := testContext(t), enableLogins(t, connect(t, start(t, 1).Nodes...), "alice")
	alice := as("alice")
	lease := must(alice.Grant(ctx, 1000))(t).ID
	must(alice.Put(ctx, "alice/own", "", clientv3.WithLease(lease)))(t)
	must(alice.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()))(t)
	must(as("root").Put(ctx, "secret", "", clientv3.WithLease(lease)))(t)
	must(alice.TimeToLive(ctx, lease))(t)
	r, err := alice.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())
	wantError(t, "the keys", rpctypes.ErrPermissionDenied, r, err)
}

func TestLockSurvivesAuthEnable(t *testing.T) {
	t.Parallel()
	ctx, anybody := testContext(t), connect(t, start(t, 1).Nodes...)
	lease := must(anybody.Grant(ctx, 1000))(t).ID
	must(anybody.Put(ctx, "alice/lock", "", clientv3.WithLease(lease)))(t)
	as := enableLogins(t, anybody, "alice", "bob")
	must(as("alice").KeepAliveOnce(ctx, lease))(t)
	r, err := as("bob").KeepAliveOnce(ctx, lease)
	wantError(t, "a renewal without the right to its key", rpctypes.ErrPermissionDenied, r, err)
}

func TestWhoeverMayWriteItsKeysMayUseALease(t *testing.T) {
	t.Parallel()
	ctx, as := testContext(t), enableLogins(t, connect(t, start(t, 3).Nodes...), "alice", "bob")
	root, alice, bob := as("root"), as("alice"), as("bob")
	for range 10 { // through all nodes, which may lack the last put
		lease := must(root.Grant(ctx, 1000))(t).ID
		must(alice.Put(ctx, "alice/alive", "", clientv3.WithLease(lease)))(t)
		revoked, err := bob.Revoke(ctx, lease)
		wantError(t, "another user's revocation", rpctypes.ErrPermissionDenied, revoked, err)
		if r := must(alice.KeepAliveOnce(ctx, lease))(t); r.TTL != 1000 {
			t.Errorf("the renewal: %v", r)
		}
		if r := must(alice.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()))(t); len(r.Keys) != 1 {
			t.Errorf("the keys: %v", r)
		}
		must(alice.Revoke(ctx, lease))(t)
		if r := must(alice.Get(ctx, "alice/alive"))(t); r.Count != 0 {
			t.Errorf("after the revocation: %v", r)
		}
	}
}

func TestRuleAgainstEtcdShutsRootOut(t *testing.T) {
	t.Parallel()
	ctx, n := testContext(t), start(t, 1).Nodes[0]
	root := enableLogins(t, connect(t, n))("root")
	ok(t, harness.DialRedis(t, n.Resp), "AUTH pw", "ACL SETUSER root -etcd")
	put, err := root.Put(ctx, "key", "")
	wantError(t, "a put", rpctypes.ErrPermissionDenied, put, err)
	blob, err := must(pb.NewMaintenanceClient(root.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{}))(t).Recv()
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("a snapshot: %d bytes, %v", len(blob.GetBlob()), err)
	}
}

func TestChangeWithoutAPasswordDoesNotLetEverybodyIn(t *testing.T) {
	t.Parallel()
	ctx, anybody := testContext(t), connect(t, start(t, 1).Nodes...)
	root := pb.NewAuthClient(enableLogins(t, anybody, "alice")("root").ActiveConnection())
	for _, hash := range []string{"", "JDJhJDA0JGFiYw=="} {
		if _, err := root.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "alice", HashedPassword: hash}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a change to the hash %q: %v", hash, err)
		}
	}
	r, err := anybody.Authenticate(ctx, "alice", "")
	wantError(t, "an empty password", rpctypes.ErrAuthFailed, r, err)
}

func TestMaintenanceNeedsRootAfterAuthEnable(t *testing.T) {
	t.Parallel()
	ctx, as := testContext(t), enableLogins(t, connect(t, start(t, 1).Nodes...), "alice")
	alice, root, alarm := as("alice"), as("root"), &clientv3.AlarmMember{MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
	must(alice.AlarmList(ctx))(t)
	disarmed, err := alice.AlarmDisarm(ctx, alarm)
	wantError(t, "disarm", rpctypes.ErrPermissionDenied, disarmed, err)
	r, err := alice.Defragment(ctx, alice.Endpoints()[0])
	wantError(t, "defragment", rpctypes.ErrPermissionDenied, r, err)
	must(root.AlarmDisarm(ctx, alarm))(t)
	must(root.Defragment(ctx, root.Endpoints()[0]))(t)
}
