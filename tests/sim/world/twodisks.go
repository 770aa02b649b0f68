package world

// Two disks have faults at once. The cluster heals both if it can commit. Otherwise its status must
// name a command, and the operator follows it.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

var namesACommand = newChecker("names a command", "A healing that cannot go on names the command that ends its wait.")

// operatorWait is how long the operator lets a wait with a command last.
const operatorWait = 20 * time.Second

func (m *machine) mayShareDamage() bool {
	return m.isSoonReplaced() && !slices.ContainsFunc(m.w.machines, func(m *machine) bool { return !m.mayBeDamaged() })
}

// twoBadDisks takes another node's data away, and then flips a bit of this one. If the two cannot
// heal, the operator puts the bit right, because the programs of this phase outlive no recovery.
func twoBadDisks(m *machine) {
	other := m.other()
	spoiled := other.beginSpoiling()
	defer spoiled()
	m.w.samples.began.Add(1)
	m.drive.damages.Add(1)
	path, offsets := m.chooseBytes()
	time.Sleep(3 * time.Second) // damage at the very end of the log looks like a torn write
	if m.w.canLoseOne() != nil || filepath.Ext(path) == ".db" {
		return
	}
	up := other.down(false)
	if rand.IntN(2) == 0 {
		other.wipe()
	} else {
		other.drive.damages.Add(1)
		other.flip(filepath.Join(storeIn(dataDir), "MANIFEST"), []int64{40}, nil)
	}
	m.w.note("", "%s has lost its data, and %s has damage in %s at %d", other.name, m.name, path, offsets)
	m.w.samples.began.Add(1)
	was := m.flip(path, offsets, nil)
	up()
	if rand.IntN(3) == 0 {
		m.down(false)()
	}
	for began := time.Now(); was != nil && m.stillHas(path, was); time.Sleep(time.Second) {
		advised := time.Since(began) > operatorWait && m.w.advice(false) != ""
		if advised {
			m.w.checked(namesACommand)
		}
		if (advised || m.whole() == nil && other.whole() == nil) && m.flip(path, offsets, was) != nil {
			m.down(false)()
			return
		}
	}
	m.w.reach(twoHealed)
}

// advice returns the command that some node's status names for a cluster that cannot heal, or "".
func (w *world) advice(onlyManual bool) string {
	for _, m := range w.machines {
		var status cluster.ClusterStatus
		if w.askJSON(m, &status, "RAFTCASK", "STATUS") != nil {
			continue
		}
		for _, st := range status.Nodes {
			d := st.Disk
			if d.Troubled() && (d.Stage == cluster.StageManual || !onlyManual) && d.Command != "" && !strings.HasPrefix(d.Command, "raftcask cluster") {
				return d.Command
			}
		}
	}
	return ""
}

// damageOlderSnapshot damages the directory of a voter other than the founder, which has the newest
// one. It returns that machine, or nil if it has chosen none.
func (d *disaster) damageOlderSnapshot(voters []string, ids map[*machine]string) *machine {
	m := d.founder.other()
	if !slices.Contains(voters, ids[m]) || !m.mayBeDamaged() || m.flip(filepath.Join(storeIn(dataDir), "MANIFEST"), []int64{40}, nil) == nil {
		return nil
	}
	m.drive.spoiled.Store(true)
	return m
}

// followAdvice waits until the status asks for a recovery, and makes one from all directories but
// the damaged one.
func (d *disaster) followAdvice(damaged *machine) error {
	err := poll(healTime, func() error {
		if !strings.HasPrefix(d.advice(true), "raftcask recover") {
			return errors.New("no status asks for a recovery")
		}
		return nil
	})
	if d.checked(namesACommand); err != nil {
		return err
	}
	args := []string{"recover", "--yes"}
	for _, m := range d.machines {
		m.down(false)
		if m.locked(func() { d.old[m.index] = m.disk }); m != damaged {
			d.on.disks[m.name], args = d.old[m.index].KillClone(), append(args, m.mountedDir())
		}
		m.wipe()
	}
	damaged.drive.spoiled.Store(false)
	d.minority = false // no old directory returns
	if err := d.found(founding{byRecover, job{args: args}, func() error { return d.recoverAgain(args) }}); err != nil {
		return fmt.Errorf("the advice fails: %w", err)
	}
	d.reach(adviceFollowed)
	return d.grow()
}
