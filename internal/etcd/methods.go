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

// method is one call of the API, or a family of calls that are refused.
type method struct {
	name    string   // without its package; a family's ends where the names of its calls differ
	paths   []string // of the gateway, without /v3/; a family's are prefixes
	serve   func(*call) error
	streams bool
	public  bool // it needs no login
}

var methods = []*method{
	{name: "KV/Range", paths: []string{"kv/range"}, serve: unary((*call).rangeOf)},
	{name: "KV/Txn", paths: []string{"kv/txn"}, serve: unary((*call).txn)},
	{name: "KV/Put", paths: []string{"kv/put"}, serve: unary((*call).put)},
	{name: "KV/DeleteRange", paths: []string{"kv/deleterange"}, serve: unary((*call).deleteRange)},
	{name: "KV/Compact", paths: []string{"kv/compaction"}, serve: unary((*call).compact)},
	{name: "KV/RangeStream", serve: (*call).rangeStream, streams: true},
	{name: "Watch/Watch", paths: []string{"watch"}, serve: (*call).watch, streams: true},
	{name: "Lease/LeaseGrant", paths: []string{"lease/grant"}, serve: unary((*call).grant)},
	{name: "Lease/LeaseRevoke", paths: []string{"lease/revoke", "kv/lease/revoke"}, serve: unary((*call).revoke)},
	{name: "Lease/LeaseKeepAlive", paths: []string{"lease/keepalive"}, serve: (*call).keepAlive, streams: true},
	{name: "Lease/LeaseTimeToLive", paths: []string{"lease/timetolive", "kv/lease/timetolive"}, serve: unary((*call).timeToLive)},
	{name: "Lease/LeaseLeases", paths: []string{"lease/leases", "kv/lease/leases"}, serve: unary((*call).leases)},
	{name: "Cluster/MemberList", paths: []string{"cluster/member/list"}, serve: unary((*call).memberList), public: true},
	{name: "Maintenance/Status", paths: []string{"maintenance/status"}, serve: unary((*call).status)},
	{name: "Maintenance/Alarm", paths: []string{"maintenance/alarm"}, serve: unary((*call).alarm)},
	{name: "Maintenance/Defragment", paths: []string{"maintenance/defragment"}, serve: unary((*call).defragment)},
	{name: "Auth/Authenticate", paths: []string{"auth/authenticate"}, serve: unary((*call).authenticate), public: true},
	{name: "Auth/AuthStatus", paths: []string{"auth/status"}, serve: unary((*call).authStatus), public: true},
}

var families = []*method{
	refused("Cluster/MemberRemove", "cluster/member/remove", `use "raftcask cluster remove"`),
	refused("Cluster/", "cluster/", `start a node with "raftcask serve --join", and it becomes a member by itself`),
	refused("Maintenance/Snapshot", "maintenance/snapshot", `use "raftcask backup"`),
	refused("Maintenance/Hash", "maintenance/hash", `use "raftcask do RAFTCASK DIGEST"`),
	refused("Maintenance/MoveLeader", "maintenance/transfer-leadership", `use "raftcask cluster transfer"`),
	refused("Maintenance/Downgrade", "maintenance/downgrade", `use "raftcask serve --max-level" to keep the way back open`),
	refused("Auth/", "auth/", `use ACL SETUSER, for example with "raftcask do ACL SETUSER app on '>password' +etcd '~/app/*'"`),
	refused("Lock/", "lock/", `use the locks of etcd's client libraries, "etcdctl lock" or "raftcask lock"`),
	refused("Election/", "election/", `use the elections of etcd's client libraries, or "etcdctl elect"`),
}

var unknown = refused("unknown", "", "this port has the services KV, Watch and Lease")

func refused(name, path, advice string) *method {
	err := status.Error(codes.Unimplemented, "raftcask does not offer this call: "+advice)
	return &method{name: name, paths: []string{path}, serve: func(*call) error { return err }, public: true}
}

// methodNamed returns the method with a name of gRPC, such as /etcdserverpb.KV/Range.
func methodNamed(full string) *method {
	pkg, name, _ := strings.Cut(full, ".")
	for _, m := range methods {
		if m.name == name && pkg == "/etcdserverpb" {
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

func methodByPath(path string) *method {
	for _, m := range methods {
		if slices.Contains(m.paths, path) {
			return m
		}
	}
	for _, m := range families {
		if strings.HasPrefix(path, m.paths[0]) {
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
	return func(c *call) error {
		request := Request(new(T))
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
}

// received is a request of a stream, or the reason why no more come.
type received[Request any] struct {
	request Request
	err     error
}

// requestsOf passes the requests of a stream to a channel, so that the call can wait for other
// things too. So many may wait in it as room says. The goroutine ends with the call.
func requestsOf[T any, Request message[T]](c *call, room int) <-chan received[Request] {
	requests := make(chan received[Request], room)
	go func() {
		for {
			r := received[Request]{request: new(T)}
			_, r.err = c.receive(r.request)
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
