package etcd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestRandomRequestsGetEtcdsAnswers sends the same requests to etcd and to a follower, and compares
// responses, errors and events.
func TestRandomRequestsGetEtcdsAnswers(t *testing.T) {
	t.Parallel()
	compareRandomRequests(t, startEtcd(t), newEtcd{})
}

// TestRandomRequestsGetTheAnswersOfAnOlderEtcd does the same with Debian's etcd, for which many
// programs were written.
func TestRandomRequestsGetTheAnswersOfAnOlderEtcd(t *testing.T) {
	t.Parallel()
	peer := "http://" + harness.FreeAddr(t)
	addr, _ := startMember(t, must(exec.LookPath("etcd"))(t), "default", filepath.Join(t.TempDir(), "data"), peer, "default="+peer)
	compareRandomRequests(t, awaitEtcd(t, addr), oldEtcd{})
}

// differences are those that are intended, because etcd's versions do not agree with each other.
type differences interface {
	skips(method string, request proto.Message) bool
	// erase removes what may differ from a response of either side.
	erase(request, response proto.Message)
	// anyError reports whether the sides may name different faults of a request that both refuse.
	anyError(request proto.Message) bool
}

type newEtcd struct{}

func (newEtcd) skips(string, proto.Message) bool { return false }
func (newEtcd) anyError(proto.Message) bool      { return false }

// erase removes the leases from lists without values. etcd 3.7 mostly leaves them out, but programs
// of older versions need them.
func (newEtcd) erase(request, response proto.Message) {
	eachRange(request, response, func(r *pb.RangeRequest, response *pb.RangeResponse) {
		for _, kv := range response.GetKvs() {
			if r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE {
				kv.Lease = 0
			}
		}
	})
}

type oldEtcd struct{}

func (oldEtcd) skips(method string, request proto.Message) bool {
	switch r := request.(type) {
	case *pb.AuthRoleGrantPermissionRequest: // it accepts ranges that have no keys, so they grant nothing
		key, end := string(r.Perm.Key), string(r.Perm.RangeEnd)
		return key == "" || key == end
	case *pb.AuthRoleGetRequest: // it does not show that root may do everything
		return r.Role == "root"
	case *pb.HashKVRequest: // it refuses the revision of the last compaction
		return r.Revision != 0
	}
	return method == "KV/RangeStream" || method == "Auth/AuthStatus" // it lacks these
}

// anyError is true where a request can have several faults, which old versions check in another
// order.
func (oldEtcd) anyError(request proto.Message) bool {
	put, isPut := request.(*pb.PutRequest)
	_, isTxn := request.(*pb.TxnRequest)
	return isTxn || isPut && put.IgnoreValue && put.Lease != 0
}

// erase removes a field that old versions lack. Keys that a sort finds equal have no promised order,
// so only the field by which they are sorted stays.
func (oldEtcd) erase(request, response proto.Message) {
	if hash, ok := response.(*pb.HashKVResponse); ok {
		hash.HashRevision = 0
	}
	eachRange(request, response, func(r *pb.RangeRequest, response *pb.RangeResponse) {
		for i, kv := range response.GetKvs() {
			response.Kvs[i] = map[pb.RangeRequest_SortTarget]*mvccpb.KeyValue{
				pb.RangeRequest_KEY: kv, pb.RangeRequest_VERSION: {Version: kv.Version}, pb.RangeRequest_VALUE: {Value: kv.Value},
				pb.RangeRequest_CREATE: {CreateRevision: kv.CreateRevision}, pb.RangeRequest_MOD: {ModRevision: kv.ModRevision},
			}[r.SortTarget]
		}
	})
}

// eachRange visits the ranges that a request has run, also those in transactions.
func eachRange(request, response proto.Message, visit func(*pb.RangeRequest, *pb.RangeResponse)) {
	switch r := request.(type) {
	case *pb.RangeRequest:
		visit(r, response.(*pb.RangeResponse))
	case *pb.TxnRequest:
		txn, ops := response.(*pb.TxnResponse), r.GetFailure()
		if txn.GetSucceeded() {
			ops = r.GetSuccess()
		}
		for i, answer := range txn.GetResponses() {
			if inner := ops[i].GetRequestRange(); inner != nil {
				visit(inner, answer.GetResponseRange())
			}
			eachRange(ops[i].GetRequestTxn(), answer.GetResponseTxn(), visit)
		}
	}
}

func compareRandomRequests(t *testing.T, theirs *clientv3.Client, intended differences) {
	ctx, g := testContext(t), &generator{Rand: harness.NewRand(t), revision: 1}
	ours := connect(t, start(t, 3).Follower())
	var watches [][2]clientv3.WatchChan
	failed := 0
	for i := range 1500 {
		if i%300 == 0 { // watches begin before, at and after compactions
			opts := []clientv3.OpOption{clientv3.WithFromKey(), clientv3.WithRev(max(g.compacted+1, g.revision-20))}
			opts = append(opts, [][]clientv3.OpOption{nil, {clientv3.WithFilterPut()}, {clientv3.WithPrevKV()}}[i/300%3]...)
			watches = append(watches, [2]clientv3.WatchChan{theirs.Watch(ctx, "a", opts...), ours.Watch(ctx, "a", opts...)})
		}
		method, request, empty := g.request()
		if intended.skips(method, request) {
			continue
		}
		if _, compacts := request.(*pb.CompactionRequest); compacts { // it would race with the watches
			compareEvents(t, ctx, theirs, ours, watches)
		}
		want, wantErr := invoke(ctx, theirs, method, request, empty)
		got, err := invoke(ctx, ours, method, request, empty)
		intended.erase(request, want)
		intended.erase(request, got)
		if err != nil && wantErr != nil && intended.anyError(request) {
			wantErr = err
		}
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !proto.Equal(got, want) {
			t.Fatalf("request %d, %s %v:\nraftcask: %v, %v\netcd:     %v, %v", i, method, request, got, err, want, wantErr)
		}
		if err != nil {
			failed++
			continue
		}
		g.note(want)
		g.revision = max(g.revision, headerOf(want).GetRevision())
		if compaction, ok := request.(*pb.CompactionRequest); ok {
			g.compacted = compaction.Revision
		}
	}
	compareEvents(t, ctx, theirs, ours, watches)
	if t.Logf("%d requests failed alike; revision %d, compacted %d", failed, g.revision, g.compacted); failed == 0 || failed > 750 || g.compacted == 0 {
		t.Error("the generator misses errors, successes or compactions")
	}
}

func headerOf(m proto.Message) *pb.ResponseHeader {
	return m.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader() //nolint:errcheck // a panic fails the test
}

// invoke returns a response without what must differ.
func invoke(ctx context.Context, c *clientv3.Client, method string, request, empty proto.Message) (proto.Message, error) {
	response := proto.Clone(empty)
	var err error
	if !strings.Contains(method, ".") {
		method = "etcdserverpb." + method
	}
	if method == "etcdserverpb.KV/RangeStream" {
		err = mergeStream(ctx, c.ActiveConnection(), request.(*pb.RangeRequest), response)
	} else {
		err = c.ActiveConnection().Invoke(ctx, "/"+method, request, response, grpc.MaxCallRecvMsgSize(64<<20))
	}
	if h := headerOf(response); h != nil {
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
	}
	switch r := response.(type) {
	case *pb.LeaseTimeToLiveResponse:
		r.TTL = min(r.TTL, 1)
		slices.SortFunc(r.Keys, slices.Compare)
	case *pb.AuthRoleGetResponse:
		slices.SortFunc(r.Perm, func(a, b *authpb.Permission) int {
			return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
		})
	case *pb.HashKVResponse:
		r.Hash, r.CompactRevision = 0, 0 // etcd may repeat what it has noted at a compaction
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return int(a.ID - b.ID) })
	}
	return response, err
}

func mergeStream(ctx context.Context, conn *grpc.ClientConn, r *pb.RangeRequest, into proto.Message) error {
	stream, err := pb.NewKVClient(conn).RangeStream(ctx, r, grpc.MaxCallRecvMsgSize(64<<20))
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(into, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// compareEvents reads each pair of watches up to a deletion that it makes on both sides.
func compareEvents(t *testing.T, ctx context.Context, theirs, ours *clientv3.Client, watches [][2]clientv3.WatchChan) { //nolint:revive // t comes first
	t.Helper()
	var ends [2]int64 // a watch that begins in the past sees earlier such deletions too
	for side, c := range []*clientv3.Client{theirs, ours} {
		must(c.Put(ctx, "~end", ""))(t)
		ends[side] = must(c.Delete(ctx, "~end"))(t).Header.Revision
	}
	for i, pair := range watches {
		var events [2][]*mvccpb.Event
		for side, responses := range pair {
			for n := 0; n == 0 || events[side][n-1].Kv.ModRevision < ends[side]; n = len(events[side]) {
				r, ok := <-responses
				if !ok || r.Err() != nil {
					t.Fatalf("watch %d of side %d has ended: %v", i, side, r.Err())
				}
				events[side] = append(events[side], r.Events...)
			}
		}
		for j, want := range events[0] {
			if j >= len(events[1]) || !proto.Equal(events[1][j], want) {
				t.Fatalf("watch %d, event %d: raftcask has %v, etcd %v", i, j, events[1][min(j, len(events[1])-1)], want)
			}
		}
	}
}

type generator struct {
	*rand.Rand
	revision, compacted int64
	lock                []byte // the key of the lock that it holds
	leader              *v3electionpb.LeaderKey
}

func (g *generator) one(n int) bool { return g.IntN(n) == 0 }

func (g *generator) request() (method string, request, response proto.Message) {
	switch n := g.IntN(135); {
	case n >= 115:
		return g.auth()
	case n >= 102:
		return g.queue()
	case n >= 100:
		return "Maintenance/HashKV", &pb.HashKVRequest{Revision: max(g.past(1), g.compacted)}, &pb.HashKVResponse{} // etcd remembers some compacted ones
	case n < 27:
		return "KV/Put", g.put(), &pb.PutResponse{}
	case n < 50:
		return "KV/Range", g.rangeOf(), &pb.RangeResponse{}
	case n < 55:
		r := g.rangeOf()
		return "KV/RangeStream", &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Limit: max(r.Limit, 0), Revision: r.Revision, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly}, &pb.RangeResponse{}
	case n < 58:
		return "KV/DeleteRange", g.deletion(), &pb.DeleteRangeResponse{}
	case n < 88:
		return "KV/Txn", g.txn(2), &pb.TxnResponse{}
	case n < 90:
		return "KV/Compact", &pb.CompactionRequest{Revision: max(g.revision+4-g.Int64N(40), 1)}, &pb.CompactionResponse{}
	case n < 95:
		return "Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: g.lease(), TTL: []int64{1000, 2000, 1 << 40}[g.IntN(3)]}, &pb.LeaseGrantResponse{}
	case n < 97:
		return "Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: g.lease()}, &pb.LeaseRevokeResponse{}
	case n < 99:
		return "Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.one(2)}, &pb.LeaseTimeToLiveResponse{}
	}
	return "Lease/LeaseLeases", &pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{}
}

// note keeps the generator from asking for a lock that it holds, which would wait.
func (g *generator) note(response proto.Message) {
	switch r := response.(type) {
	case *v3lockpb.LockResponse:
		g.lock = r.Key
	case *v3lockpb.UnlockResponse:
		g.lock = nil
	case *v3electionpb.CampaignResponse:
		g.leader = r.Leader
	case *v3electionpb.ResignResponse:
		g.leader = nil
	}
}

// queue uses names below all other keys.
func (g *generator) queue() (method string, request, response proto.Message) {
	const lock, election = "v3lockpb.Lock/", "v3electionpb.Election/"
	switch n := g.IntN(6); {
	case n < 2 && g.lock == nil:
		return lock + "Lock", &v3lockpb.LockRequest{Name: []byte("L"), Lease: g.lease()}, &v3lockpb.LockResponse{}
	case n < 2:
		return lock + "Unlock", &v3lockpb.UnlockRequest{Key: g.lock}, &v3lockpb.UnlockResponse{}
	case n == 2:
		return election + "Leader", &v3electionpb.LeaderRequest{Name: []byte("E")}, &v3electionpb.LeaderResponse{}
	case n == 3:
		return election + "Proclaim", &v3electionpb.ProclaimRequest{Leader: g.leader, Value: g.value()}, &v3electionpb.ProclaimResponse{}
	case g.leader == nil:
		return election + "Campaign", &v3electionpb.CampaignRequest{Name: []byte("E"), Lease: g.lease(), Value: g.value()}, &v3electionpb.CampaignResponse{}
	}
	return election + "Resign", &v3electionpb.ResignRequest{Leader: g.leader}, &v3electionpb.ResignResponse{}
}

// auth never makes the user root, so logins cannot be enabled.
func (g *generator) auth() (method string, request, response proto.Message) {
	user, role := []string{"ann", "ann", "bob", ""}[g.IntN(4)], []string{"a role", "a role", "root", ""}[g.IntN(4)]
	key, end := []byte([]string{"a", "b", ""}[g.IntN(3)]), []byte([]string{"", "b", "\x00"}[g.IntN(3)])
	if string(key) == "a" { // etcd grants a range twice if another one begins with the same key
		end = []byte("b")
	} else if string(end) == "" {
		end = []byte{0}
	}
	switch g.IntN(17) {
	case 0, 1:
		return "Auth/UserAdd", &pb.AuthUserAddRequest{Name: user, Password: "pw", Options: &authpb.UserAddOptions{NoPassword: g.one(2)}}, &pb.AuthUserAddResponse{}
	case 2:
		return "Auth/UserGet", &pb.AuthUserGetRequest{Name: user}, &pb.AuthUserGetResponse{}
	case 3:
		return "Auth/UserList", &pb.AuthUserListRequest{}, &pb.AuthUserListResponse{}
	case 4:
		return "Auth/UserDelete", &pb.AuthUserDeleteRequest{Name: user}, &pb.AuthUserDeleteResponse{}
	case 5:
		return "Auth/UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: user, Password: "new"}, &pb.AuthUserChangePasswordResponse{}
	case 6:
		return "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: role}, &pb.AuthUserGrantRoleResponse{}
	case 7:
		return "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}, &pb.AuthUserRevokeRoleResponse{}
	case 8, 9:
		return "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: role}, &pb.AuthRoleAddResponse{}
	case 10:
		return "Auth/RoleGet", &pb.AuthRoleGetRequest{Role: role}, &pb.AuthRoleGetResponse{}
	case 11:
		return "Auth/RoleList", &pb.AuthRoleListRequest{}, &pb.AuthRoleListResponse{}
	case 12:
		return "Auth/RoleDelete", &pb.AuthRoleDeleteRequest{Role: role}, &pb.AuthRoleDeleteResponse{}
	case 13, 14:
		permission := &authpb.Permission{PermType: authpb.Permission_Type(g.IntN(3)), Key: key, RangeEnd: end}
		return "Auth/RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission}, &pb.AuthRoleGrantPermissionResponse{}
	case 15:
		return "Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end}, &pb.AuthRoleRevokePermissionResponse{}
	}
	if g.one(2) {
		return "Auth/AuthStatus", &pb.AuthStatusRequest{}, &pb.AuthStatusResponse{}
	}
	return "Auth/AuthEnable", &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{}
}

func (g *generator) lease() int64 { return []int64{1, 2, -3}[g.IntN(3)] }

func (g *generator) key() []byte {
	if g.one(200) {
		return nil
	}
	return []byte(string("abcdef"[g.IntN(6)]) + []string{"", "\x00", "/1", "/2", "/3", "\xff"}[g.IntN(6)])
}

func (g *generator) end(single int) []byte {
	switch {
	case g.IntN(10) < single:
		return nil
	case g.one(4):
		return []byte{0}
	}
	return g.key()
}

func (g *generator) value() []byte { return []byte(strings.Repeat("v", g.IntN(4))) }

// past returns a revision near the compacted or the present one, or 0.
func (g *generator) past(rarely int) int64 {
	if !g.one(rarely) {
		return 0
	}
	return max(g.compacted-1+g.Int64N(g.revision-g.compacted+3), 0)
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.one(2), IgnoreValue: g.one(30), IgnoreLease: g.one(30)}
	if g.one(5) {
		r.Lease = g.lease()
	}
	return r
}

func (g *generator) rangeOf() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key: g.key(), RangeEnd: g.end(2), Revision: g.past(2), Limit: []int64{0, 0, 1, 3, 17, -1}[g.IntN(6)], KeysOnly: g.one(4), CountOnly: g.one(8),
		MinModRevision: g.past(8), MaxModRevision: g.past(8), MinCreateRevision: g.past(8), MaxCreateRevision: g.past(8),
	}
	if g.one(2) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.IntN(3)), pb.RangeRequest_SortTarget(g.IntN(5))
	}
	return r
}

func (g *generator) deletion() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), RangeEnd: g.end(8), PrevKv: g.one(2)}
	if string(r.RangeEnd) == "\x00" { // etcd lets a transaction put such a key too, and then fails in its own ways
		r.RangeEnd = []byte("z")
	}
	return r
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{Success: g.ops(depth), Failure: g.ops(depth)}
	for range g.IntN(3) {
		c := &pb.Compare{Key: g.key(), RangeEnd: g.end(8), Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5))}
		switch c.Target {
		case pb.Compare_VERSION:
			c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4)}
		case pb.Compare_CREATE:
			c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.past(2)}
		case pb.Compare_MOD:
			c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.past(2)}
		case pb.Compare_VALUE:
			c.TargetUnion = &pb.Compare_Value{Value: g.value()}
		case pb.Compare_LEASE:
			c.TargetUnion = &pb.Compare_Lease{Lease: g.Int64N(3)}
		}
		r.Compare = append(r.Compare, c)
	}
	return r
}

func (g *generator) ops(depth int) (ops []*pb.RequestOp) {
	for range g.IntN(4) {
		op := &pb.RequestOp{}
		switch n := g.IntN(10); {
		case n < 4:
			op.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case n < 5 && depth == 2: // in a nested transaction, etcd may miss that it meets a put
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deletion()}
		case n < 7 && depth > 0:
			op.Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
		default:
			op.Request = &pb.RequestOp_RequestRange{RequestRange: g.rangeOf()}
		}
		ops = append(ops, op)
	}
	return ops
}
