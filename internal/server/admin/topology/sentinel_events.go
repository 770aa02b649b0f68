package topology

// This file turns changes of the cluster into the events of a Sentinel. The steps of Sentinel's own
// election, such as +vote-for-leader, have no counterpart.

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// announceEvery is how often a node checks whether it must tell its subscribers anything.
	announceEvery = 50 * time.Millisecond
	// downAfter is how long a node has no leader before it announces that the master is down.
	downAfter = time.Second

	switchMaster = "+switch-master"
)

// watched is what a Sentinel knows of its master at one moment.
type watched struct {
	leader              string // the id of the last known leader in Raft
	master              Node
	epoch               uint64
	replicas, sentinels []Node
}

type event struct{ channel, message string }

// Announce publishes events until ctx ends. The Sentinel port gets all of them. The Redis port gets
// only +switch-master, because the patterns of applications match there too.
func (s *Finder) Announce(ctx context.Context, redis, sentinel *pubsub.Hub) {
	var led time.Time
	var leader, addr string
	for wait.Tick(ctx, announceEvery) {
		id, _, at, ok := s.Node.Group().Leader()
		alive := ok && at != ""
		if alive {
			led, leader, addr = time.Now(), id, at
		} else if leader == "" || time.Since(led) < downAfter {
			continue
		}
		for _, withTLS := range []bool{false, true} {
			if s.Own.refuses(withTLS) && (withTLS || s.Own.PlainAddr == "") {
				continue // no such subscriber
			}
			to := func(a pubsub.Audience) bool { return a.TLS == withTLS && !s.reachesOnlyThisNode(a.PlainAddr) }
			for _, e := range s.look(leader, addr, alive, withTLS) {
				sentinel.Announce(e.channel, e.message, to)
				if e.channel == switchMaster {
					redis.Announce(e.channel, e.message, to)
				}
			}
		}
	}
}

// look updates what one kind of client is told, and returns the events for it.
func (s *Finder) look(leader, addr string, alive, withTLS bool) []event {
	before := s.watchedFor(withTLS).Load()
	now := s.watch(leader, addr, withTLS, before)
	now.master.Alive = alive
	s.watchedFor(withTLS).Store(now)
	if before == nil {
		return nil
	}
	return now.eventsSince(before, s.MasterName())
}

func (s *Finder) watchedFor(withTLS bool) *atomic.Pointer[watched] {
	if withTLS {
		return &s.watchedWithTLS
	}
	return &s.watchedPlain
}

// watch describes the cluster under a leader. Without a Sentinel port, only the master matters.
func (s *Finder) watch(leader, addr string, withTLS bool, before *watched) *watched {
	w := &watched{leader: leader}
	w.master.Host, w.master.Port = SplitAddr(addr)
	if s.portsOf(hexID(leader)).refuses(withTLS) {
		if nodes := s.usable(s.members(leader, true), withTLS); len(nodes) > 0 {
			w.master.Host, w.master.Port = nodes[0].Host, nodes[0].Port
		}
	}
	if s.Own.SentinelAddr == "" {
		return w
	}
	if before != nil && before.leader == leader {
		w.epoch = before.epoch
	} else {
		w.epoch = s.term()
	}
	nodes := s.usable(s.members(leader, true), withTLS)
	w.sentinels = s.otherSentinelPorts(nodes, withTLS)
	w.replicas = slices.DeleteFunc(nodes, func(p Node) bool { return p.Leads })
	return w
}

// eventsSince returns the events that lead from an earlier moment to this one, in Sentinel's order.
func (w *watched) eventsSince(before *watched, name string) (events []event) {
	old, master := name+" "+before.master.words(), name+" "+w.master.words()
	knownReplicas := before.replicas
	switch {
	case old != master:
		events = []event{
			{"+new-epoch", fmt.Sprint(w.epoch)},
			{"+promoted-slave", w.master.subject("slave", old)},
			{"+failover-end", "master " + old},
			{switchMaster, old + " " + w.master.words()},
		}
		knownReplicas = nil // Sentinel announces all replicas of a new master
	case before.master.Alive && !w.master.Alive:
		quorum := (len(w.replicas)+1)/2 + 1
		events = []event{{"+sdown", "master " + master}, {"+odown", fmt.Sprintf("master %s #quorum %d/%d", master, quorum, quorum)}}
	case !before.master.Alive && w.master.Alive:
		events = []event{{"-sdown", "master " + master}, {"-odown", "master " + master}}
	}
	return slices.Concat(events,
		memberEvents("slave", master, knownReplicas, w.replicas),
		memberEvents("sentinel", master, before.sentinels, w.sentinels))
}

// memberEvents returns the events for replicas or Sentinels that are new, down, or back. A member
// that has left the cluster counts as down.
func memberEvents(kind, master string, before, now []Node) (events []event) {
	for _, p := range now {
		wasAlive := true
		if i := slices.IndexFunc(before, p.sameAddr); i >= 0 {
			wasAlive = before[i].Alive
		} else {
			events = append(events, event{"+" + kind, p.subject(kind, master)})
		}
		switch {
		case wasAlive && !p.Alive:
			events = append(events, event{"+sdown", p.subject(kind, master)})
		case !wasAlive && p.Alive:
			events = append(events, event{"-sdown", p.subject(kind, master)})
		}
	}
	for _, p := range before {
		if p.Alive && !slices.ContainsFunc(now, p.sameAddr) {
			events = append(events, event{"+sdown", p.subject(kind, master)})
		}
	}
	return events
}

func (p *Node) sameAddr(other Node) bool { return p.Host == other.Host && p.Port == other.Port }

// words returns the address as events have it.
func (p *Node) words() string { return fmt.Sprintf("%s %d", p.Host, p.Port) }

// subject describes a replica or a Sentinel in an event.
func (p *Node) subject(kind, master string) string {
	name := p.addr()
	if kind == "sentinel" {
		name = p.ID
	}
	return fmt.Sprintf("%s %s %s @ %s", kind, name, p.words(), master)
}
