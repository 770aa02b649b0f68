package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// A story is traffic that has a checker of its own, because its promise is about more than one
// history of a few keys: events, leases, jobs and transfers.
type story interface {
	// drain finishes the work, and checks what can be checked only while the cluster is whole and the
	// clients pause.
	drain(f *Traffic)
	// verdict returns the violations, and one line for the report.
	verdict() (violations []error, summary string)
}

func (f *Traffic) startStories(ctx context.Context, rng *rand.Rand) {
	if f.has(eventKind) {
		f.stories = append(f.stories, f.startEvents(ctx, rng))
	}
	if f.has(leaseKind) {
		f.stories = append(f.stories, f.startLeases(ctx, rng))
	}
	if f.has(jobKind) || f.has(accountKind) {
		f.stories = append(f.stories, f.startJobs(ctx, rng))
	}
	if f.has(transferKind) {
		f.stories = append(f.stories, f.startTransfers(ctx, rng))
	}
}

// findings collects the violations of a story. Its mutex also guards the story's other fields.
type findings struct {
	sync.Mutex
	violations []error
}

func (f *findings) violateLocked(format string, a ...any) {
	if len(f.violations) < 10 {
		f.violations = append(f.violations, fmt.Errorf(format, a...))
	}
}

func (f *findings) violate(format string, a ...any) {
	f.Lock()
	defer f.Unlock()
	f.violateLocked(format, a...)
}

// actor is one client of a story.
type actor struct {
	*rand.Rand
	caller
	counts *counts
	pace   time.Duration
	unique string // a word that no other step uses
}

// cast starts a client that follows the leader, one for each node, and any further ones. They
// repeat step.
func (f *Traffic) cast(ctx context.Context, kind string, rng *rand.Rand, step func(*actor), further ...caller) {
	if !f.has(kind) {
		return
	}
	callers := []caller{f.newSDKCaller()}
	for _, addr := range f.addrs {
		callers = append(callers, f.raw(addr))
	}
	for id, c := range append(callers, further...) {
		a := &actor{Rand: rand.New(rand.NewPCG(rng.Uint64(), uint64(id))), caller: c, counts: f.counts[kind], pace: f.pace}
		f.wg.Go(func() {
			defer c.close()
			for i := 0; ctx.Err() == nil; i++ {
				a.unique = fmt.Sprintf("%d.%d", id, i)
				f.gate.enter()
				step(a)
				f.gate.leave()
				harness.Sleep(ctx, harness.RandomDuration(a.Rand, 4*f.pace))
			}
		})
	}
}

// ask sends one command, and counts its outcome.
func (a *actor) ask(args ...string) answer { return a.count(askOnce(a.caller, args...)) }

func (a *actor) count(got answer) answer {
	switch got.outcome {
	case harness.Acknowledged:
		a.counts.done.Add(1)
	case harness.NotApplied:
		a.counts.refused.Add(1)
		harness.Sleep(context.Background(), 2*a.pace)
	default:
		a.counts.unknown.Add(1)
	}
	return got
}

func askOnce(c caller, args ...string) answer {
	ctx, cancel := context.WithTimeout(context.Background(), harness.OpTimeout)
	defer cancel()
	return c.call(ctx, args)[0]
}

// refusedWith reports whether a reply is an error with this first word.
func refusedWith(reply any, code string) bool {
	text, isError := reply.(harness.RedisError)
	return isError && strings.HasPrefix(string(text), code+" ")
}

// leaves returns the strings in a reply, without the nesting.
func leaves(reply any) (texts []string) {
	switch v := reply.(type) {
	case string:
		return []string{v}
	case []any:
		for _, element := range v {
			texts = append(texts, leaves(element)...)
		}
	case map[any]any: // from the SDK, which speaks RESP3
		for _, element := range v {
			texts = append(texts, leaves(element)...)
		}
	}
	return texts
}
