package etcd

// etcd's users are those of the cluster, and package acl keeps their roles. Each change becomes the
// command ETCD AUTH.

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/command/acl"
)

func arguments(words ...string) [][]byte {
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	return args
}

func (c *call) mayManage(scope string) bool {
	return c.session.client.May(arguments("ETCD", "AUTH", scope, "ENABLE"))
}

// manage changes users or roles, and returns the header for the response.
func (c *call) manage(change ...string) (*pb.ResponseHeader, error) {
	if err := c.learnUsers(); err != nil {
		return nil, err
	}
	scope := acl.ScopeEtcd
	if c.mayManage(acl.ScopeAll) {
		scope = acl.ScopeAll
	}
	reply, err := c.command(linearizable, arguments(append([]string{"ETCD", "AUTH", scope}, change...)...))
	if err == nil && reply.IsErr() {
		err = errorOf(&reply)
	}
	return c.localHeader(), err
}

// learnUsers makes a script see what it has just changed through another node.
func (c *call) learnUsers() error {
	c.freshen()
	return c.logIn()
}

// users returns the users and roles to a user who manages them, or for whom own holds.
func (c *call) users(own func(auth acl.Etcd, user string) bool) (auth acl.Etcd, err error) {
	if err := c.learnUsers(); err != nil {
		return auth, err
	}
	if auth = c.session.client.Etcd(); !c.mayManage(acl.ScopeEtcd) && (own == nil || !own(auth, c.session.client.User())) {
		return auth, rpctypes.ErrGRPCPermissionDenied
	}
	return auth, nil
}

func (c *call) authStatus(*pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	header := c.header(0) // for an unauthenticated client
	if c.learnUsers() == nil {
		header = c.localHeader()
	}
	auth := c.session.client.Etcd()
	return &pb.AuthStatusResponse{Header: header, Enabled: auth.Required(), AuthRevision: auth.Revision()}, nil
}

func (c *call) authEnable(*pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	header, err := c.manage("ENABLE")
	return &pb.AuthEnableResponse{Header: header}, err
}

func (c *call) authDisable(*pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	header, err := c.manage("DISABLE")
	return &pb.AuthDisableResponse{Header: header}, err
}

func (c *call) userAdd(r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	password := ">" + r.Password
	if r.GetOptions().GetNoPassword() {
		password = ""
	}
	header, err := c.manage("ADDUSER", r.Name, password)
	return &pb.AuthUserAddResponse{Header: header}, err
}

func (c *call) userDelete(r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	header, err := c.manage("DELUSER", r.Name)
	return &pb.AuthUserDeleteResponse{Header: header}, err
}

func (c *call) userChangePassword(r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if r.Password == "" { // etcd would store the field hashedPassword, and so never accept an empty one
		return nil, status.Error(codes.InvalidArgument, "raftcask: the new password is empty, and hashed ones are not accepted")
	}
	header, err := c.manage("PASSWORD", r.Name, ">"+r.Password)
	return &pb.AuthUserChangePasswordResponse{Header: header}, err
}

func (c *call) userGrantRole(r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	header, err := c.manage("GRANT", r.User, r.Role)
	return &pb.AuthUserGrantRoleResponse{Header: header}, err
}

func (c *call) userRevokeRole(r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	header, err := c.manage("REVOKE", r.Name, r.Role)
	return &pb.AuthUserRevokeRoleResponse{Header: header}, err
}

func (c *call) roleAdd(r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	header, err := c.manage("ADDROLE", r.Name)
	return &pb.AuthRoleAddResponse{Header: header}, err
}

func (c *call) roleDelete(r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	header, err := c.manage("DELROLE", r.Role)
	return &pb.AuthRoleDeleteResponse{Header: header}, err
}

func (c *call) roleGrantPermission(r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	if r.Perm == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}
	header, err := c.manage("PERMIT", r.Name, string(r.Perm.Key), string(r.Perm.RangeEnd), r.Perm.PermType.String())
	return &pb.AuthRoleGrantPermissionResponse{Header: header}, err
}

func (c *call) roleRevokePermission(r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	header, err := c.manage("FORBID", r.Role, string(r.Key), string(r.RangeEnd))
	return &pb.AuthRoleRevokePermissionResponse{Header: header}, err
}

func (c *call) userList(*pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	auth, err := c.users(nil)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: c.localHeader(), Users: auth.UserNames()}, nil
}

func (c *call) roleList(*pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	auth, err := c.users(nil)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleListResponse{Header: c.localHeader(), Roles: auth.RoleNames()}, nil
}

func (c *call) userGet(r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	auth, err := c.users(func(_ acl.Etcd, user string) bool { return user == r.Name })
	if err != nil {
		return nil, err
	}
	roles, exists := auth.RolesOf(r.Name)
	if !exists {
		return nil, rpctypes.ErrGRPCUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: c.localHeader(), Roles: roles}, nil
}

func (c *call) roleGet(r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	auth, err := c.users(func(auth acl.Etcd, user string) bool {
		roles, _ := auth.RolesOf(user)
		return slices.Contains(roles, r.Role)
	})
	if err != nil {
		return nil, err
	}
	permissions, exists := auth.Permissions(r.Role)
	if !exists {
		return nil, rpctypes.ErrGRPCRoleNotFound
	}
	out := &pb.AuthRoleGetResponse{Header: c.localHeader()}
	for _, p := range permissions {
		out.Perm = append(out.Perm, &authpb.Permission{PermType: authpb.Permission_Type(authpb.Permission_Type_value[p.Access]), Key: []byte(p.Key), RangeEnd: []byte(p.End)})
	}
	return out, nil
}
