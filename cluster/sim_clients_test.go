package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/command"
)

// clients write and read, and remember what they were told.
//
// A write gets a number when the leader evaluates it, so the numbers grow in the order of the log.
// It puts its number into the first key. It may also put it into others, delete some, or clear
// everything. So the first key always tells which write was the last, and each write notes what it
// found and what it left. In the end, all answers must agree on one order of the writes, and:
//
//   - the order has every acknowledged write, and none that was refused;
//   - each write and each read found all its keys as one write had left them;
//   - each read shows all that had been acknowledged or read before it;
//   - a write with the answer "unknown" is over: if a later read does not show it, it is never
//     applied.
//
// At the moment of its acknowledgement a write must be on the disks of a majority (checkDisks).
//
// Besides, a key with a time to live does not expire early, and does not come back. No two nodes
// lead in one term, and no node votes for two candidates in one term.
type clients struct {
	sim    *simulation
	dice   *dice
	clock  atomic.Int64 // numbers the questions and answers, because many of them have the same simulated time
	number atomic.Int64 // the number of the last write that was evaluated
	writes atomic.Int64 // how many writes were acknowledged

	mu      sync.Mutex
	answers []answer          // in the order in which clients had them
	decided map[string]string // what may never change: who leads in a term, and whom a node votes for
}

// answer is what a client was told. The state of a key is the number in its value, or 0 if the key
// does not exist.
type answer struct {
	number      int64   // of the write, or of the last write that a read showed
	found       []int64 // the state of the keys that were read; a write reads all of them
	left        []int64 // the state of all keys after a write; nil for a read
	err         error   // the error of a write; nil for a read
	asked, told int64   // when the client asked, and when it had the answer, by clients.clock
}

var (
	simKeys = bytes.Fields([]byte("a b c d e f g h i j k l m n o p"))
	expires = []byte("expires") // the key with a time to live
)

func newClients(s *simulation, d *dice) *clients {
	return &clients{sim: s, dice: d, decided: map[string]string{}}
}

// start starts the traffic. Long runs differ in how much traffic they have.
func (c *clients) start() (stop func()) {
	var over atomic.Bool
	var work sync.WaitGroup
	pause := 500 * time.Millisecond
	if c.sim.long {
		pause = []time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 2 * time.Second}[c.dice.n(3)]
	}
	repeat := func(turn func(p *process)) {
		work.Go(func() {
			for !over.Load() {
				if p := c.sim.leader(); p != nil {
					turn(p)
				}
				time.Sleep(10*time.Millisecond + c.dice.upTo(pause))
			}
		})
	}
	for i := range 4 {
		repeat(c.write)
		repeat(func(p *process) { c.read(p, simKeys[:1+5*i]) })
	}
	repeat(func(p *process) { c.watchExpiry(p, &over) })
	return func() { over.Store(true); work.Wait() }
}

// progress returns a function that returns nil when n more writes have been acknowledged.
func (c *clients) progress(n int64) func() error {
	goal := c.writes.Load() + n
	return func() error {
		if missing := goal - c.writes.Load(); missing > 0 {
			return fmt.Errorf("%d writes are missing", missing)
		}
		return nil
	}
}

func (c *clients) write(p *process) {
	a := answer{asked: c.clock.Add(1)}
	padding := c.dice.n(1500)
	if c.dice.n(50) == 0 {
		padding = c.dice.n(40_000)
	}
	a.err = errors.Join(p.node.group.Propose(context.Background(), 1, 256, func(tx *Tx, _ int) {
		var err error
		if a.found, err = look(tx, simKeys); err != nil {
			c.sim.violated("%s cannot read: %v", p.name, err)
			return
		}
		// Keys and values are valid, so no change fails.
		a.number, a.left = c.number.Add(1), slices.Clone(a.found)
		if c.dice.n(200) == 0 {
			value, meta, ok, _ := tx.Get(expires)
			_ = tx.Clear()
			clear(a.left)
			if ok {
				_ = tx.Put(expires, value, meta.ExpireAt) // as FLUSHALL keeps the users
			}
		}
		for i, key := range simKeys {
			if what := c.dice.n(64); i == 0 || what == 0 {
				a.left[i] = a.number
				_ = tx.Put(key, fmt.Appendf(nil, "%d%*s", a.number, padding, ""), 0)
			} else if what == 1 {
				a.left[i] = 0
				_ = tx.Delete(key)
			}
		}
	})...)
	if p.dead.Load() {
		a.err = ErrUnknown // the process died before it could answer
	}
	switch {
	case a.err == nil:
		c.writes.Add(1)
		c.sim.tally.count("writes", 1)
		if c.dice.n(5) == 0 {
			c.sim.checkDisks(p)
		}
	case Definite(a.err):
		c.sim.tally.count("writes refused", 1)
	default:
		c.sim.tally.count("writes of unknown outcome", 1)
	}
	if a.number > 0 { // it was evaluated
		c.note(a)
	}
}

// read returns the state of the keys, or nil after an error.
func (c *clients) read(p *process, keys [][]byte) []int64 {
	a := answer{asked: c.clock.Add(1)}
	var err error
	if a.found, err = c.get(p, keys); err != nil {
		return nil
	}
	a.number = a.found[0]
	c.sim.tally.count("reads", 1)
	c.note(a)
	return a.found
}

// get reads keys in the same way as the server.
func (c *clients) get(p *process, keys [][]byte) ([]int64, error) {
	g := p.node.group
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if held := g.Lease(ctx); held != nil {
		tx := propose.NewReadTx(slowReads{g.watched, c.dice})
		state, err := look(tx, keys)
		if !tx.SawExpired() && held() && !p.dead.Load() {
			c.sim.tally.count("reads by a lease", 1)
			return state, err
		}
	}
	term := g.LeaderTerm()
	if err := g.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	tx := propose.NewReadTx(slowReads{g.watched, c.dice})
	state, err := look(tx, keys)
	if tx.SawExpired() {
		err = errors.Join(g.Propose(ctx, 1, 256, func(tx *Tx, _ int) { state, _ = look(tx, keys) })...)
	}
	if p.dead.Load() || term == 0 || g.LeaderTerm() != term {
		return nil, ErrNotLeader
	}
	return state, err
}

// slowReads lets others write between two reads of single keys.
type slowReads struct {
	propose.Engine
	dice *dice
}

func (s slowReads) Read(key []byte, maxBytes int) ([]byte, bitcask.Item, error) {
	time.Sleep(s.dice.upTo(20 * time.Millisecond))
	return s.Engine.Read(key, maxBytes)
}

// look reads one key like GET, and several like MGET. It returns the numbers in their values.
func look(tx command.Tx, keys [][]byte) (state []int64, err error) {
	values := make([][]byte, 1)
	if len(keys) == 1 {
		values[0], _, _, err = tx.Get(keys[0])
	} else {
		values, err = tx.GetAll(keys, math.MaxInt)
	}
	for _, value := range values {
		var n int64
		_, _ = fmt.Sscan(string(value), &n) // n stays 0 if there is no key
		state = append(state, n)
	}
	return state, err
}

func (c *clients) note(a answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.told = c.clock.Add(1)
	c.answers = append(c.answers, a)
}

// check judges the answers when the cluster is at rest.
func (c *clients) check() {
	var last []int64
	for ; last == nil; time.Sleep(10 * time.Millisecond) {
		if p := c.sim.leader(); p != nil {
			last = c.read(p, simKeys)
		}
	}
	writes := map[int64]answer{0: {left: make([]int64, len(simKeys))}} // 0 is the empty store
	for _, a := range c.answers {
		if a.left != nil {
			writes[a.number] = a
		}
	}
	applied := map[int64]bool{0: true}
	for n := last[0]; n != 0; n = writes[n].found[0] {
		applied[n] = true
	}
	// known is the last write that clients had been told of before the question. It may have had
	// the answer "unknown": if such a write was applied, every read after that answer must show it.
	known, told := int64(0), c.answers
	answers := slices.Clone(c.answers)
	slices.SortFunc(answers, func(a, b answer) int { return cmp.Compare(a.asked, b.asked) })
	for _, a := range answers {
		for ; told[0].told < a.asked; told = told[1:] {
			if applied[told[0].number] {
				known = max(known, told[0].number)
			}
		}
		before := a.found[0]
		switch left := writes[before].left[:len(a.found)]; {
		case !applied[a.number] && a.err == nil:
			c.sim.violated("write %d was acknowledged or read, and is gone", a.number)
		case !applied[a.number]: // as the client was told, or unknown
		case Definite(a.err):
			c.sim.violated("write %d was applied, after the answer %v", a.number, a.err)
		case !slices.Equal(a.found, left):
			c.sim.violated("write %d left %v, and then %v was found", before, left, a.found)
		case before < known:
			c.sim.violated("write %d was the last that a client saw, after %d had been told", before, known)
		}
	}
}

// watchExpiry writes a key with a time to live, and looks at it until it must be gone.
func (c *clients) watchExpiry(p *process, over *atomic.Bool) {
	const tolerance = 3 * time.Second
	began, life := time.Now(), 4*time.Second+c.dice.upTo(8*time.Second)
	err := errors.Join(p.node.group.Propose(context.Background(), 1, 256, func(tx *Tx, _ int) {
		_ = tx.Put(expires, []byte("1"), tx.Latest()+life.Milliseconds()) // the key and the value are valid
	})...)
	if err != nil || p.dead.Load() {
		return
	}
	for gone := false; time.Since(began) < life+tolerance && !over.Load(); time.Sleep(c.dice.upTo(300 * time.Millisecond)) {
		if p = c.sim.leader(); p == nil {
			continue
		}
		state, err := c.get(p, [][]byte{expires})
		switch age := time.Since(began); {
		case err != nil:
		case state[0] != 0 && gone:
			c.sim.violated("an expired key is back")
			return
		case state[0] == 0 && age < life-tolerance:
			c.sim.violated("a key was to live for %v, and is gone after %v", life, age)
			return
		default:
			gone = state[0] == 0
		}
	}
}

// decide records who was chosen, and checks that this choice never changes.
func (c *clients) decide(what, who string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if before, ok := c.decided[what]; ok && before != who {
		c.sim.violated("%s: %s, and then %s", what, before, who)
	}
	c.decided[what] = who
}

// leader returns a process that takes itself for the leader, nil if there is none.
func (s *simulation) leader() *process {
	first := s.clients.dice.n(len(s.machines))
	for i := range s.machines {
		p := s.machines[(first+i)%len(s.machines)].process.Load()
		if p == nil || p.dead.Load() {
			continue
		}
		if raft := p.node.group.instance(); raft != nil {
			if term, ok := raft.leading(); ok {
				s.clients.decide(fmt.Sprintf("leader of term %d", term), p.name)
				return p
			}
		}
	}
	return nil
}
