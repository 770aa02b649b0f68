package etcd

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

func (c *call) grant(r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	id := r.ID
	if id == 0 {
		id = 1 + rand.Int64N(math.MaxInt64)
	}
	result, err := c.do(linearizable, &mvcc.Request{Verb: mvcc.Grant, Lease: id, TTL: r.TTL})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: c.header(result.Revision), ID: id, TTL: result.TTL}, nil
}

// onLeases runs a request on leases. All count as the user's own if the user may use all keys.
func (c *call) onLeases(mode dispatch.Mode, r mvcc.Request) (*mvcc.Result, error) {
	if err := c.logIn(); err != nil {
		return nil, err
	}
	r.AnyOwner = true
	r.AnyOwner = c.may(&r)
	return c.do(mode, &r)
}

func (c *call) revoke(r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	revoke := mvcc.Request{Verb: mvcc.Revoke, Lease: r.ID, Left: 1}
	result, err := c.onLeases(linearizable, revoke)
	for err == nil && result.More {
		if result, err = c.onLeases(linearizable, revoke); errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) { // the leader has taken the last step
			result, err = c.do(linearizable, &mvcc.Request{Verb: mvcc.Status})
		}
	}
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: c.header(result.Revision)}, nil
}

func (c *call) timeToLive(r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	result, err := c.onLeases(linearizable, mvcc.Request{Verb: mvcc.TimeToLive, Lease: r.ID, WithKeys: r.Keys})
	if err != nil {
		return nil, err
	}
	out := &pb.LeaseTimeToLiveResponse{Header: c.header(result.Revision), ID: r.ID, TTL: result.TTL, GrantedTTL: result.GrantedTTL}
	readsAll := len(result.KVs) > 0 && c.may(&mvcc.Request{Span: mvcc.All()})
	for i := range result.KVs {
		if !readsAll && !c.may(&mvcc.Request{Span: mvcc.Span{Key: result.KVs[i].Key}}) {
			return nil, rpctypes.ErrGRPCPermissionDenied
		}
		out.Keys = append(out.Keys, result.KVs[i].Key)
	}
	return out, nil
}

func (c *call) leases(*pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	result, err := c.onLeases(c.modeOf(!c.freshen() && c.survives()), mvcc.Request{Verb: mvcc.Leases})
	if err != nil {
		return nil, err
	}
	out := &pb.LeaseLeasesResponse{Header: c.header(result.Revision)}
	for _, id := range result.Leases {
		out.Leases = append(out.Leases, &pb.LeaseStatus{ID: id})
	}
	return out, nil
}

// maxRenewals limits the renewals of one stream that run together.
const maxRenewals = 1024

// keepAlive renews together all leases that wait. A client sends those of all its leases on one
// stream, and one sync for each would let them end.
//
// As in etcd, a lease that the user may not renew ends the stream. That happens only after a pause,
// so that the client's other leases do not end with it.
func (c *call) keepAlive() error {
	c.session.client.FailFast = false // the time of the leases says how long a renewal waits
	requests := requestsOf[pb.LeaseKeepAliveRequest](c, maxRenewals)
	var shortest time.Duration
	var denied <-chan time.Time
	for {
		var r received[*pb.LeaseKeepAliveRequest]
		select {
		case r = <-requests:
		case <-denied:
			return rpctypes.ErrGRPCPermissionDenied
		case <-c.ctx.Done():
			return status.FromContextError(c.ctx.Err()).Err()
		case <-c.server.closing:
			return rpctypes.ErrGRPCStopped
		}
		var renewals []mvcc.Request
		for ; r.err == nil; r = <-requests {
			if renewals = append(renewals, mvcc.Request{Verb: mvcc.Renew, Lease: r.request.ID}); len(requests) == 0 || len(renewals) == maxRenewals {
				break
			}
		}
		switch err := c.renew(renewals, &shortest); {
		case errors.Is(err, rpctypes.ErrGRPCPermissionDenied):
			if denied == nil {
				denied = time.After(retryPause)
			}
		case err != nil:
			return err
		}
		switch {
		case r.err == nil:
		case denied != nil:
			return rpctypes.ErrGRPCPermissionDenied
		case ended(r.err):
			return nil
		default:
			return r.err
		}
	}
}

// errRenewElsewhere makes a client open its stream again, at its next endpoint. "No leader" would
// also make etcd's Go client give up the leases for which it was told to require a leader.
var errRenewElsewhere = status.Error(codes.Unavailable, "raftcask: this node reaches no leader in time; renew the lease at another node")

// renew answers renewals. It keeps the shortest time to live on the stream, which is 0 at first.
func (c *call) renew(renewals []mvcc.Request, shortest *time.Duration) error {
	if len(renewals) == 0 {
		return nil
	}
	defer c.release()
	note := func(ttl time.Duration) {
		if ttl > 0 && (*shortest == 0 || ttl < *shortest) {
			*shortest = ttl
		}
	}
	alone := func(i int) [][]byte {
		return command.EtcdArgs(&mvcc.Request{Verb: mvcc.Renew, Then: renewals[i : i+1]})
	}
	if *shortest == 0 {
		note(c.session.client.LeaseTime(alone(0)))
	}
	result, err := c.onLeases(dispatch.RenewalMode(*shortest), mvcc.Request{Verb: mvcc.Renew, Then: renewals})
	if errors.Is(err, rpctypes.ErrGRPCNoLeader) || errors.Is(err, rpctypes.ErrGRPCTimeout) {
		return errRenewElsewhere
	}
	var denied error
	for i := 0; err == nil && i < len(renewals); i++ {
		ttl := result.Results[i].TTL
		if ttl == 0 && !c.session.client.MayRenew(alone(i)) {
			denied = rpctypes.ErrGRPCPermissionDenied
			continue
		}
		note(time.Duration(ttl) * time.Second)
		err = c.wire.send(&pb.LeaseKeepAliveResponse{Header: c.header(result.Revision), ID: renewals[i].Lease, TTL: ttl})
	}
	return cmp.Or(err, denied)
}
