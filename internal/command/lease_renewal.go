package command

// This file tells a node which calls renew or end leases, before it passes them on.

import (
	"bytes"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Larger calls do not count as renewals, because renewals go before all other writes.
const (
	maxHolderBytes  = 1 << 10  // the value of a lock
	maxRenewalBytes = 32 << 10 // a request with about a thousand of etcd's leases
)

// OnlyRenew reports whether each call renews leases or a lock, and does nothing else. A lock is
// renewed by SET key holder IFEQ holder PX milliseconds, with the options in either order.
func OnlyRenew(calls []Call) bool {
	for i := range calls {
		if !calls[i].renews() {
			return false
		}
	}
	return len(calls) > 0
}

func (c *Call) renews() bool {
	switch args := c.Args; c.Spec.Name {
	case "lease|renew":
		return true
	case delivery.Command:
		return string(args[1]) != delivery.Return
	case "etcd|write":
		return len(args[2]) <= maxRenewalBytes && mvcc.VerbOf(args[2]) == mvcc.Renew
	case "set":
		form := func(ifEqual, expiry int) bool {
			return IsWord(args[ifEqual], "IFEQ") && bytes.Equal(args[ifEqual+1], args[2]) && (IsWord(args[expiry], "PX") || IsWord(args[expiry], "EX"))
		}
		return len(args) == 7 && len(args[2]) <= maxHolderBytes && (form(3, 5) || form(5, 3))
	}
	return false
}

// LeaseRef names a lease of LEASE GRANT, or one of etcd's.
type LeaseRef struct {
	id   leaseID
	etcd int64
}

// Leases returns the leases that the call renews or revokes, and those of etcd to which it may add
// a key. Such a key would keep the lease's owner from renewing it; see AuthorizeLease. Listing the
// keys of one of etcd's leases counts as revoking it: both depend on exactly which keys it has.
func (c *Call) Leases() (leases []LeaseRef, revokes bool) {
	switch name := c.Spec.Name; name {
	case "lease|renew", "lease|revoke":
		if id, ok := parseLeaseID(c.Args[2]); ok {
			return []LeaseRef{{id: id}}, name == "lease|revoke"
		}
	case "etcd|write", "etcd|prune", "etcd|scan":
		verb := mvcc.VerbOf(c.Args[2])
		if verb != mvcc.TimeToLive && (c.Spec.Class != Write || verb != mvcc.Renew && verb != mvcc.Revoke && verb != mvcc.Put && verb != mvcc.Txn) {
			break
		}
		r, err := mvcc.DecodeRequest(c.Args[2])
		if err != nil { // the command reports that
			break
		}
		if r.Verb == mvcc.Revoke || r.Verb == mvcc.TimeToLive && r.WithKeys {
			return []LeaseRef{{etcd: r.Lease}}, true
		}
		if r.Verb != mvcc.Renew {
			for _, id := range r.Attaches() {
				leases = append(leases, LeaseRef{etcd: id})
			}
			break
		}
		for i := range r.Then {
			leases = append(leases, LeaseRef{etcd: r.Then[i].Lease})
		}
	}
	return leases, false
}

// WithoutLeases returns a renewal of etcd's leases that takes some of them for missing. It returns
// false if none is left, and for any other call. Such a call must be refused whole.
func (c Call) WithoutLeases(denied []LeaseRef) (_ Call, ok bool) {
	r, err := mvcc.DecodeRequest(c.Args[2])
	if !c.Spec.Is(Explicit) || err != nil || r.Verb != mvcc.Renew || len(denied) == len(r.Then) {
		return c, false
	}
	for i := range r.Then {
		if slices.Contains(denied, LeaseRef{etcd: r.Then[i].Lease}) {
			r.Then[i].Lease = 0 // no lease has this id
		}
	}
	c.Args = [][]byte{c.Args[0], c.Args[1], r.Encode()}
	return c, true
}

// Authorized returns a call that revokes a lease, with the reply of AuthorizeLease that has allowed
// it. The leader lets other users than the owner end one of etcd's leases only if it still has
// those keys.
func (c Call) Authorized(verdict *Reply) Call {
	r, err := mvcc.DecodeRequest(c.Args[2])
	if !c.Spec.Is(Explicit) || err != nil {
		return c
	}
	if r.Key = nil; !verdict.IsErr() {
		r.Key = verdict.Bytes()
	}
	c.Args = [][]byte{c.Args[0], c.Args[1], r.Encode()}
	return c
}

// Rights is what AuthorizeLease needs of a user.
type Rights interface {
	MayWrite(key []byte) bool
	Denies(spec *Spec, args [][]byte) (what string, key []byte)
}

// AuthorizeLease returns a read for this node's own store, about one of the call's leases. The Int
// of its reply is 1 if the user has lost the right to the lease's keys, and otherwise 0.
//
// As in etcd, one of its leases needs the right to each key. Other leases need that to one key,
// because their owners let other users add keys, who must not end a lease in this way.
func (c *Call) AuthorizeLease(ref LeaseRef, user Rights) Call {
	return c.aboutLease(NeedsCaller, func(tx Tx) Reply {
		if c.Spec.Is(Explicit) {
			return c.authorizeEtcdKeys(ref.describeEtcd(tx, true).KVs, user)
		}
		for i := 0; ; i++ {
			key, _, found := fetch(tx, keyspace.Member(ref.id[:], i))
			if !found || user.MayWrite(key) {
				return Bool(!found && i > 0)
			}
		}
	})
}

func (c *Call) authorizeEtcdKeys(keys []mvcc.KeyValue, user Rights) Reply {
	use := mvcc.Request{Verb: mvcc.Put}
	if mvcc.VerbOf(c.Args[2]) == mvcc.TimeToLive {
		use.Verb = mvcc.Range
	}
	for i := range keys {
		use.Key = keys[i].Key
		if _, denied := user.Denies(c.Spec, [][]byte{c.Args[0], c.Args[1], use.Encode()}); denied != nil {
			return Int(1)
		}
	}
	return Bulk(mvcc.Fingerprint(keys))
}

// LeaseTime returns a read for this node's own store, about one of the call's leases. It passes the
// lease's time to live to found, or 0.
func (c *Call) LeaseTime(ref LeaseRef, found func(ttl time.Duration)) Call {
	return c.aboutLease(0, func(tx Tx) Reply {
		if c.Spec.Is(Explicit) {
			found(time.Duration(ref.describeEtcd(tx, false).GrantedTTL) * time.Second)
		} else {
			l, _ := findLease(tx, ref.id)
			found(time.Duration(l.ttl) * time.Millisecond)
		}
		return OK()
	})
}

func (c *Call) aboutLease(traits Trait, read func(tx Tx) Reply) Call {
	spec := &Spec{Name: c.Spec.Name, Class: Read, traits: traits, Run: func(tx Tx, _ [][]byte) Reply { return read(tx) }}
	return Call{Spec: spec, Args: c.Args}
}

func (ref LeaseRef) describeEtcd(tx Tx, withKeys bool) mvcc.Result {
	result, err := mvcc.Run(etcdRecords{tx}, &mvcc.Request{Verb: mvcc.TimeToLive, Lease: ref.etcd, WithKeys: withKeys, AnyOwner: true}, "")
	must(err)
	return result
}
