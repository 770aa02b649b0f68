package command

import (
	"strings"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// level is the option for Spec.Level.
type level int

func (l level) apply(s *Spec) { s.Level = int(l) }

// levelOf returns the feature level of the data in tx.
func levelOf(tx Tx) int {
	value, _, _ := fetch(tx, keyspace.Level)
	return keyspace.ParseLevel(value)
}

// LevelTooLow is the reply to a command whose feature level the cluster has not reached. The reason
// says what holds the level back.
func LevelTooLow(spec *Spec, reason string) *Reply {
	return refuse("%s needs feature level %d, which the cluster has not reached: %s", strings.ToUpper(spec.Name), spec.Level, reason)
}
