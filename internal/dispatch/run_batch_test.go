package dispatch

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// leaderless is a backend that tries to reach a leader for as long as the executor does.
type leaderless struct{ *fake }

func (leaderless) Exec(ctx context.Context, _ []command.Call) []command.Reply {
	ctx, cancel := context.WithTimeout(ctx, pausedTime)
	defer cancel()
	<-ctx.Done()
	return []command.Reply{command.NoLeader()}
}

// leveled is a backend with its own answer to NeedLevel.
type leveled struct {
	Backend
	need func(context.Context, int) error
}

func (b leveled) NeedLevel(ctx context.Context, level int) error { return b.need(ctx, level) }

// makeNew treats a command as one that the last release lacks, until the test ends.
func makeNew(t *testing.T, name string) {
	spec, _ := command.Find([]byte(name))
	spec.Level = keyspace.KnownLevel
	t.Cleanup(func() { spec.Level = 0 })
}

// TestWriteBeforeRangesIsNotAppliedAfterItsClientGaveUp: the node cannot learn the feature level.
// Jedis gives up after 2 s, and the INCR would count twice if it were sent again.
func TestWriteBeforeRangesIsNotAppliedAfterItsClientGaveUp(t *testing.T) {
	makeNew(t, "range")
	vtime.Test(t, func(t *testing.T) {
		reached := false
		needLevel := func(ctx context.Context, _ int) error {
			if reached {
				return nil
			}
			<-ctx.Done()
			return errors.New("no leader has answered")
		}
		c := connect(t, dispatcherOf(Config{}, leveled{dispatchtest.Backend{Store: leaderless{newFake("")}}, needLevel}))
		var b Batch
		begin := time.Now()
		c.Add(&b, c.admit("INCR n"))
		for range 8 {
			if refused := c.Add(&b, c.admit("RANGE k")); refused == nil || refused.Outcome() != command.OutcomeNoLeader {
				t.Fatalf("RANGE got %v", refused)
			}
		}
		c.Run(&b, Mode{})
		if took := time.Since(begin); took >= 2*time.Second {
			t.Errorf("the INCR could be applied until %v after it had arrived", took)
		}
		reached = true
		c.Look()
		if refused := c.Add(&b, c.admit("RANGE k")); refused != nil {
			t.Errorf("the next request got %v", refused)
		}
	})
}
