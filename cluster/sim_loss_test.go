package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// loseLeaders kills one leader after the other, in the middle of elections, transfers and changes
// of the voters, sometimes together with another node. While they are down, the others must go on.
func (s *simulation) loseLeaders(times int) {
	for range times {
		s.within("cluster that can lose a node", s.canLoseOne)
		if s.broken.Load() {
			return
		}
		// While the voters change, their number may be even, and then the cluster can lose fewer.
		lost, voters := 1, s.dice.n(2) == 0
		if p := s.leader(); p != nil && !voters {
			if h := p.node.members.health(p.node.ctx); h != nil {
				lost = max(lost, h.CanLose)
			}
		}
		releases := s.unsettle(voters)
		var down []*machine
		if p := s.leader(); p != nil {
			down = append(down, p.machine)
		}
		for len(down) < lost {
			if m := s.machines[s.dice.n(len(s.machines))]; !slices.Contains(down, m) {
				down = append(down, m)
			}
		}
		for _, m := range down {
			s.log.Info("LOST", "machine", m.name)
			m.end(false)
		}
		for _, release := range releases {
			release()
		}
		s.tally.count("lost leaders", 1)
		s.within("writes without "+down[0].name, s.clients.progress(3))
		for _, m := range down {
			m.start()
		}
	}
}

// unsettle does, for three seconds at most, what can lead to another leader, and to other voters if
// the caller wants that. The returned functions end the cuts of the network.
func (s *simulation) unsettle(voters bool) (releases []func()) {
	for end := time.Now().Add(s.dice.upTo(3 * time.Second)); time.Now().Before(end); time.Sleep(s.dice.upTo(300 * time.Millisecond)) {
		a, b := s.machines[s.dice.n(len(s.machines))], s.machines[s.dice.n(len(s.machines))]
		if p := s.leader(); p != nil && s.dice.n(2) == 0 {
			a = p.machine
		}
		switch kind := s.dice.n(6); {
		case a == b:
		case kind < 3:
			releases = append(releases, s.network.hold(a, b))
		case kind == 3:
			go s.transfer()
		case kind == 4:
			a.withRaft(func(r *raftInstance) { go r.tellToLead(b.id()) })
		case voters:
			a.withRaft(func(r *raftInstance) { r.changeVote(b.id()) })
		}
	}
	return releases
}

// tellToLead sends a voter the last message of a transfer.
func (s *raftInstance) tellToLead(id string) {
	if others, _ := s.voters(); slices.Contains(others, id) {
		req := raft.TimeoutNowRequest{RPCHeader: headerOf(s.group.nodeID)}
		_ = s.transport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), &req, &raft.TimeoutNowResponse{})
	}
}

// changeVote gives a node a vote, or takes its vote away if there are more than three. It has an
// effect only on the leader.
func (s *raftInstance) changeVote(id string) {
	conf, at, err := s.group.logs.LastConfiguration(s.group.store.LastIndex())
	voters, _ := votersOf(conf.Servers, "")
	server, found := findServer(conf.Servers, id)
	if err != nil || !found {
		return
	}
	s.rounds.EndLease()
	switch {
	case server.Suffrage != raft.Voter:
		go s.raft.AddVoter(server.ID, server.Address, at, time.Second)
	case len(voters) > 3:
		go s.raft.DemoteVoter(server.ID, at, time.Second)
	}
}
