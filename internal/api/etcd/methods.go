package etcd

import (
	"errors"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// method is one call of the API, or a family of calls that are refused. Logins, limits, outages,
// the gateway and the metrics all follow from its row.
type method struct {
	name   string // as gRPC has it; a family's ends where the names of its calls differ
	paths  string // of the gateway, without /v3/, and with spaces between them; a family's is a prefix
	traits trait
	serve  func(*call) error
}

// trait is a fact about a method that call.serve and the protocols act on.
type trait uint8

const (
	// public calls need no login.
	public trait = 1 << iota
	// aboutNode calls run no command, but need the right to use etcd's API.
	aboutNode
	// receivesMany calls have a stream of requests, and sendsMany calls one of responses.
	receivesMany
	sendsMany
	// follows means that the call waits for events in this node's data.
	follows
	// cleansUp means that the commands of the call go on after its client has left.
	cleansUp
	// anyTime calls are answered without a leader, even if the client has asked for one.
	anyTime
)

func (m *method) is(t trait) bool { return m.traits&t != 0 }

// The services.
const (
	kvService          = "/etcdserverpb.KV/"
	leaseService       = "/etcdserverpb.Lease/"
	clusterService     = "/etcdserverpb.Cluster/"
	maintenanceService = "/etcdserverpb.Maintenance/"
	authService        = "/etcdserverpb.Auth/"
	lockService        = "/v3lockpb.Lock/"
	electionService    = "/v3electionpb.Election/"
	healthService      = "/grpc.health.v1.Health/"
)

var methods = []*method{
	{kvService + "Range", "kv/range", 0, (*call).rangeOf},
	{kvService + "Txn", "kv/txn", 0, unary((*call).txn)},
	{kvService + "Put", "kv/put", 0, unary((*call).put)},
	{kvService + "DeleteRange", "kv/deleterange", 0, unary((*call).deleteRange)},
	{kvService + "Compact", "kv/compaction", 0, unary((*call).compact)},
	{kvService + "RangeStream", "", sendsMany, (*call).rangeStream},
	{"/etcdserverpb.Watch/Watch", "watch", receivesMany | sendsMany | follows, (*call).watch},

	{leaseService + "LeaseGrant", "lease/grant", 0, unary((*call).grant)},
	{leaseService + "LeaseRevoke", "lease/revoke kv/lease/revoke", 0, unary((*call).revoke)},
	{leaseService + "LeaseKeepAlive", "lease/keepalive", receivesMany | sendsMany, (*call).keepAlive},
	{leaseService + "LeaseTimeToLive", "lease/timetolive kv/lease/timetolive", 0, unary((*call).timeToLive)},
	{leaseService + "LeaseLeases", "lease/leases kv/lease/leases", 0, unary((*call).leases)},

	{lockService + "Lock", "lock/lock", follows | cleansUp, described("LockRequest", (*call).lock)},
	{lockService + "Unlock", "lock/unlock", 0, described("UnlockRequest", (*call).unlock)},
	{electionService + "Campaign", "election/campaign", follows | cleansUp, described("CampaignRequest", (*call).campaign)},
	{electionService + "Proclaim", "election/proclaim", 0, described("ProclaimRequest", (*call).proclaim)},
	{electionService + "Leader", "election/leader", 0, described("LeaderRequest", (*call).leader)},
	{electionService + "Observe", "election/observe", sendsMany | follows, (*call).observe},
	{electionService + "Resign", "election/resign", 0, described("ResignRequest", (*call).resign)},

	{clusterService + "MemberList", "cluster/member/list", public, unary((*call).memberList)},
	{maintenanceService + "Status", "maintenance/status", aboutNode, unary((*call).status)},
	{maintenanceService + "Alarm", "maintenance/alarm", aboutNode, unary((*call).alarm)},
	{maintenanceService + "Defragment", "maintenance/defragment", aboutNode, unary((*call).defragment)},
	{maintenanceService + "Hash", "maintenance/hash", 0, unary((*call).hash)},
	{maintenanceService + "HashKV", "maintenance/hashkv", 0, unary((*call).hashKV)},
	{maintenanceService + "MoveLeader", "maintenance/transfer-leadership", 0, unary((*call).moveLeader)},
	{maintenanceService + "Snapshot", "maintenance/snapshot", sendsMany, (*call).snapshot},

	{authService + "Authenticate", "auth/authenticate", public, unary((*call).authenticate)},
	{authService + "AuthStatus", "auth/status", public, unary((*call).authStatus)},
	{authService + "AuthEnable", "auth/enable", 0, unary((*call).authEnable)},
	{authService + "AuthDisable", "auth/disable", 0, unary((*call).authDisable)},
	{authService + "UserAdd", "auth/user/add", 0, unary((*call).userAdd)},
	{authService + "UserGet", "auth/user/get", 0, unary((*call).userGet)},
	{authService + "UserList", "auth/user/list", 0, unary((*call).userList)},
	{authService + "UserDelete", "auth/user/delete", 0, unary((*call).userDelete)},
	{authService + "UserChangePassword", "auth/user/changepw", 0, unary((*call).userChangePassword)},
	{authService + "UserGrantRole", "auth/user/grant", 0, unary((*call).userGrantRole)},
	{authService + "UserRevokeRole", "auth/user/revoke", 0, unary((*call).userRevokeRole)},
	{authService + "RoleAdd", "auth/role/add", 0, unary((*call).roleAdd)},
	{authService + "RoleGet", "auth/role/get", 0, unary((*call).roleGet)},
	{authService + "RoleList", "auth/role/list", 0, unary((*call).roleList)},
	{authService + "RoleDelete", "auth/role/delete", 0, unary((*call).roleDelete)},
	{authService + "RoleGrantPermission", "auth/role/grant", 0, unary((*call).roleGrantPermission)},
	{authService + "RoleRevokePermission", "auth/role/revoke", 0, unary((*call).roleRevokePermission)},

	{healthService + "Check", "", public | anyTime, unary((*call).checkHealth)},
	{healthService + "List", "", public | anyTime, unary((*call).listHealth)},
	{healthService + "Watch", "", public | anyTime | sendsMany, (*call).watchHealth},
}

var families = []*method{
	refused(clusterService+"MemberRemove", "cluster/member/remove", `use "raftcask cluster remove"`),
	refused(clusterService, "cluster/", `start a node with "raftcask serve --join", and it becomes a member by itself`),
	refused(maintenanceService+"Downgrade", "maintenance/downgrade", `the earlier version runs as long as "raftcask cluster status" says that the downgrade window is open`),
}

var unknown = refused("unknown", "", "this port has the services of etcd 3.7")

func refused(name, path, advice string) *method {
	return &method{name, path, public | anyTime, func(*call) error { return notOffered(advice) }}
}

func notOffered(advice string) error {
	return status.Error(codes.Unimplemented, "raftcask does not offer this call: "+advice)
}

// methodNamed returns the method with a name of gRPC, such as /etcdserverpb.KV/Range.
func methodNamed(name string) *method {
	for _, m := range methods {
		if m.name == name {
			return m
		}
	}
	for _, m := range families {
		if strings.HasPrefix(name, m.name) {
			return m
		}
	}
	return unknown
}

// methodAt returns the method with a path of the gateway, or nil.
func methodAt(path string) *method {
	version, path, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if !slices.Contains([]string{"v3", "v3beta", "v3alpha"}, version) {
		return nil
	}
	for _, m := range methods {
		for own := range strings.FieldsSeq(m.paths) {
			if own == path {
				return m
			}
		}
	}
	for _, m := range families {
		if strings.HasPrefix(path, m.paths) {
			return m
		}
	}
	return nil
}

// message is a pointer to a message of protobuf.
type message[T any] interface {
	*T
	proto.Message
}

// unary makes a method with one request and one response.
func unary[T any, Request message[T], Response proto.Message](answer func(*call, Request) (Response, error)) func(*call) error {
	return func(c *call) error { return exchange(c, Request(new(T)), answer) }
}

// exchange receives the only request of a call, and sends the answer.
func exchange[Request, Response proto.Message](c *call, request Request, answer func(*call, Request) (Response, error)) error {
	if err := c.receiveOnly(request); err != nil {
		return err
	}
	response, err := answer(c, request)
	if err != nil {
		return err
	}
	c.release() // the wire counts the response from here on
	return c.wire.send(response)
}

// received is a request of a stream, or the reason why no more come.
type received[Request any] struct {
	request Request
	err     error
}

// requestsOf passes the requests of a stream to a channel, so that the call can wait for other
// things too. So many may wait in it as room says. The goroutine ends with the call.
func requestsOf[T any, Request message[T]](c *call, room int) <-chan received[Request] {
	return preparedRequestsOf(c, room, func(Request) {})
}

// preparedRequestsOf is requestsOf, but its goroutine first calls prepare for each request.
func preparedRequestsOf[T any, Request message[T]](c *call, room int, prepare func(Request)) <-chan received[Request] {
	requests := make(chan received[Request], room)
	go func() {
		for {
			r := received[Request]{request: new(T)}
			if _, r.err = c.receive(r.request); r.err == nil {
				prepare(r.request)
			}
			select {
			case requests <- r:
			case <-c.ctx.Done():
				return
			}
			if r.err != nil {
				return
			}
		}
	}()
	return requests
}

func ended(err error) bool { return errors.Is(err, io.EOF) }
