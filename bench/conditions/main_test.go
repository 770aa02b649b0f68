package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

func TestRowMarksWhereRaftcaskIsMoreThanAFifthBehind(t *testing.T) {
	const ms = time.Millisecond
	got := row(grid()[0], results{
		{bytesPerSecond: 7.9e6, write: 119 * ms, read: 121 * ms, errors: 1, pause: 15 * ms},
		{bytesPerSecond: 10e6, write: 100 * ms, read: 100 * ms, lostLocks: 2, pause: longestPause},
		{failure: errors.New("no leader")},
	})
	want := "| fast | loopback | small writes | ⚠ 7.9 / 10 / failed | 119 / 100 / failed | ⚠ 121 / 100 / failed | 0 / 2 / failed | ⚠ 1 / 0 / failed | 15 / >4000 / failed |\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

func TestOneBadRoundMovesNoMedianButItsErrorsShow(t *testing.T) {
	rounds := []result{
		{bytesPerSecond: 1, write: 900, read: 800, pause: 700, errors: 2, lostLocks: 1},
		{bytesPerSecond: 12, write: 10, read: 20, pause: 30},
		{bytesPerSecond: 10, write: 12, read: 22, pause: 32, errors: 1},
	}
	want := result{bytesPerSecond: 10, write: 12, read: 22, pause: 32, errors: 3, lostLocks: 1}
	if got := summary(rounds); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	rounds[1].failure = errors.New("no leader")
	if got := summary(rounds); !errors.Is(got.failure, rounds[1].failure) {
		t.Errorf("a round has failed, but the summary says %v", got.failure)
	}
}

// stuck answers nothing.
type stuck struct{ client }

func (stuck) lock(ctx context.Context, _ string) (renewal, error) { return nil, hang(ctx) }

func hang(ctx context.Context) error {
	wait.For(ctx, wait.Forever)
	return ctx.Err()
}

func TestStuckSystemEndsInTimeAndShowsInTheFigures(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const length = 10 * time.Second
		measuring, stop := context.WithTimeout(t.Context(), length)
		defer stop()
		var trial trial
		began := time.Now()
		trial.running.Go(func() { trial.holdLock(measuring, stuck{}, hang) })
		p99 := trial.probe(measuring, func() error { return hang(t.Context()) })
		if took := time.Since(began); took != length || p99 < length*9/10 || trial.lostLocks.Load() != 1 {
			t.Errorf("after %v, the p99 is %v, and %d locks are lost", took, p99, trial.lostLocks.Load())
		}
	})
}

func TestMistakesOnTheCommandLineExitWith2(t *testing.T) {
	for _, line := range []string{"-only nothing", "-only (", "-seconds 0", "-rounds 0", "more"} {
		if code := run(strings.Fields(line), io.Discard, io.Discard); code != 2 {
			t.Errorf("%s: exit code %d", line, code)
		}
	}
}
