package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// walkAll returns "key=value" for the keys with a prefix. It skips the rest of the folder "k/2/".
func walkAll(tx command.Tx, prefix string) (pairs []string, err error) {
	_, values, err := tx.Walk([]byte(prefix), []byte(prefix), func(key []byte, _ command.Meta) command.Step {
		if pairs = append(pairs, string(key)); bytes.HasPrefix(key, []byte("k/2/")) {
			return command.Step{Take: true, Seek: []byte("k/20")}
		}
		return command.Step{Take: true}
	})
	for i := range values {
		pairs[i] += "=" + string(values[i])
	}
	return pairs, err
}

// TestWalkInTheProposerSeesPendingWrites: several clients write, so that a walk meets keys that are
// applied, in flight, and in its own entry. Only the proposer's goroutine uses the model. At last
// the same steps run in long commands.
func TestWalkInTheProposerSeesPendingWrites(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		seed := seedtest.New(t)
		rng, model := rand.New(rand.NewPCG(seed, 0)), map[string]string{}
		step := func(tx *Tx, clears bool) {
			key := fmt.Sprintf("%c/%d/%d", "jkl"[rng.IntN(3)], rng.IntN(4), rng.IntN(6))
			switch dice := rng.IntN(200); {
			case clears: // not by chance, because such an operation may be evaluated twice
				_ = tx.Clear() // Propose returns the errors of writes
				clear(model)
			case dice < 60:
				_ = tx.Delete([]byte(key))
				delete(model, key)
			case dice < 80:
				_ = tx.Put([]byte(key), nil, tx.Now())
				delete(model, key)
			default:
				model[key] = fmt.Sprint(dice)
				_ = tx.Put([]byte(key), []byte(model[key]), 0)
			}
			var want []string
			for _, key := range slices.Sorted(maps.Keys(model)) {
				skipped := strings.HasPrefix(key, "k/2/") && len(want) > 0 && strings.HasPrefix(want[len(want)-1], "k/2/")
				if key[0] == 'k' && !skipped {
					want = append(want, key+"="+model[key])
				}
			}
			if got, err := walkAll(tx, "k/"); (err != nil || !slices.Equal(got, want)) && !t.Failed() {
				t.Errorf("got %q, %v\nwant %q", got, err, want)
			}
		}
		var clients sync.WaitGroup
		for range 4 {
			clients.Go(func() {
				for round := range 100 {
					eval := func(tx *Tx, i int) { step(tx, round%33 == 20 && i == round%5) }
					if err := errors.Join(n.group.Propose(t.Context(), 5, 0, eval)...); err != nil {
						t.Error(err)
					}
				}
			})
		}
		clients.Wait()
		for round := range 20 {
			if err := n.group.ProposeLong(t.Context(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) {
				for i := range 20 {
					step(tx, round == 10 && i == 5)
				}
			}}); err != nil {
				t.Error(err)
			}
		}
	})
}

// TestWalkShowsOneSnapshot: each entry moves all keys, and gives them the same value.
func TestWalkShowsOneSnapshot(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		const keys = 50
		done := make(chan error, 1)
		go func() {
			var errs []error
			for round := 1; round <= 200; round++ {
				errs = append(errs, n.group.Propose(t.Context(), 1, 0, func(tx *Tx, _ int) {
					for i := range keys {
						_ = tx.Delete(fmt.Appendf(nil, "m/%d/%d", i, round-1)) // Propose returns the errors of writes
						_ = tx.Put(fmt.Appendf(nil, "m/%d/%d", i, round), fmt.Append(nil, round), 0)
					}
				})...)
			}
			done <- errors.Join(errs...)
		}()
		for len(done) == 0 {
			pairs, err := walkAll(n.group.ReadTx(), "m/")
			must(t, err)
			if len(pairs) == 0 {
				continue
			}
			_, round, _ := strings.Cut(pairs[0], "=")
			if len(pairs) != keys || slices.ContainsFunc(pairs, func(p string) bool { return !strings.HasSuffix(p, "/"+round+"="+round) }) {
				t.Errorf("parts of several entries: %q", pairs)
				break
			}
		}
		must(t, <-done)
	})
}

func TestNodeHasItsKeysInOrderAfterASnapshot(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader := oneNode(t, func(cfg *Config) { cfg.Limits.SnapshotBytes, cfg.Limits.TrailingBytes = 4<<10, 1 })
		c.write("s/2", "b")
		c.write("s/1", "a")
		clustertest.While(t, "the log is whole", func() bool {
			c.write("filler", strings.Repeat(".", 1<<10))
			return leader.group.store.FirstIndex() <= 10
		})
		leader = c.restartAll() // otherwise the leader still has the first entries in memory
		n := c.mustStart("n2", "", 0, leader.GossipAddr())
		clustertest.Until(t, 0, func() error {
			if pairs, err := walkAll(n.group.ReadTx(), "s/"); fmt.Sprint(pairs) != "[s/1=a s/2=b]" {
				return errors.Join(err, fmt.Errorf("got %q", pairs))
			}
			return nil
		})
		clustertest.While(t, "the node has adopted no snapshot", func() bool { return n.group.counters.Adopted.Load() == 0 })
	})
}
