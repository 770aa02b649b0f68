// Package rounds measures several systems in turns, and sums up their figures.
package rounds

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Plan says how often each system is measured, and for how long.
type Plan struct {
	Rounds int
	Length time.Duration
	// WarmUp is the length of a first round that does not count, or 0.
	WarmUp time.Duration
}

// Headline is the plan for each figure of the README. Shorter rounds miss what a system puts off:
// collections of garbage, snapshots and merges.
var Headline = Plan{Rounds: 5, Length: 5 * time.Second, WarmUp: 2 * time.Second}

// AtLeast returns the larger of each number.
func (p Plan) AtLeast(other Plan) Plan {
	return Plan{max(p.Rounds, other.Rounds), max(p.Length, other.Length), max(p.WarmUp, other.WarmUp)}
}

func (p Plan) String() string {
	if p.WarmUp == 0 {
		return fmt.Sprintf("%d rounds of %v", p.Rounds, p.Length)
	}
	return fmt.Sprintf("%d rounds of %v after a warm-up of %v", p.Rounds, p.Length, p.WarmUp)
}

// Take returns the results by system and round. The systems take turns, so that a change in the
// machine's speed affects all of them, and each round begins with another one.
func Take[T any](p Plan, systems int, measure func(system int, length time.Duration) (T, error)) ([][]T, error) {
	for i := 0; i < systems && p.WarmUp > 0; i++ {
		if _, err := measure(i, p.WarmUp); err != nil {
			return nil, err
		}
	}
	results := make([][]T, systems)
	for round := range p.Rounds {
		for turn := range systems {
			i := (round + turn) % systems
			result, err := measure(i, p.Length)
			if err != nil {
				return nil, err
			}
			results[i] = append(results[i], result)
		}
	}
	return results, nil
}

// Rate calls do from n goroutines for a time, and returns the calls a second.
func Rate(ctx context.Context, n int, d time.Duration, do func(caller int) error) (float64, error) {
	var done atomic.Int64
	began := time.Now()
	all, ctx := errgroup.WithContext(ctx)
	for caller := range n {
		all.Go(func() error {
			for ; time.Since(began) < d && ctx.Err() == nil; done.Add(1) {
				if err := do(caller); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := all.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), err
}

// Figures has a figure for each round.
type Figures []float64

// Of returns one figure of each round's result.
func Of[T any](results []T, figure func(T) float64) (f Figures) {
	for _, result := range results {
		f = append(f, figure(result))
	}
	return f
}

// Median returns the figure in the middle. Of two such figures, it returns the higher one.
func (f Figures) Median() float64 { return slices.Sorted(slices.Values(f))[len(f)/2] }

// Over returns the ratio of each round.
func (f Figures) Over(others Figures) (ratios Figures) {
	for i := range f {
		ratios = append(ratios, f[i]/others[i])
	}
	return ratios
}

// String returns the median in bold, and the spread from the lowest to the highest round.
func (f Figures) String() string {
	if len(f) == 1 {
		return fmt.Sprintf("**%.2f**", f[0])
	}
	return fmt.Sprintf("**%.2f** (%.2f–%.2f)", f.Median(), slices.Min(f), slices.Max(f))
}
