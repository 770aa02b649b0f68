package cluster

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/internal/command"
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
		if err := g.clock.SaveAnchor(g.cfg.Host.Disk(), g.dir); err != nil {
			g.log.Debug("cannot save the cluster's time: after a restart, this node asks the others for it", "error", err)
		}
	})
}

// timeOfDay is the state with which a leader keeps the correction up to date.
type timeOfDay struct {
	storing *semaphore.Weighted // held from a comparison until its correction is stored
	// offset is how far this machine's wall clock was ahead of the cluster's clock when the
	// correction was last found right; nil if it never was.
	offset atomic.Pointer[time.Duration]
}

// clockSurvey has the readings of askClocks, and what this node had when it asked.
type clockSurvey struct {
	readings           []clock.Reading
	voters             int
	offset, correction time.Duration
}

func (s *raftInstance) surveyClocks(ctx context.Context, timeout time.Duration, enough int) clockSurvey {
	c := clockSurvey{offset: s.group.clock.Offset(0), correction: s.group.ClockCorrection()}
	c.readings, c.voters = s.askClocks(ctx, timeout, enough)
	return c
}

// compareClocks compares the voters' clocks once.
func (s *raftInstance) compareClocks() {
	ctx := s.group.ctx
	c := s.surveyClocks(ctx, controlTimeout, math.MaxInt)
	if s.day.storing.Acquire(ctx, 1) == nil {
		defer s.day.storing.Release(1)
		s.correctLocked(ctx, c)
	}
}

// heedWallClock compares the clocks at once if this leader's wall clock was set. Commands wait for
// that: with the old correction, a time of day in an hour could lie in the past.
func (s *raftInstance) heedWallClock(ctx context.Context) {
	g := s.group
	wasSet := func() bool {
		last := s.day.offset.Load()
		return last == nil || !clock.Near(g.clock.Offset(0)-*last)
	}
	if _, leads := s.leading(); !leads || !wasSet() || s.day.storing.Acquire(ctx, 1) != nil {
		return
	}
	defer s.day.storing.Release(1)
	g.steady.Look()
	if offset := g.clock.Offset(0); clock.Near(offset - g.ClockCorrection()) {
		s.day.offset.Store(&offset)
	} else if wasSet() {
		others, _ := s.voters()
		s.correctLocked(ctx, s.surveyClocks(ctx, g.cfg.Timing.Heartbeat, quorumOf(len(others)+1)))
	}
}

// correctLocked adjusts the cluster's clock to a survey. If most wall clocks contradict it, it
// stores a new correction. The caller must hold s.day.storing.
func (s *raftInstance) correctLocked(ctx context.Context, c clockSurvey) {
	g := s.group
	if g.ClockCorrection() != c.correction { // a later survey has come first
		return
	}
	g.clock.Compare(c.readings, c.voters)
	if wrong := g.clock.Wrong(); wrong != 0 {
		errs := g.Propose(ctx, 1, 0, func(tx *Tx, _ int) {
			_ = command.SetCorrection(tx, (c.correction + wrong).Milliseconds()) // a failure is the operation's outcome
		})
		if errs != nil { // the next comparison tries again
			return
		}
		g.log.Warn("TIME and EXPIREAT follow the clocks of most nodes from now on; keys keep the time that they have left",
			"moved_by", wrong.Round(time.Millisecond))
	}
	s.day.offset.Store(&c.offset)
}

// ClockCorrection returns how far the time of day is ahead of the cluster's clock. It returns 0 if
// the value is damaged; then the node stops soon (heal_damage.go).
//
// A key keeps the time that it has left, also if EXPIREAT set it. So a new correction changes what
// EXPIRETIME says of it. The engine knows no correction: a program that opens a node's store or
// backup checks expiry by its own clock, and "cask dump" prints expiry times as they are stored.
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
				defer s.group.steady.Look() // a reading across a suspension must not count
				if id == s.group.nodeID {
					return own.Read(), nil
				}
				a, err := ask(ctx, s.group.send, id, stateRequest{Time: own.Read().Cluster})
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
