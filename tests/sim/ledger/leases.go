package ledger

import (
	"bytes"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// lease is what all calls together say about a lease. Clients choose its id, and grant it once.
type lease struct {
	ttl     int64
	granted time.Time // when the grant was acknowledged
	renewed time.Time // when the last successful grant or renewal began
	revoked time.Time // when the first revocation began
	gone    time.Time // when the first answer arrived that shows its end
}

func (l *Ledger) gatherLeases() map[int64]*lease {
	leases := map[int64]*lease{}
	for _, c := range l.calls {
		r, ok := c.request.(interface{ GetID() int64 })
		if !ok {
			continue
		}
		if leases[r.GetID()] == nil {
			leases[r.GetID()] = &lease{}
		}
		x := leases[r.GetID()]
		switch r := c.request.(type) {
		case *pb.LeaseGrantRequest:
			if x.ttl = r.TTL; c.response != nil {
				x.granted, x.renewed = c.ended, c.began
			}
		case *pb.LeaseKeepAliveRequest:
			if c.response != nil && !c.missesLease() {
				x.renewed = c.began
			}
		case *pb.LeaseRevokeRequest:
			if x.revoked.IsZero() {
				x.revoked = c.began
			}
		}
		if _, revoked := c.response.(*pb.LeaseRevokeResponse); (revoked || c.missesLease()) && before(x.granted, c.began) && !before(x.gone, c.ended) {
			x.gone = c.ended
		}
	}
	return leases
}

// missesLease reports whether the outcome says that the lease does not exist.
func (c *call) missesLease() bool {
	switch r := c.response.(type) {
	case *pb.LeaseKeepAliveResponse:
		return r.TTL <= 0
	case *pb.LeaseTimeToLiveResponse:
		return r.TTL < 0
	}
	return errors.Is(c.err, rpctypes.ErrGRPCLeaseNotFound)
}

func (x *lease) endedBefore(c *call) bool { return x != nil && before(x.gone, c.began) }

// mayHaveEnded reports whether a lease was revoked by a time, or had lived long enough.
func (a *audit) mayHaveEnded(x *lease, by time.Time) bool {
	return x == nil || !x.revoked.IsZero() && !x.revoked.After(by) || by.Sub(x.renewed) >= time.Duration(x.ttl)*time.Second-a.LeaseSlack
}

// mayLack reports whether a call may find a lease missing.
func (a *audit) mayLack(id int64, c *call) bool {
	x := a.leases[id]
	return a.mayHaveEnded(x, c.ended) || !before(x.granted, c.began)
}

// endsLease reports whether a step deletes exactly the keys of a lease that may have ended.
func (a *audit) endsLease(s step) bool {
	keys, _ := a.keysAt(s.revision - 1)
	id := keys.Find(s.events[0].Kv.Key).GetLease()
	return id != 0 && sameEvents(s.events, deletions(keys.of(id), s.revision)) && a.mayHaveEnded(a.leases[id], s.seen)
}

func (a *audit) checkLease(c *call) {
	a.Checked++
	if list, ok := c.response.(*pb.LeaseLeasesResponse); ok {
		for id, x := range a.leases {
			listed := slices.ContainsFunc(list.Leases, func(s *pb.LeaseStatus) bool { return s.ID == id })
			if listed && x.endedBefore(c) || !listed && !a.mayLack(id, c) {
				a.object("%v, which is wrong about lease %d", c, id)
			}
		}
		return
	}
	r, ok := c.request.(interface{ GetID() int64 })
	if !ok || c.err != nil && !c.missesLease() {
		a.object("%v", c)
		return
	}
	x := a.leases[r.GetID()]
	keys, known := a.keysAt(c.revision())
	keys = keys.of(r.GetID())
	_, revoked := c.response.(*pb.LeaseRevokeResponse)
	switch {
	case c.missesLease() && !a.mayLack(r.GetID(), c):
		a.object("%v, although the lease of %d s was renewed at %s", c, x.ttl, x.renewed.Format(clock))
	case !c.missesLease() && x.endedBefore(c):
		a.object("%v after the end of the lease", c)
	case c.response == nil || !known:
	case revoked || c.missesLease():
		if len(keys) > 0 {
			a.object("%v, but the lease has the keys %v", c, keys)
		}
	case !describes(c, x, keys):
		a.object("%v about a lease of %d s with the keys %v", c, x.ttl, keys)
	}
}

// describes reports whether an answer about a living lease has its time and its keys.
func describes(c *call, x *lease, keys Keys) bool {
	if r, ok := c.response.(*pb.LeaseTimeToLiveResponse); ok {
		if request, _ := c.request.(*pb.LeaseTimeToLiveRequest); !request.GetKeys() {
			keys = nil
		}
		return r.GrantedTTL == x.ttl && r.TTL <= x.ttl &&
			slices.EqualFunc(keys, slices.SortedFunc(slices.Values(r.Keys), bytes.Compare), func(kv *mvccpb.KeyValue, key []byte) bool { return bytes.Equal(kv.Key, key) })
	}
	r, ok := c.response.(interface{ GetTTL() int64 })
	return ok && r.GetTTL() == x.ttl
}
