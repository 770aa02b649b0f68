package world

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// startFounders starts the founders, and creates the cluster unless they do that by themselves.
func (w *world) startFounders(founders []*machine) {
	rough := w.plan.care.roughStart && len(founders) > 1
	var work sync.WaitGroup
	defer work.Wait()
	for i, m := range founders {
		time.Sleep(upTo(300 * time.Millisecond))
		if rough {
			work.Go(func() { m.startRoughly(i == int(w.plan.seed%uint64(len(founders)))) })
		} else {
			m.holds.Add(-1)
		}
	}
	if !w.plan.byInit {
		return
	}
	at := founders[:1]
	if rough { // init may run at several nodes at once
		at = founders[:2+rand.IntN(len(founders)-1)]
	}
	for _, m := range at {
		args := []string{"RAFTCASK", "INIT", strconv.Itoa(len(founders))}
		if rough && rand.IntN(2) == 0 {
			args = args[:2] // --join names all nodes
		}
		work.Go(func() { w.untilDone(healTime, m, args...) })
	}
}

// startRoughly starts a founder, perhaps late, and lets it die while it agrees to the cluster. The
// unlucky founder may lose its disk then, and the operator does what the manual says.
func (m *machine) startRoughly(unlucky bool) {
	w := m.w
	if unlucky && rand.IntN(2) == 0 {
		time.Sleep(upTo(8 * time.Second))
	}
	dying := make(chan *process, 1)
	disarm := m.setTrap(func(p *process, op simdisk.Op) bool {
		agrees := op.Kind == simdisk.OpRename && filepath.Base(op.To) == datadir.IdentityFile
		if p.server.Load() == nil || !agrees || rand.IntN(2) == 0 {
			return false
		}
		dying <- p
		return true
	})
	m.holds.Add(-1)
	var p *process
	select {
	case p = <-dying:
	case <-time.After(10 * time.Second):
	}
	if disarm(); p == nil || !unlucky && rand.IntN(2) == 0 {
		return
	}
	time.Sleep(upTo(2 * w.plan.syncTime))
	w.note("", "FAULT %s: power cut while the cluster is created", m.name)
	w.reach(diedFounding)
	up := m.down(true)
	time.Sleep(upTo(3 * time.Second))
	if !unlucky || rand.IntN(3) == 0 {
		up()
		return
	}
	w.note("", "FAULT %s: lost disk", m.name)
	m.leaving.Store(true)
	m.wipe()
	up()
	go w.readmit(m)
	w.await(comesBack, m.name+" joins the cluster that it was to found", func() error {
		if m.leaving.Load() {
			return errors.New("it is no member")
		}
		return nil
	})
}

// giveJoin gives the machine the settings of a member, from its next start on.
func (m *machine) giveJoin() {
	m.locked(func() { m.settings.join, m.settings.founders = m.w.addrs(gossipPort), 0 })
}

// growFirstNode lets the others join a node that began without --join. The operator adds the flag
// only if that is needed. Then the power fails, and the node boots first, without its volume.
func (w *world) growFirstNode() bool {
	first := w.machines[0]
	for _, m := range w.machines[1:] {
		m.giveJoin()
		m.holds.Store(0)
	}
	if poll(10*time.Second, w.allReady) != nil {
		w.note("", "OPERATOR restart %s with --join", first.name)
		first.giveJoin()
		first.down(false)()
	}
	if !w.await(comesBack, "the others join "+first.name, w.allReady) {
		return false
	}

	w.note("", "FAULT power cut; %s boots first, without its volume", first.name)
	var ups []func()
	for _, m := range w.machines {
		ups = append(ups, m.down(true))
	}
	var volume *simdisk.Mem
	first.locked(func() { volume = first.disk })
	first.insert(simdisk.NewMem())
	first.holds.Add(-1)
	var err error
	if poll(time.Minute, func() error { return w.ready(w.machines[:1]) }) == nil {
		err = errors.New("it serves a second cluster")
	}
	first.down(false)
	first.insert(volume)
	passed := w.verdict(oneLeader, first.name+" without its volume", err)
	for _, up := range ups {
		up()
	}
	return passed
}
