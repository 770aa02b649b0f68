package world

// Clients send what package grammar makes up, in pipelines, transactions and scripts. Each client
// is the only writer of its keys and databases, so package model knows every reply. An error that
// the model does not expect must be a refusal with a cause (refusals.go).

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/grammar"
	"github.com/raftcask/raftcask/tests/sim/model"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// commander is one of the clients.
type commander struct {
	*program
	courier
	flushes   *flushes
	databases []int // most commands use the first

	model      *model.Model
	source     *grammar.Source
	generation int       // each has keys of its own
	stepsLeft  int       // in this generation
	filled     bool      // the generation has had a Refill since the last flush
	flushed    int       // flushes.applied, as the model knows it
	popped     time.Time // the generation's first pop was sent then; zero before
}

// flushes counts the calls of FLUSHALL, which take the keys of all clients. One that never ends,
// because nobody can tell its outcome, stops them.
type flushes struct {
	begun, ended, applied atomic.Int32
	last                  lastSeen // when one was applied
}

func sendCommands(p *program) {
	p.net = p.net.asOperator() // FLUSHALL, KEYS, SORT and RESTORE are in @dangerous

	if oneIn(4) { // beside etcd's keys, FLUSHALL takes another way
		_, _ = p.sendOne(etcdArgs(&mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte("beside")}})) // either way is right
	}
	var resting atomic.Bool
	var running sync.WaitGroup
	shared := &flushes{}
	for i, databases := range [][]int{{0, 2}, {3, 4}, {5, 6}, {7, 8}} { // the operator has 1, and the chores have 9
		c := &commander{program: p, flushes: shared, databases: databases, model: model.New("")}
		c.courier = courier{of: p, id: fmt.Sprint("c", i), once: i%2 == int(p.plan.seed/6%2), quick: oneIn(4)}
		running.Go(func() {
			defer c.conn.close()
			for c.renew(); !resting.Load(); time.Sleep(upTo(150 * time.Millisecond)) {
				c.play(c.draw())
			}
			c.audit()
		})
	}
	p.finals = append(p.finals, func() {
		resting.Store(true)
		running.Wait()
	})
}

// renew goes on with other keys, of other types and sizes.
func (c *commander) renew() {
	if c.source != nil {
		c.conn.close()
		c.carry(c.databases[0], []*model.Step{{Commands: [][]string{{"DELPREFIX", c.source.Prefix}}}}, time.Second)
	}
	c.generation++
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	o := grammar.Options{
		Prefix: fmt.Sprintf("%s.%d/", c.id, c.generation), Databases: c.databases, Groups: grammar.SomeGroups(rng),
		Size: []int{4, 4, 4, 150, 150, boardMembers * 3 / 2}[rand.IntN(6)],
		Dump: func(key string) string { return c.model.Dump(c.databases[0], key) },
	}
	if c.plan.shrunk {
		o.Size = pick(4, 20, 60, 60, 150, 400)
	}
	c.source, c.stepsLeft = grammar.New(rng, o), 100+rand.IntN(200)
	c.model.Reset(o.Prefix)
	c.filled, c.popped = false, time.Time{}
}

// draw returns the next pipeline.
func (c *commander) draw() (steps []*model.Step) {
	if c.stepsLeft <= 0 {
		c.audit()
		c.renew()
	}
	add := func(multi model.Multi, commands ...[]string) {
		steps = append(steps, &model.Step{Commands: commands, Multi: multi})
	}
	if !c.filled || oneIn(6+c.source.Size/200) {
		refill := c.source.Refill()
		for _, args := range refill {
			add(model.Alone, args)
		}
		if key := refill[0][1]; c.plan.shrunk {
			for _, args := range c.source.Stir(key) {
				add(model.Alone, args)
			}
			add(model.Plain, model.Audit(key)...)
		}
		c.filled = true
	}
	for range 1 + rand.IntN(6) {
		switch args, n := c.source.Next(), rand.IntN(100); {
		case n < 8:
			add(model.Plain, args, c.source.Next(), c.source.Next())
		case n < 12:
			add(model.Plain, model.Audit(c.source.Key())...)
		case n < 18 && model.Exact(args):
			add(model.Alone, grammar.Script(args, n == 12))
		case n < 33 && len(args) > 1 && slices.Contains(c.source.Keys(), args[1]): // before others hide its effect
			add(model.Alone, args)
			add(model.Plain, model.Audit(args[1])...)
		case n >= 88 && model.Undoable(args):
			steps = append(steps, c.drawUndoable(args)...)
		default:
			add(model.Alone, args)
		}
	}
	if oneIn(600) || oneIn(10) && c.someNodeLags() && !c.flushes.last.since(time.Now().Add(-5*time.Second)) {
		if flush := c.source.Flush(); oneIn(3) {
			add(model.Plain, c.source.Next(), flush, c.source.Next())
		} else {
			add(model.Alone, flush)
		}
		add(model.Alone, c.source.Next())
	}
	return steps
}

// drawUndoable returns a transaction that begins with this command and may be taken back, and a
// read of what it has left.
func (c *commander) drawUndoable(first []string) []*model.Step {
	s := &model.Step{Commands: [][]string{first}, Multi: pick(model.Atomic, model.Atomic, model.Preview)}
	for more := rand.IntN(4); more > 0; more-- {
		if args := c.source.Next(); model.Undoable(args) {
			s.Commands = append(s.Commands, args)
		}
	}
	if oneIn(8) { // large values, which take many records
		s.Commands = append(c.source.Refill(), s.Commands...)
	}
	if oneIn(3) {
		missing := c.source.Prefix + "missing"
		s.Commands = slices.Insert(s.Commands, 1+rand.IntN(len(s.Commands)), []string{"RENAME", missing, missing})
	}
	return append([]*model.Step{s}, c.readKeysOf(s)...)
}

// someNodeLags reports whether a node lacks many entries, so that it may need a snapshot.
func (w *world) someNodeLags() bool {
	return slices.ContainsFunc(w.machines, func(m *machine) bool {
		p := m.process.Load()
		return p == nil || p.store() == nil || appliedBy(p.store())+20 < w.history.seen()
	})
}

// audit reads all keys.
func (c *commander) audit() {
	var reads [][]string
	for _, key := range c.source.Keys() {
		reads = append(reads, model.Audit(key)...)
	}
	c.play([]*model.Step{{Commands: reads, Multi: model.Plain}})
}

func has(s *model.Step, names ...string) bool {
	return slices.ContainsFunc(s.Commands, func(args []string) bool { return slices.Contains(names, args[0]) })
}

func isPop(s *model.Step) bool {
	return s.Multi == model.Alone && has(s, "LPOP", "RPOP", "LMPOP", "BLPOP", "BRPOP", "BLMPOP", "ZPOPMIN", "ZPOPMAX", "ZMPOP", "BZPOPMIN", "BZPOPMAX", "BZMPOP")
}

func isRolledBack(s *model.Step) bool {
	text, _ := s.Reply.(harness.RedisError)
	return harness.FirstWord(string(text)) == "ROLLBACK"
}

// mayHaveReturned reports whether a failure may have brought a popped element back, which the model
// cannot know.
func (c *commander) mayHaveReturned() bool {
	const soonest = 3 * time.Second
	return !c.popped.IsZero() && time.Since(c.popped) > soonest && c.failed(anyNode, c.popped, time.Now())
}

// play sends a pipeline, and checks its replies.
func (c *commander) play(steps []*model.Step) {
	begun := c.flushes.begun.Load()
	if begun != c.flushes.ended.Load() {
		return
	}
	if applied := int(c.flushes.applied.Load()); applied != c.flushed {
		c.flushed, c.filled = applied, false
		c.model.Reset(c.source.Prefix)
	}
	flush := slices.IndexFunc(steps, func(s *model.Step) bool { return has(s, "FLUSHALL") })
	timeout := c.someTimeout()
	if flush >= 0 { // the other clients wait for its outcome
		begun, timeout = c.flushes.begun.Add(1), min(timeout, time.Second)
	}
	c.stepsLeft -= len(steps)
	db := c.databases[rand.IntN(8)/7]
	sent := c.carry(db, steps, timeout)
	if c.popped.IsZero() && slices.ContainsFunc(steps, isPop) {
		c.popped = sent.began
	}
	inDoubt := slices.DeleteFunc(slices.Clone(steps), func(s *model.Step) bool { return s.Outcome != model.Unknown || !s.Writes() })
	if slices.ContainsFunc(inDoubt, func(s *model.Step) bool { return has(s, "FLUSHALL", "FLUSHDB") }) {
		c.say("cannot learn the outcome of a flush, which ends all commands")
		c.flushes.begun.Add(1)
		return
	}
	if flush >= 0 {
		c.endFlush(steps[flush])
	}
	followed := c.explain(append(steps, c.readBack(db, inDoubt)...), len(inDoubt), begun)
	c.checkRefusals(steps, sent)
	if !followed || len(inDoubt) > 0 {
		c.renew()
	}
}

func (c *commander) endFlush(s *model.Step) {
	if s.Outcome != model.Refused {
		c.say("has flushed all keys")
		c.flushed++
		c.flushes.applied.Add(1)
		c.flushes.last.note()
		if c.someNodeLags() {
			c.reach(flushedPastNode)
		}
	}
	c.flushes.ended.Add(1)
}

// someTimeout is mostly longer than a node may take.
func (c *commander) someTimeout() time.Duration {
	switch {
	case oneIn(60):
		return upTo(4*c.plan.syncTime + c.plan.trip)
	case oneIn(2):
		return 2 * time.Second
	}
	return c.plan.leaderWait + 5*time.Second
}

// readBack reads, at one moment, the keys of the steps in doubt.
func (c *commander) readBack(db int, inDoubt []*model.Step) []*model.Step {
	read := c.readKeysOf(inDoubt...)
	if read != nil {
		c.carry(db, read, 2*time.Second)
	}
	return read
}

// readKeysOf returns one step that reads the keys of these steps, or nil if they have none.
func (c *commander) readKeysOf(steps ...*model.Step) []*model.Step {
	read := &model.Step{Multi: model.Plain}
	for _, key := range c.source.Keys() {
		if slices.ContainsFunc(steps, func(s *model.Step) bool { return slices.Contains(slices.Concat(s.Commands...), key) }) {
			read.Commands = append(read.Commands, model.Audit(key)...)
		}
	}
	if len(read.Commands) == 0 {
		return nil
	}
	return []*model.Step{read}
}

// mostInDoubt limits the writes that the model tries both ways.
const mostInDoubt = 5

// explain reports whether the model has followed the steps. It cannot if another client has begun a
// flush meanwhile.
func (c *commander) explain(steps []*model.Step, inDoubt int, flushes int32) (followed bool) {
	err := model.ErrBlind
	if inDoubt <= mostInDoubt && c.flushes.begun.Load() == flushes {
		err = c.model.Explain(steps)
	}
	if c.checks(rightCommands, errors.Is(err, model.ErrBlind) || err != nil && c.mayHaveReturned()) && err != nil {
		for _, s := range steps {
			c.say("%s: %v: outcome %d, %.80s", c.id, s, s.Outcome, fmt.Sprint(s.Reply))
		}
		c.object(rightCommands, "%s at %s: %v", c.id, c.at.name, err)
	}
	if err == nil && slices.ContainsFunc(steps, isRolledBack) {
		c.reach(rolledBack)
	}
	if err == nil && inDoubt > 0 {
		c.reach(doubtExplained)
	}
	return err == nil
}

func (c *commander) checkRefusals(steps []*model.Step, sent delivery) {
	onlyReads, first := !slices.ContainsFunc(steps, (*model.Step).Writes), true
	for i, s := range steps {
		text, r := sent.errors[i], refusal.Case{Held: !c.quick, OnlyReads: onlyReads, AddsNothing: s.AddsNothing}
		if c.plan.shrunk { // the model cannot tell which small values are one record
			r.AddsNothing = false
		}
		if text == "" {
			continue
		}
		if row := grammar.Row(s.Commands[0]); s.Multi == model.Alone && !row.Script {
			r.Tolerated = !slices.Contains(row.Flags, "denyoom")
			r.OnlyDeletes = first && has(s, "DEL", "UNLINK")
		}
		first, r.Took = false, sent.took
		c.checkRefusal(c.name, sent.to, s.String(), text, sent.began, r)
	}
}
