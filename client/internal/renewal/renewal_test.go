package renewal

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// Each renewal waits for the entry in flight, and then for its own.
func TestHolderKeepsItsLockAtSyncsOfAQuarterOfItsTime(t *testing.T) {
	const ttl = 10 * time.Second
	for took, want := range map[time.Duration]error{0: nil, ttl / 4: nil, ttl / 2: nil, ttl: errLate} {
		vtime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*ttl)
			defer cancel()
			began := time.Now()
			until, err := Keep(ctx, End(began, ttl), ttl, func(ctx context.Context) error {
				select {
				case <-time.After(took):
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}, func(error) bool { return true })
			if !errors.Is(err, want) || time.Now().After(until) || until.After(time.Now().Add(ttl-took)) {
				t.Errorf("renewals of %v: %v after %v, with %v left", took, err, time.Since(began), time.Until(until))
			}
		})
	}
}
