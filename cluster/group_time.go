package cluster

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// keepTime compares the members' clocks while this node leads.
func (g *Group) keepTime() {
	every(g.ctx, clock.Pause, func() {
		g.reachLog()
		if s := g.instance(); s != nil {
			if _, ok := s.leading(); ok {
				s.compareClocks()
			}
		}
		g.clock.Warn(g.ClockCorrection())
		if err := g.clock.Mark(g.cfg.Host.Disk(), g.dir); err != nil {
			g.log.Debug("cannot save the cluster's time: after a restart, this node asks the others for it", "error", err)
		}
	})
}

// compareClocks compares the voters' clocks once. If most wall clocks have contradicted the
// cluster's clock for a while, it stores a new correction.
func (s *raftInstance) compareClocks() {
	g := s.group
	old := g.ClockCorrection()
	g.clock.Compare(s.askClocks(g.ctx, controlTimeout, math.MaxInt))
	wrong := g.clock.Wrong()
	if wrong == 0 {
		return
	}
	errs := g.Propose(g.ctx, 1, 0, func(tx *Tx, _ int) {
		_ = command.SetCorrection(tx, (old + wrong).Milliseconds()) // a failure is the operation's outcome
	})
	if errs == nil { // otherwise the next comparison tries again
		g.log.Warn("TIME and EXPIREAT follow the clocks of most nodes from now on; keys keep the time that they have left",
			"moved_by", wrong.Round(time.Millisecond))
	}
}

// ClockCorrection returns how far the time of day is ahead of the cluster's clock. It returns 0 if
// the value is damaged; then the node stops soon (heal_damage.go).
func (g *Group) ClockCorrection() time.Duration {
	ms, _ := command.Correction(g.ReadTx())
	return time.Duration(ms) * time.Millisecond
}

// reachLog moves the clock forward to the time in the log.
func (g *Group) reachLog() {
	logged := time.UnixMilli(g.store.Now())
	g.steady.Look()
	g.clock.Reach(logged)
}

// awakeStore is the engine for writes. Before it returns the time, it checks whether the machine
// was suspended. Otherwise the time would be too early for up to a second after a suspension, and
// keys that are written in that second would expire early.
type awakeStore struct {
	*watchedStore
	instance *raftInstance
}

func (s awakeStore) Now() int64 {
	s.instance.group.steady.Look()
	return s.watchedStore.Now()
}

// learnTime returns when this leader knows the time, or has guessed it because the reachable voters
// disagree.
func (s *raftInstance) learnTime(ctx context.Context) error {
	own := s.group.clock
	s.group.reachLog()
	if own.Read().Cluster != 0 {
		// This machine may have been suspended without noticing it. Compare the clocks before the
		// first write, because a later jump would end the keys of that write early.
		others, _ := s.voters()
		own.CatchUp(s.askClocks(ctx, s.group.cfg.Timing.Heartbeat, quorumOf(len(others)+1)))
		return nil
	}
	for own.Read().Cluster == 0 {
		readings, voters := s.askClocks(ctx, s.group.cfg.Timing.Heartbeat, math.MaxInt)
		if own.CatchUp(readings, voters) || own.Guess(readings, voters) {
			return nil
		}
		if !wait.For(ctx, s.group.cfg.Timing.Heartbeat/10) {
			return ctx.Err()
		}
	}
	return nil
}

// askForTime asks the leader for the time until this node knows it. The leader tells it only once
// in clock.Pause. If it fell silent before that, this node as its successor would wait for its clock.
func (n *Node) askForTime() {
	for wait.For(n.ctx, n.cfg.Timing.Heartbeat/10) && n.group.clock.Read().Cluster == 0 {
		n.followClock(n.ctx)
	}
}

// askClocks tells the time to all members. It returns the readings of the voters' clocks, and the
// number of voters. Both include this node. askClocks stops waiting after the time-out, or when it
// has enough readings. It subtracts the correction from the wall clocks.
//
// If this node does not know the time, the readings include those of the other members that know
// it, without their wall clocks. The machines of all voters may have restarted.
func (s *raftInstance) askClocks(ctx context.Context, timeout time.Duration, enough int) (readings []clock.Reading, voters int) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	own := s.group.clock
	correction, damage := command.Correction(s.group.ReadTx())
	unknown := own.Read().Cluster == 0
	var mu sync.Mutex
	var asks sync.WaitGroup
	for _, server := range s.servers() {
		id, voter := string(server.ID), server.Suffrage == raft.Voter
		if voter {
			voters++
		}
		asks.Go(func() {
			r, ok := own.Sample(controlTimeout, func() (clock.Reading, error) {
				if id == s.group.nodeID {
					return own.Read(), nil
				}
				a, err := ask(ctx, s.group.send, id, stateRequest{Time: own.Read().Cluster})
				s.group.steady.Look()
				return a.Clocks, err
			})
			if damage != nil || !voter {
				r.Wall = 0 // only a voter's wall clock counts, and only together with the correction
			} else if r.Wall != 0 {
				r.Wall -= correction * int64(time.Millisecond)
			}
			if ok && (voter || (unknown && r.Cluster != 0)) {
				mu.Lock()
				defer mu.Unlock()
				readings = append(readings, r)
				if len(readings) == enough {
					cancel()
				}
			}
		})
	}
	asks.Wait()
	return readings, voters
}
