package world

// Large collections, large values and flushes would make every snapshot of a run expensive, and
// would take the keys of other programs. So they come when the traffic has been checked.

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// chore is some commands that may be repeated, and the reply to the last of them.
type chore struct {
	commands [][]string
	want     string
}

func newChore(want string, commands ...string) chore {
	c := chore{want: want}
	for _, line := range commands {
		c.commands = append(c.commands, strings.Fields(line))
	}
	return c
}

// numbered joins the results of a format for the numbers below n.
func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

// chores returns work for an empty database. The sizes are above those from which a result goes
// ahead of its command, an entry is sent in parts, and a flush leaves its keys to the sweep.
func chores() []chore {
	keys := "MSET" + numbered(" k%04d v", 2100)
	flush := []string{"FLUSHDB", "FLUSHALL"}[rand.IntN(2)]
	return []chore{
		newChore("1500", "SADD set"+numbered(" %0100d", 1500), "SCARD set"),
		newChore("1500", "SUNIONSTORE copy set"),
		newChore("1500", "DEL set", "SCARD copy"),
		newChore("[1 0]", fmt.Sprintf("SMISMEMBER copy %0100d %0100d", rand.IntN(1500), 1500)),
		newChore("600000", "SET large "+numbered("%06d", 100_000), "STRLEN large"),
		newChore("099999", "GETRANGE large -6 -1"),
		newChore("2102", keys, "DBSIZE"),
		newChore("[OK 0 2102 [k0000x] []]", "DEL k0000", "MULTI", "SET k0000x v", "DEL k0000", "DBSIZE", "KEYS k0000*", "KEYS set", "EXEC"),
		newChore("2003", "DELPREFIX k20", "SET k0000 v", "DBSIZE"),
		newChore("[OK OK 1 [after]]", "MULTI", flush, "SET after v", "DBSIZE", "KEYS *", "EXEC"),
		newChore("[<nil> v]", "MGET k0001 after"),
		newChore("0", "SCARD copy"),
		newChore("0", "FLUSHALL", "DBSIZE"),
	}
}

// firstSteps returns what somebody tries in a new cluster. Without etcd's keys, FLUSHALL clears the
// whole store, and must write again what it keeps.
func firstSteps() []chore {
	script := []string{"EVAL", "return redis.call('GET', KEYS[1])", "1", "tried"}
	sha := fmt.Sprintf("%x", sha1.Sum([]byte(script[1])))
	return []chore{
		newChore("1", "ONCE first-steps 1 INCR tried"),
		{[][]string{script}, "1"},
		newChore("[0 [tried]]", "SCAN 0 COUNT 100000"),
		newChore("[OK [0 [pending]]]", "MULTI", "SET pending v", "SCAN 0 MATCH p* COUNT 100000", "EXEC"),
		newChore("[OK OK 1 after]", "MULTI", "FLUSHALL", "SET after v", "DBSIZE", "RANDOMKEY", "EXEC"),
		newChore("1", "ONCE first-steps 1 INCR tried"),
		newChore("<nil>", "EVALSHA "+sha+" 1 tried"),
		newChore("0", "FLUSHDB", "DBSIZE"),
	}
}

// tryOut takes the first steps, before any program runs.
func (w *world) tryOut() bool {
	return !w.plan.care.firstSteps || !slices.ContainsFunc(firstSteps(), func(c chore) bool { return !w.doChore(c) })
}

// doChores kills leaders between the chores, so that their successors must finish what goes on in
// the background.
func (w *world) doChores() bool {
	w.note("", "PHASE chores")
	for _, c := range chores() {
		if !w.doChore(c) {
			return false
		}
		if leader := w.leader(); leader != nil && rand.IntN(5) == 0 {
			time.Sleep(upTo(time.Second >> rand.IntN(8)))
			w.inject(faults[rand.IntN(2)], leader, upTo(time.Second)+1)
		}
	}
	return w.await(comesBack, "all nodes are ready after the chores", w.allReady)
}

func (w *world) doChore(c chore) bool {
	var got string
	what := fmt.Sprintf("%.60s", fmt.Sprint(c.commands))
	if !w.await(comesBack, what, func() (err error) { got, err = w.tryChore(c); return err }) {
		return false
	}
	if w.checked(rightAnswers); got != c.want {
		w.violate(rightAnswers, "", "%s: the reply is %.200s, not %s", what, got, c.want)
		return false
	}
	return true
}

func (w *world) tryChore(c chore) (last string, err error) {
	conn := plain{net: w.desk.asOperator(), addr: w.anyMachine().at(respPort)}
	defer conn.close()
	for _, args := range append([][]string{{"SELECT", strconv.Itoa(choresDatabase)}}, c.commands...) {
		reply, err := conn.do(time.Minute, args...)
		if text, refused := reply.(harness.RedisError); refused || err != nil {
			return "", errors.Join(err, errors.New(string(text)))
		}
		last = fmt.Sprint(reply)
	}
	return last, nil
}

// choresDatabase is one that no program uses.
const choresDatabase = 9

// compareWithHistory checks each sound store. It finds the faults that all replicas share, which a
// comparison of the replicas with each other cannot.
func (w *world) compareWithHistory() {
	for _, m := range w.machines {
		if m.isSound() {
			w.verdict(sameReplicas, "the store of "+m.name, m.checkStore(0))
		}
	}
}

// checkStore compares the running node's store with the history, once it is beyond an entry. It
// also checks the trees of the collections.
func (m *machine) checkStore(beyond uint64) error {
	var got contents
	var problems []string
	if err := poll(healTime, func() (err error) {
		var store *engine.Store
		if p := m.process.Load(); p != nil {
			store = p.store()
		}
		if store == nil || appliedBy(store) <= beyond {
			return errors.New("the node does not run, or has no data")
		}
		if got, err = contentsOf(store); err == nil {
			problems, err = store.CheckCollections()
		}
		return err
	}); err != nil {
		return err
	}
	if len(problems) > 0 {
		return fmt.Errorf("its collections are damaged: %q", problems[:min(len(problems), 3)])
	}
	return m.w.history.check(got.index, got)
}
