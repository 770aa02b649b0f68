package propose

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func TestLongCommandWalksWhatItHasWritten(t *testing.T) {
	seed := seedtest.New(t)
	rng, model := rand.New(rand.NewPCG(seed, 0)), map[string]string{}
	p, _ := newLeveled(t)
	anyKey := func() string { return fmt.Sprintf("%c%02d", 'a'+rng.IntN(2), rng.IntN(100)) }
	change := func(tx *Tx, model map[string]string) {
		for range rng.IntN(6) {
			if key := anyKey(); rng.IntN(3) == 0 {
				delete(model, key)
				_ = tx.Delete([]byte(key))
			} else {
				model[key] = fmt.Sprint(rng.Uint32())
				_ = tx.Put([]byte(key), []byte(model[key]), 0)
			}
		}
	}
	compare := func(tx *Tx, model map[string]string) {
		from, limit := anyKey(), 1+rng.IntN(30)
		if rng.IntN(5) > 0 { // the order is kept while the prefix stays
			from = "a" + from[1:]
		}
		var got, want []string
		for _, key := range slices.Sorted(maps.Keys(model)) {
			if strings.HasPrefix(key, from[:1]) && key >= from && len(want) < limit {
				want = append(want, key+"="+model[key])
			}
		}
		_, values, err := tx.Walk([]byte(from[:1]), []byte(from), func(key []byte, _ command.Meta) command.Step {
			got = append(got, string(key))
			return command.Step{Take: true, Stop: len(got) == limit}
		})
		for i := range values {
			got[i] += "=" + string(values[i])
		}
		if (err != nil || !slices.Equal(got, want)) && !t.Failed() {
			t.Errorf("seed %d: from %s: %v, %v; want %v", seed, from, got, err, want)
		}
	}
	for range 5 {
		must(t, p.ProposeLong(t.Context(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) {
			for range 200 {
				tried, keep := maps.Clone(model), rng.IntN(5) > 0
				tx.Try(func() bool {
					change(tx, tried)
					compare(tx, tried)
					return keep
				})
				if keep {
					model = tried
				}
				if rng.IntN(300) == 0 {
					clear(model)
					_ = tx.Clear()
				}
			}
		}}))
	}
}

// A transaction of etcd's API deletes a key by replacing its head, and may then read a range.
func TestWalkOverManyReplacedKeysIsNotRefused(t *testing.T) {
	p, _ := newLeveled(t)
	putAll := func(tx *Tx, _ int) {
		for i := range mostSkipped + 1 {
			_ = tx.Put(fmt.Append(nil, "k", i), nil, 0)
		}
	}
	must(t, p.ProposeLong(t.Context(), Long{Limit: time.Hour, Eval: putAll}))
	must(t, p.ProposeLong(t.Context(), Long{Limit: time.Hour, Eval: func(tx *Tx, _ int) {
		tx.Try(func() bool {
			putAll(tx, 0)
			first := ""
			_, _, err := tx.Walk([]byte("k"), []byte("k"), func(key []byte, _ command.Meta) command.Step {
				first = string(key)
				return command.Step{Stop: true}
			})
			if err != nil || first != "k0" {
				t.Errorf("the first key: %q, %v", first, err)
			}
			return false
		})
	}}))
}
