package world

// An administrator gives a user of etcd's port a right and takes it away, and the user tries it
// out. "auth enable" would shut the other programs out, so the user comes from ACL SETUSER: its
// logins count without that.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// rightsTrial is the life of one user and one role, which have the same name. It ends at the first
// call without an answer, because that call may take effect at any later time.
type rightsTrial struct {
	*program
	name     string
	key, end []byte // the keys of the role
	admin    pb.AuthClient
	// conn goes to another node than admin. It never connects again, because a node that has
	// restarted may know less.
	conn etcdConn
	user context.Context // has the token
}

func tryEtcdRights(p *program) {
	n := 0
	p.repeat(10*time.Second, func() {
		n++
		var dialed atomic.Bool
		name, admin := "tenant"+strconv.Itoa(n), dialGRPC(p.net.asOperator(), p.anyMachine())
		t := &rightsTrial{program: p, name: name, key: []byte(name + "/"), end: []byte(name + "0"), admin: pb.NewAuthClient(admin)}
		t.conn = dialGRPC(p.net.asOperator(), p.anyMachine(), grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			if dialed.Swap(true) {
				return nil, net.ErrClosed
			}
			return p.net.process.Dial(ctx, addr)
		}))
		defer all(admin.close, t.conn.close)()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		var err error
		for _, step := range []func(context.Context) error{t.create, t.logIn, t.grant, t.revoke, t.remove} {
			if time.Sleep(upTo(time.Second)); err == nil && !p.ending.Load() {
				err = step(ctx)
			}
		}
		p.say("%s at %s: %v", name, t.conn.to.name, err)
	})
}

func (t *rightsTrial) create(ctx context.Context) error {
	_, err := timed(ctx, t.admin.RoleAdd, &pb.AuthRoleAddRequest{Name: t.name})
	if err == nil {
		_, err = t.ask(t.anyMachine(), "ACL", "SETUSER", t.name, "on", "nopass")
	}
	if err == nil {
		_, err = timed(ctx, t.admin.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: t.name, Role: t.name})
	}
	if err != nil {
		return err
	}
	return t.awaitRoles(ctx, 1)
}

// logIn uses a password only now and then, because each node takes long to check one.
func (t *rightsTrial) logIn(ctx context.Context) error {
	auth := pb.NewAuthClient(t.conn)
	if oneIn(8) {
		if _, err := timed(ctx, t.admin.UserChangePassword, &pb.AuthUserChangePasswordRequest{Name: t.name, Password: "right"}); err != nil {
			return err
		}
		if err := t.permit(ctx, authpb.Permission_READ); err != nil { // the node has the password once it shows this
			return err
		}
		_, err := timed(ctx, auth.Authenticate, &pb.AuthenticateRequest{Name: t.name, Password: "wrong"})
		if err := t.expect("a login with a wrong password", false, err); err != nil {
			return err
		}
	}
	login, err := timed(ctx, auth.Authenticate, &pb.AuthenticateRequest{Name: t.name, Password: "right"})
	t.user = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, login.GetToken())
	return t.expect("a login", true, err)
}

func (t *rightsTrial) grant(ctx context.Context) error {
	for _, access := range []authpb.Permission_Type{authpb.Permission_WRITE, authpb.Permission_READ, authpb.Permission_READWRITE} {
		if err := t.permit(ctx, access); err != nil {
			return err
		}
		if err := t.tryKeys(access != authpb.Permission_WRITE, access != authpb.Permission_READ); err != nil {
			return err
		}
	}
	return nil
}

func (t *rightsTrial) permit(ctx context.Context, access authpb.Permission_Type) error {
	permission := &authpb.Permission{PermType: access, Key: t.key, RangeEnd: t.end}
	if _, err := timed(ctx, t.admin.RoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: t.name, Perm: permission}); err != nil {
		return err
	}
	return t.awaitPermissions(ctx, access)
}

// revoke takes the right away while the user watches. The watch must end before the next event.
func (t *rightsTrial) revoke(ctx context.Context) error {
	stream, err := pb.NewWatchClient(t.conn).Watch(t.user)
	if err != nil {
		return err
	}
	if _, err = firstOf(stream, creation(&pb.WatchCreateRequest{Key: t.key, RangeEnd: t.end})); err != nil {
		return err
	}
	shown := func() error { return t.awaitRoles(ctx, 0) }
	if oneIn(2) {
		_, err = timed(ctx, t.admin.UserRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: t.name, Role: t.name})
	} else {
		_, err = timed(ctx, t.admin.RoleRevokePermission, &pb.AuthRoleRevokePermissionRequest{Role: t.name, Key: t.key, RangeEnd: t.end})
		shown = func() error { return t.awaitPermissions(ctx) }
	}
	if err == nil {
		_, err = timed(ctx, pb.NewKVClient(t.conn).Put, &pb.PutRequest{Key: t.key, Value: []byte("secret")})
	}
	for r := (&pb.WatchResponse{}); err == nil && !r.Canceled; {
		r, err = stream.Recv()
		for _, e := range r.GetEvents() {
			if len(e.Kv.Value) > 0 {
				t.object(rightsHold, "%s has sent %s an event from after the end of its right", t.conn.to.name, t.name)
				return errors.New("the watch goes on")
			}
		}
	}
	if err == nil {
		t.checked(rightsHold)
		err = shown()
	}
	if err != nil {
		return err
	}
	return t.tryKeys(false, false)
}

func (t *rightsTrial) remove(ctx context.Context) error {
	_, err := timed(ctx, t.admin.UserDelete, &pb.AuthUserDeleteRequest{Name: t.name})
	if err == nil {
		_, err = timed(ctx, t.admin.RoleDelete, &pb.AuthRoleDeleteRequest{Role: t.name})
	}
	if err != nil {
		return err
	}
	auth := pb.NewAuthClient(t.conn)
	if err := awaitShown(func() (bool, error) {
		roles, err := timed(ctx, auth.RoleList, &pb.AuthRoleListRequest{})
		return !slices.Contains(roles.GetRoles(), t.name), err
	}); err != nil {
		return err
	}
	if users, err := timed(ctx, auth.UserList, &pb.AuthUserListRequest{}); err == nil && slices.Contains(users.Users, t.name) {
		t.object(rightsHold, "%s still lists the user %s", t.conn.to.name, t.name)
	}
	_, err = timed(t.user, pb.NewKVClient(t.conn).Range, &pb.RangeRequest{Key: t.key})
	return t.expect("a read by a deleted user", false, err)
}

// awaitShown waits until the user's node shows a change.
func awaitShown(shows func() (bool, error)) error {
	return poll(2*time.Second, func() error {
		if ok, err := shows(); err != nil || ok {
			return err
		}
		return errors.New("the node does not show the change")
	})
}

func (t *rightsTrial) awaitRoles(ctx context.Context, n int) error {
	return awaitShown(func() (bool, error) {
		user, err := timed(ctx, pb.NewAuthClient(t.conn).UserGet, &pb.AuthUserGetRequest{Name: t.name})
		return len(user.GetRoles()) == n, err
	})
}

func (t *rightsTrial) awaitPermissions(ctx context.Context, want ...authpb.Permission_Type) error {
	return awaitShown(func() (bool, error) {
		role, err := timed(ctx, pb.NewAuthClient(t.conn).RoleGet, &pb.AuthRoleGetRequest{Role: t.name})
		return slices.EqualFunc(role.GetPerm(), want, func(p *authpb.Permission, access authpb.Permission_Type) bool { return p.PermType == access }), err
	})
}

// tryKeys tries what the user may do, and what it may not.
func (t *rightsTrial) tryKeys(reads, writes bool) error {
	kv := pb.NewKVClient(t.conn)
	_, read := timed(t.user, kv.Range, &pb.RangeRequest{Key: t.key, RangeEnd: t.end, Serializable: oneIn(2)})
	_, beyond := timed(t.user, kv.Range, &pb.RangeRequest{Key: t.key, RangeEnd: append(slices.Clone(t.end), 0)})
	_, put := timed(t.user, kv.Put, &pb.PutRequest{Key: t.key})
	_, swap := timed(t.user, kv.DeleteRange, &pb.DeleteRangeRequest{Key: t.key, RangeEnd: t.end, PrevKv: true})
	_, compared := timed(t.user, kv.Txn, &pb.TxnRequest{Compare: []*pb.Compare{{Key: t.key}}})
	_, managed := timed(t.user, pb.NewAuthClient(t.conn).UserAdd, &pb.AuthUserAddRequest{Name: "intruder", Options: &authpb.UserAddOptions{NoPassword: true}})
	return errors.Join(t.expect("a read", reads, read), t.expect("a read beyond its keys", false, beyond), t.expect("a put", writes, put),
		t.expect("a deletion with prev_kv", reads && writes, swap), t.expect("a comparison", reads, compared), t.expect("a new user", false, managed))
}

// expect checks the outcome of a call. It returns an error if the node has given no answer.
func (t *rightsTrial) expect(what string, allowed bool, err error) error {
	refused := status.Code(err) == codes.PermissionDenied || status.Code(err) == codes.Unauthenticated || errors.Is(err, rpctypes.ErrGRPCAuthFailed)
	if err != nil && !refused {
		return fmt.Errorf("%s: %w", what, err)
	}
	if t.checked(rightsHold); refused == allowed {
		t.object(rightsHold, "%s shows the rights of %s, and answers %s with: %v", t.conn.to.name, t.name, what, err)
	}
	return nil
}
