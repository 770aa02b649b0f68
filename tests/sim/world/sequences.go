package world

// Libraries send WATCH, MULTI and EXEC in a few fixed patterns. The program in this file sends them
// in any order. It takes turns with a second writer, so model.Connection knows every reply.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/model"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// sequence is the life of one connection. It has keys of its own, and ends at the first refusal or
// lost reply.
type sequence struct {
	*program
	prefix     string
	own, other plain
	model      *model.Connection
	unsent     [][]string
	unwatched  uint64 // an entry of the log from before the first open WATCH
}

func sendSequences(p *program) {
	n := 0
	p.repeat(200*time.Millisecond, func() {
		n++
		s := &sequence{
			program: p, prefix: fmt.Sprintf("sequence/%d/", n), model: model.NewConnection(),
			own:   plain{net: p.net, addr: p.anyMachine().at(respPort)},
			other: plain{net: p.net, addr: p.anyMachine().at(respPort)},
		}
		defer s.own.close()
		defer s.other.close()
		for i := 0; i < 20 && !p.ending.Load(); i++ {
			if !s.play(someTransaction()) {
				return
			}
			time.Sleep(upTo(400 * time.Millisecond))
		}
	})
}

// otherWrites stands for a write of the second connection among the names of commands.
const otherWrites = "other"

// someTransaction returns the names of commands. Most of them are in a sensible place.
func someTransaction() (names []string) {
	add := func(n int, usual ...string) {
		for range n {
			if oneIn(8) {
				names = append(names, pick("WATCH", "UNWATCH", "MULTI", "EXEC", "DISCARD", "SELECT", "RESET", "NOTHING"))
			} else {
				names = append(names, pick(usual...))
			}
		}
	}
	add(rand.IntN(7), "WATCH", "WATCH", "WATCH", "WATCH", otherWrites, otherWrites, "GET", "SET", "SELECT")
	add(1, "MULTI")
	add(rand.IntN(4), "GET", "SET", "SET", "INCR", "DEL", "SELECT", otherWrites)
	add(1, "EXEC", "EXEC", "EXEC", "DISCARD")
	return names
}

// play sends commands in pipelines of random lengths. It reports whether the sequence can go on.
func (s *sequence) play(names []string) bool {
	for _, name := range names {
		ok := true
		if name == otherWrites {
			ok = s.flush() && s.writeBeside()
		} else if s.unsent = append(s.unsent, s.withArguments(name)); oneIn(3) {
			ok = s.flush()
		}
		if !ok {
			return false
		}
	}
	return s.flush()
}

func (s *sequence) withArguments(name string) []string {
	key := func() string { return s.prefix + pick("a", "a", "b") }
	switch name {
	case "GET", "INCR", "DEL":
		return []string{name, key()}
	case "SET":
		return []string{name, key(), pick("0", "1", "no number")} // an equal value counts as a write
	case "WATCH":
		return []string{name, key(), key()}[:2+rand.IntN(2)]
	case "MULTI":
		return strings.Fields(string(pick(model.Plain, model.Plain, model.Atomic, model.Preview)))
	case "SELECT":
		return []string{name, pick("0", "0", "10")}
	}
	return []string{name}
}

func (s *sequence) flush() (ok bool) {
	var commands [][]string
	for _, args := range s.unsent {
		commands = append(commands, args)
		if args[0] == "RESET" && s.plan.checklist { // it also logs out
			commands = append(commands, s.net.Auth())
		}
	}
	s.unsent = nil
	if !s.model.Watches() {
		s.unwatched = s.progress.applied.Load()
	}
	began := time.Now()
	replies, answered := s.own.pipeline(commands...)
	if !answered {
		return false
	}
	s.say("%v: %v", commands, replies)
	for i, args := range commands {
		err := s.model.Explain(args, replies[i])
		excuse := errors.Is(err, model.ErrNeedlessAbort) && (s.mayLackLog() || s.conditionsSince(began).Damage)
		if s.objects(rightSequences, err != nil, excuse) {
			s.object(rightSequences, "at %s: %v", s.own.addr, err)
			return false
		}
	}
	return true
}

// mayLackLog reports whether the leader's log may begin after an open WATCH.
func (s *sequence) mayLackLog() bool {
	store := s.leadersStore()
	return store == nil || store.FirstIndex() == 0 || store.FirstIndex() > s.unwatched
}

func (s *sequence) writeBeside() (ok bool) {
	choose, write := s.withArguments("SELECT"), s.withArguments(pick("SET", "SET", "DEL"))
	replies, answered := s.other.pipeline(choose, write)
	s.say("the second writer: %v %v: %v", choose, write, replies)
	s.model.Beside(choose[1], write)
	return answered
}

// pipeline sends commands together. It reports false if a reply is lost, or has a refusal.
func (c *plain) pipeline(commands ...[]string) (replies []any, answered bool) {
	var request []byte
	for _, args := range commands {
		request = append(request, harness.Encode(args...)...)
	}
	err := c.open(5 * time.Second)
	if err == nil && len(request) > 0 {
		_, err = c.conn.Write(request)
	}
	replies = make([]any, len(commands))
	for i := 0; i < len(replies) && err == nil; i++ {
		replies[i], err = c.conn.Receive()
	}
	if err != nil {
		c.close()
	}
	return replies, err == nil && refusal.CauseOf(fmt.Sprint(replies)) == refusal.None
}
