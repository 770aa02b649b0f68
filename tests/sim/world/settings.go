package world

// The operator changes a stored setting, also during faults. At the end, after a power cut of all
// nodes, each of them must have the last change.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
)

// changedSetting has no effect on the programs at the values that the operator gives it.
const changedSetting = "tracking-table-max-keys"

// settingChanges has the values that the cluster may have.
type settingChanges struct {
	mu      sync.Mutex
	last    string   // of the last acknowledged change; empty if there was none
	unknown []string // of changes without an OK, which a node may still have tried to store later
}

func (w *world) changeSettings() (done bool) {
	// Below the highest level, the command changes one node.
	stored := !w.plan.upgrade || w.isUpgraded.Load()
	value := strconv.Itoa(1e6 + rand.IntN(1e6))
	done = w.send(w.anyMachine(), "CONFIG", "SET", "notify-keyspace-events", pick("", "KEA"), changedSetting, value)
	s := &w.settingChanges
	s.mu.Lock()
	defer s.mu.Unlock()
	if done && stored {
		s.last = value
	} else {
		s.unknown = append(s.unknown, value)
	}
	return done
}

func (w *world) checkSettings() {
	s := &w.settingChanges
	s.mu.Lock()
	last, possible := s.last, append([]string{s.last}, s.unknown...)
	s.mu.Unlock()
	if last == "" {
		return
	}
	w.await(sameSettings, "all nodes have the last value of "+changedSetting, func() error {
		possible := possible
		for _, m := range w.machines {
			reply, err := w.ask(m, "CONFIG", "GET", changedSetting)
			if err != nil {
				return err
			}
			got := fmt.Sprintf("%s", reply)
			i := slices.IndexFunc(possible, func(value string) bool { return got == "["+changedSetting+" "+value+"]" })
			if i < 0 {
				return fmt.Errorf("%s has %s, want one of %s", m.name, got, possible)
			}
			possible = possible[i : i+1] // the others must have the same
		}
		return nil
	})
}
