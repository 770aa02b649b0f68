package confirm

import (
	"context"
	"errors"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// distant is a leader of five whose voters answer after some time. A negative time is a refusal.
type distant struct {
	*Rounds
	mu    sync.Mutex
	takes map[string]time.Duration
	asked map[string]int
}

func newDistant(t *testing.T) *distant {
	d := &distant{takes: map[string]time.Duration{"b": 900 * time.Microsecond, "c": 800 * time.Microsecond, "d": 200 * time.Microsecond, "e": 100 * time.Microsecond}}
	d.Rounds = newRounds(five(), func(ctx context.Context, node string, b []byte) ([]byte, error) {
		d.mu.Lock()
		d.asked[node]++
		takes := d.takes[node]
		d.mu.Unlock()
		req, err := decodeConfirm(b)
		if err != nil || takes < 0 {
			return nil, errors.New("connection refused")
		}
		select {
		case <-time.After(takes):
			return encodeConfirmAnswer(confirmAnswer{round: req.id, term: req.term}), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}, time.Second)
	t.Cleanup(d.Stop)
	d.read(t)
	return d
}

func (d *distant) set(node string, takes time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.takes[node] = takes
}

// read returns how long one read takes by the clock of synctest, and who was asked for it.
func (d *distant) read(t *testing.T) (time.Duration, map[string]int) {
	t.Helper()
	d.asked = map[string]int{}
	began := time.Now()
	if err := d.Confirm(t.Context()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return time.Since(began), d.asked
}

func TestReadCostsOnlyTheNearestMajority(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		d := newDistant(t)
		if _, asked := d.read(t); !maps.Equal(asked, map[string]int{"d": 1, "e": 1}) {
			t.Errorf("asked %v, want the two nearest", asked)
		}
		d.set("b", 50*time.Microsecond)
		time.Sleep(askAllEvery)
		d.read(t)
		if _, asked := d.read(t); !maps.Equal(asked, map[string]int{"b": 1, "e": 1}) {
			t.Errorf("asked %v after b has become the nearest", asked)
		}
	})
}

func TestLostVoterDelaysOneReadALittle(t *testing.T) {
	for name, c := range map[string]struct{ takes, delay time.Duration }{"silent": {time.Hour, askRestAfter}, "refuses": {-1, 0}} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				const third = 800 * time.Microsecond
				d := newDistant(t)
				d.set("e", c.takes)
				if took, _ := d.read(t); took != c.delay+third {
					t.Errorf("the first read took %v, want %v", took, c.delay+third)
				}
				if took, asked := d.read(t); took != third || asked["e"] != 0 {
					t.Errorf("the next read took %v and asked %v", took, asked)
				}
			})
		})
	}
}
