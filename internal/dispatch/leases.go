package dispatch

// This file has what a node does about renewals before it passes them on: it checks the right to a
// lease's keys, and says how long a renewal may wait.

import (
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// longestRenewalWait is how long etcd lets any request wait.
const longestRenewalWait = 7 * time.Second

// RenewalMode is for a renewal whose client may know other nodes. Libraries renew after a third or
// a half of the time to live. A node that gives up after another quarter leaves them time to move.
// It waits longer while the cluster is slow (wait.Budget.Short). ttl is 0 if it is not known.
func RenewalMode(ttl time.Duration) Mode { return Mode{Within: min(max(ttl/4, 1), longestRenewalWait)} }

// A node that lacks a leader gives a renewal one try, and does not hold it. The client may have
// several such nodes to pass, and may pick the same one again.
const (
	// lackTime is how long a renewal that has found no leader counts as a sign of that. By then
	// Config.OutOfTouch knows it too.
	lackTime = 5 * time.Second
	// hurriedWait is how long the one try waits for the users.
	hurriedWait = 100 * time.Millisecond
)

func (d *Dispatcher) lacksLeader() bool {
	at := d.renewalFailed.Load()
	return at != nil && time.Since(*at) < lackTime || d.cfg.OutOfTouch != nil && d.cfg.OutOfTouch()
}

// noteRenewal remembers whether a leader has answered a renewal.
func (c *Client) noteRenewal(r *command.Reply) {
	switch {
	case !mayPass(r) && r.Outcome() != command.OutcomeUnknown:
		c.d.renewalFailed.Store(nil)
	case !c.hurried && c.budget.Spent() >= wait.Election: // not if the client has only left
		c.d.renewalFailed.Store(new(time.Now()))
	}
}

// usersKnownSoon is Backend.UsersKnown with hurriedWait. The request goes on afterwards, so the
// answer of a distant leader serves the client's next try.
func (c *Client) usersKnownSoon() bool {
	known := make(chan bool, 1)
	go func() { known <- c.d.backend.UsersKnown(c.port) }() // ends within an election's time
	select {
	case ok := <-known:
		return ok
	case <-time.After(hurriedWait):
		return false
	}
}

// LeaseTime returns the time to live of the first lease that a command would renew, or 0 if this
// node does not know the lease. It checks no rights, so the client must not learn the result.
func (c *Client) LeaseTime(args [][]byte) (ttl time.Duration) {
	call := callOf(args)
	if leases, _ := call.Leases(); len(leases) > 0 {
		c.d.backend.Peek(call.LeaseTime(leases[0], func(found time.Duration) { ttl = found }))
	}
	return ttl
}

// callOf returns the call for a well-formed command with a subcommand.
func callOf(args [][]byte) command.Call {
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	return command.Call{Spec: spec, Args: args}
}

var errLeaseKeys = command.Err("NOPERM No permissions to access the keys of the lease")

// authorizeLeases refuses a call that renews or revokes a lease, if the user has lost the right to
// its keys. Otherwise taking a right away would not take a lock away. From a renewal of many
// leases, it only removes such ones. A put with one of etcd's leases needs the same right.
//
// This node's data may be old. But it comes from the same log as the users, so it has the keys that
// a lease had when the right was lost.
func (d *Dispatcher) authorizeLeases(call *command.Call, user *acl.User) *command.Reply {
	if !call.Spec.Is(command.NeedsCaller) || user == nil || user.Unlimited() {
		return nil
	}
	authorized := *call // AuthorizeLease keeps its receiver; without the copy, every command would be allocated
	leases, revokes := call.Leases()
	var denied []command.LeaseRef
	for _, lease := range leases {
		if !revokes && d.keepers.has(keeper{user, lease}) {
			continue
		}
		switch lost := d.backend.Peek(authorized.AuthorizeLease(lease, user)); {
		case revokes && lost.Cause() == refusal.Unordered:
			return &lost
		case revokes && lost.Int() == 0:
			*call = call.Authorized(&lost)
		case lost.IsErr(): // this node's trouble must not cost a lease
		case lost.Int() != 0:
			denied = append(denied, lease)
		default:
			d.keepers.add(keeper{user, lease})
		}
	}
	if len(denied) == 0 {
		return nil
	}
	rest, ok := call.WithoutLeases(denied)
	if !ok {
		return &errLeaseKeys
	}
	*call = rest
	return nil
}

// keeper is a user who may renew a lease. Each change of the users makes a new acl.User.
type keeper struct {
	user  *acl.User
	lease command.LeaseRef
}

// keepers remembers what authorizeLeases has allowed, because a lease may have 100,000 keys.
type keepers struct {
	mu    sync.Mutex
	known map[keeper]struct{}
	since time.Time
}

// All keepers are forgotten after keepersTime, or when there are maxKeepers.
const (
	keepersTime = time.Minute
	maxKeepers  = 100_000
)

func (k *keepers) has(who keeper) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.since) > keepersTime {
		k.known = nil
	}
	_, known := k.known[who]
	return known
}

func (k *keepers) add(who keeper) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.known == nil || len(k.known) >= maxKeepers {
		k.known, k.since = map[keeper]struct{}{}, time.Now()
	}
	k.known[who] = struct{}{}
}
