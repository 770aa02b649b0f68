// Package model says which replies the only writer of some keys must get.
//
//	m := model.New("c1/")
//	err := m.Explain(steps) // for each pipeline, in order
//
// The model runs the code of package command on a map, so it shares nothing with the log, the
// proposer, the engine or the ways between nodes. So that it does not share every mistake of that
// code, it checks the main commands on collections with slices (laws.go).
//
// replies.go has the replies that depend on chance, on the time or on other clients.
package model

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

// MaxValueBytes is the limit that the nodes must have too.
const MaxValueBytes = 1 << 20

// Model has the keys with one prefix, in all databases. It is not safe for concurrent use.
type Model struct {
	prefix  string
	mem     *commandtest.Memory
	scripts *eval.Engine
}

// New returns a model without keys.
func New(prefix string) *Model {
	m := &Model{scripts: eval.New(eval.Limits{MemoryBytes: 4 << 30})} // with little, Go's real heap would matter
	m.Reset(prefix)
	return m
}

// Reset empties the model, and gives it a prefix.
func (m *Model) Reset(prefix string) {
	m.prefix, m.mem = prefix, commandtest.New()
	m.mem.Scripts, m.mem.MaxValueBytes = m.scripts, MaxValueBytes
}

// Outcome is what a client was told of a step.
type Outcome uint8

// The outcomes.
const (
	Unknown  Outcome = iota
	Refused          // it has had no effect
	Applied          // but its reply is lost
	Answered         // Step.Reply has the reply
)

// Multi is the command that begins a transaction.
type Multi string

// The ways to send a step.
const (
	Alone   Multi = "" // one command, without a transaction
	Plain   Multi = "MULTI"
	Atomic  Multi = "MULTI ATOMIC"
	Preview Multi = "MULTI PREVIEW"
)

// MayTakeBack reports whether the transaction is undone at its first error.
func (m Multi) MayTakeBack() bool { return m == Atomic || m == Preview }

// rollback is the reply to EXEC if the command at this index has failed, and all are undone.
func rollback(index int, failure harness.RedisError) harness.RedisError {
	return harness.RedisError(fmt.Sprintf("ROLLBACK %d %s", index, string(failure)))
}

// Step is one command, or one transaction.
type Step struct {
	DB       int
	Commands [][]string // if Multi may take them back, each must be Undoable
	Multi    Multi
	Outcome  Outcome
	Reply    any // as harness.Redis returns it

	// Explain sets this, unless the outcome of an earlier step is unknown.
	AddsNothing bool // the step has got OOM, and would have added nothing to the index
}

// Writes reports whether the step may change data.
func (s *Step) Writes() bool {
	isWrite := func(args []string) bool { return grammar.Row(args).Class == command.Write }
	return s.Multi != Preview && slices.ContainsFunc(s.Commands, isWrite)
}

func (s *Step) String() string {
	var commands []string
	for _, args := range s.Commands {
		commands = append(commands, fmt.Sprintf("%.40q", args[:min(len(args), 14)]))
	}
	text := strings.Join(commands, " ")
	if s.Multi != Alone {
		text = string(s.Multi) + " " + text + " EXEC"
	}
	return text
}

// ErrBlind means that the model cannot follow, because a reply is lost that chance has decided.
var ErrBlind = errors.New("the effect of a command is unknown")

// Explain runs steps that were sent in this order, and returns how the replies differ from the
// model's. It tries each write of unknown outcome both ways, and keeps the first way that fits.
// Another one may fit as well, so the caller must then leave these keys.
func (m *Model) Explain(steps []*Step) error { return m.explain(steps, true) }

func (m *Model) explain(steps []*Step, certain bool) error {
	for i, s := range steps {
		switch {
		case s.Outcome == Refused:
			text, _ := s.Reply.(harness.RedisError)
			s.AddsNothing = certain && strings.HasPrefix(string(text), "OOM ") && !s.Multi.MayTakeBack() && m.addsNothing(s)
		case s.Outcome == Unknown && s.Writes():
			return m.explainBothWays(s, steps[i+1:])
		case s.Outcome != Unknown:
			if err := m.apply(s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Model) explainBothWays(unknown *Step, rest []*Step) error {
	var with error
	m.mem.Try(func() (keep bool) {
		if with = m.apply(unknown); with == nil {
			with = m.explain(rest, false)
		}
		return with == nil
	})
	if with == nil || errors.Is(with, ErrBlind) {
		return with
	}
	without := m.explain(rest, false)
	if without == nil || errors.Is(without, ErrBlind) {
		return without
	}
	return fmt.Errorf("if %v was applied: %.600w; if not: %.600w", unknown, with, without)
}

// apply runs a step, and compares its reply if there is one.
func (m *Model) apply(s *Step) (err error) {
	if !s.Multi.MayTakeBack() {
		return m.applyEach(s)
	}
	if want, fails := m.firstFailure(s); fails {
		if s.Outcome == Answered && s.Reply != want {
			return fmt.Errorf("%v got %.200s, and not %s", s, show(s.Reply), show(want))
		}
		return nil
	}
	m.mem.Try(func() (keep bool) {
		err = m.applyEach(s)
		return s.Multi != Preview
	})
	return err
}

// firstFailure returns the rollback that a step must get, if it has a command that fails. It
// changes nothing.
func (m *Model) firstFailure(s *Step) (reply harness.RedisError, fails bool) {
	m.mem.Try(func() (keep bool) {
		for i, args := range s.Commands {
			if reply, fails = m.run(s.DB, args).(harness.RedisError); fails {
				reply = rollback(i, reply)
				break
			}
		}
		return false
	})
	return reply, fails
}

func (m *Model) applyEach(s *Step) error {
	replies, _ := s.Reply.([]any)
	if s.Multi == Alone {
		replies = []any{s.Reply}
	}
	if s.Outcome == Answered && len(replies) != len(s.Commands) {
		return fmt.Errorf("%v got %.200s", s, show(s.Reply))
	}
	for i, args := range s.Commands {
		var err error
		switch {
		case s.Outcome != Answered && byChance(args):
			return ErrBlind
		case s.Outcome != Answered:
			m.run(s.DB, args)
		default:
			err = m.compare(s.DB, args, replies[i])
		}
		if err != nil {
			return fmt.Errorf("%v in database %d: %w", &Step{Commands: [][]string{args}}, s.DB, err)
		}
	}
	return nil
}

// Dump returns what DUMP answers for a key, or "".
func (m *Model) Dump(db int, key string) string {
	payload, _ := m.run(db, []string{"DUMP", key}).(string)
	return payload
}

// try returns the reply to a command, and takes its effects back.
func (m *Model) try(db int, args []string) (reply any) {
	m.mem.Try(func() (keep bool) {
		reply = m.run(db, args)
		return false
	})
	return reply
}

// run returns the reply to a command. A command that gets an error has no effect.
func (m *Model) run(db int, args []string) any {
	if args[0] == "FLUSHDB" { // the map cannot flush more keys than a low threshold allows
		for _, key := range leaves(m.run(db, []string{"KEYS", "*"})) {
			m.run(db, []string{"DEL", key})
		}
	}
	call := command.Call{Spec: grammar.Row(args), Args: grammar.Bytes(args), DB: db}
	return inRESP2(m.exec(call))
}

func (m *Model) exec(call command.Call) (reply command.Reply) {
	_ = m.mem.Put(keyspace.Level, keyspace.FormatLevel(keyspace.KnownLevel), 0) // the value is short
	if call.Spec.Class != command.Write {
		return m.mem.Exec([]command.Call{call})[0]
	}
	m.mem.Try(func() (keep bool) {
		reply = m.mem.Exec([]command.Call{call})[0]
		return !reply.IsErr()
	})
	return reply
}

// addsNothing reports whether a step would certainly add no record and no expiry time to a node's
// index. A node cuts large values into other records than the model, so these do not count.
func (m *Model) addsNothing(s *Step) (nothing bool) {
	before := m.records()
	m.mem.Try(func() (keep bool) {
		for _, args := range s.Commands {
			if byChance(args) {
				return false
			}
			m.run(s.DB, args)
			for key, now := range m.records() {
				if now != before[key] && !isOneRecord(now) { // its records outlast a deletion in the same step
					return false
				}
			}
		}
		nothing = true
		for key, now := range m.records() {
			was, existed := before[key]
			same := existed && now == was
			overwritten := existed && isOneRecord(was) && isOneRecord(now) && (now.ExpireAt == 0 || was.ExpireAt != 0)
			nothing = nothing && (same || overwritten)
		}
		return false
	})
	return nothing
}

// records leaves out those that a node takes even in a full memory.
func (m *Model) records() map[string]command.Meta {
	all := map[string]command.Meta{}
	m.mem.Scan(0, m.mem.Len(), func(key []byte, meta command.Meta) {
		if meta.Kind != keyspace.Trash && string(key) != string(keyspace.Level) {
			all[string(key)] = meta
		}
	})
	return all
}

func isOneRecord(meta command.Meta) bool {
	if meta.Kind == keyspace.String {
		return meta.ValueLen < 32<<10
	}
	return meta.Kind.Collection() && meta.Kind&keyspace.HasNodes == 0 && meta.ValueLen < 512
}

// Audit returns commands that read all of a key, whatever its type.
func Audit(key string) [][]string {
	return [][]string{
		{"PTTL", key}, {"GET", key}, {"LRANGE", key, "0", "-1"}, {"HGETALL", key}, {"SMEMBERS", key},
		{"ZRANGE", key, "0", "-1", "WITHSCORES"}, {"XRANGE", key, "-", "+"},
	}
}
