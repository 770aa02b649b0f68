package command

import (
	"strings"

	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// level is the option for Spec.Level. Only a command that the last release lacks has it.
type level int

func (l level) apply(s *Spec) { s.Level = int(l) }

// levelOf returns the feature level of the data in tx. A transaction or a script cannot change the
// level, and reads it only once.
func levelOf(tx Tx) int {
	b := tx.Bounds()
	if b != nil && b.level > 0 {
		return b.level
	}
	value, _, _ := fetch(tx, keyspace.Level)
	level := keyspace.ParseLevel(value)
	if b != nil {
		b.level = level
	}
	return level
}

// lacksLevel is LevelTooLow for a command that is being evaluated. If the level can rise, the leader
// takes the whole transaction or script back, and runs it again then.
func lacksLevel(tx Tx, spec *Spec) Reply {
	if leader := tx.Env().Leader; leader != nil {
		leader.NeedLevel(downgrade.Need{Level: spec.Level, By: strings.ToUpper(spec.Name)})
	}
	return *LevelTooLow(spec, `"raftcask cluster status" says why`)
}

// LevelTooLow is the reply to a command whose feature level the cluster has not reached. The reason
// says what holds the level back.
func LevelTooLow(spec *Spec, reason string) *Reply {
	return refuse("%s needs feature level %d, which the cluster has not reached: %s", strings.ToUpper(spec.Name), spec.Level, reason)
}
