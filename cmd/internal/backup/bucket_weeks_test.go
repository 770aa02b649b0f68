package backup

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// modeled is a cluster, and what its user knows of its backups.
type modeled struct {
	oneKey
	follows   bool
	retention time.Duration
	isCopy    bool // another cluster has claimed the prefix since this one began
	moments   []backedUp
	lost      time.Time // the store has lost something from before this time
}

type backedUp struct {
	at    time.Time
	index uint64
	state string
}

func (c *modeled) last() backedUp { return c.moments[len(c.moments)-1] }

// weeks plays the life of one prefix.
type weeks struct {
	*world
	rng                 *rand.Rand
	all                 []*modeled // in the order of their first backups
	production, staging *modeled   // staging is nil between drills
	outcomes            map[string]int
}

// RAFTCASK_SEED chooses other weeks.
func TestWeeksOfDrillsAndDisastersRestoreTheExpectedMomentOrRefuse(t *testing.T) {
	if testing.Short() {
		t.Skip("restores more than a hundred times")
	}
	seed := seedtest.New(t)
	inWorld(t, func(w *world) {
		m := &weeks{world: w, rng: rand.New(rand.NewPCG(seed, 0)), outcomes: map[string]int{}}
		defer func() { w.t.Logf("seed %d: %d clusters, %v", seed, len(m.all), m.outcomes) }()
		m.production = m.found(5, 3*day)
		for end := time.Now().Add(35 * day); time.Now().Before(end); time.Sleep(time.Duration(1+m.rng.IntN(20)) * time.Hour) {
			m.step()
			m.restoreLatest()
			m.restoreEarlierPoint()
		}
		if seed == 0 && len(m.outcomes) < 5 {
			w.t.Error("some outcomes have not occurred")
		}
	})
}

func (m *weeks) found(index uint64, keep time.Duration) *modeled {
	c := &modeled{oneKey: oneKey{id: fmt.Sprint("cluster-", len(m.all)), index: index, keep: keep}, follows: m.rng.IntN(2) == 0, retention: keep}
	m.all = append(m.all, c)
	m.run(c)
	c.keep = 0 // the bucket remembers it
	return c
}

func (m *weeks) step() {
	p := m.production
	restored := p.index + keyspace.SkippedIndexes + m.rng.Uint64N(keyspace.SkippedIndexes)
	switch n := m.rng.IntN(20); {
	case n == 0: // a disaster
		m.production = m.found(restored, 3*day)
	case n == 1: // a drill
		m.staging = m.found(restored, time.Hour)
	case n == 2:
		m.staging = nil
	case n < 6 && m.staging != nil:
		m.run(m.staging)
	case n < 10 && m.ambiguous():
		p.owner = p.id
		for _, c := range m.all {
			c.isCopy = c != p
		}
		m.run(p)
		p.owner = ""
	case n == 10:
		if logs := m.Names(p.id + "/log/"); len(logs) > 1 {
			m.Delete(logs[len(logs)-2])
		}
		p.lost = time.Now()
		m.run(p)
	case n == 11:
		for _, name := range m.Names(p.id + "/data/") {
			m.Archive(name, "GLACIER")
		}
		p.lost = time.Now()
		m.run(p)
	default:
		m.run(p)
	}
}

func (m *weeks) run(c *modeled) {
	m.said.Reset()
	note := func() { c.moments = append(c.moments, backedUp{time.Now(), c.index, c.state()}) }
	if c.follows {
		r := m.start(&c.oneKey, true)
		r.reconcile()
		for range 2 {
			r.log(false)
			note()
		}
		r.stop()
	} else {
		m.backUp(&c.oneKey)
		note()
	}
	if m.ambiguous() {
		m.wantText(&m.said, "a restore needs the address of one folder")
	}
}

func (m *weeks) line() []*modeled {
	return slices.DeleteFunc(slices.Clone(m.all), func(c *modeled) bool { return c.isCopy })
}

func (m *weeks) ambiguous() bool { return len(m.line()) > 1 }

func (m *weeks) restoreLatest() {
	got, err := m.restore(m.origin(address), latest)
	switch line := m.line(); {
	case m.ambiguous() && errors.Is(err, bucket.ErrAmbiguous):
		m.outcomes["ambiguous"]++
	case !m.ambiguous() && got == line[len(line)-1].last().state:
		m.outcomes["latest"]++
	default:
		m.t.Fatalf("the address gives %q, %v; want %q, unless it is ambiguous: %t", got, err, line[len(line)-1].last().state, m.ambiguous())
	}
}

// restoreEarlierPoint restores an earlier moment, by its time or its revision, from the prefix or a
// folder.
func (m *weeks) restoreEarlierPoint() {
	c := m.all[max(len(m.all)-1-m.rng.IntN(3), 0)]
	want := c.moments[m.rng.IntN(len(c.moments))]
	until := []target{justAfter(want.at), {index: want.index, millis: latest.millis}}[m.rng.IntN(2)]
	from, kept := address+"/"+c.id, want.at.After(c.lost) && c.last().at.Sub(want.at) < c.retention
	byTime := until.index == latest.index
	ofCopy := false // a time would select a moment of the owner
	if !m.ambiguous() && (!c.isCopy || !byTime) && m.rng.IntN(4) > 0 {
		from, ofCopy = address, c.isCopy
	}
	switch got, err := m.restore(m.origin(from), until); {
	case byTime && want == c.last() && err != nil && strings.Contains(err.Error(), "leave --until out"):
		m.outcomes["after the end"]++
	case got == want.state && !ofCopy:
		m.outcomes["moment"]++
	case err != nil && ofCopy && strings.Contains(err.Error(), "an earlier restore"):
		m.outcomes["left over"]++
	case err != nil && !kept:
		m.outcomes["pruned or lost"]++
	default:
		m.t.Fatalf("%s until %+v gives %q, %v; want %q (kept: %t, of a copy: %t)", from, until, got, err, want.state, kept, ofCopy)
	}
}
