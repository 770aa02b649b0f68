package world

// A worker that asks again after a short timeout hides a lost wake-up. So the program in this file
// mixes short waits with endless ones, and objects if an endless one sleeps beside an element.
// A visitor objects to a timeout beside an element.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// queueType has the commands for one type of key. In them, $key is the key, $n the number of an
// element, and $s and $ms the timeout.
type queueType struct {
	create, push string
	waits        []string
	// supply answers above 0 if the key has something for a waiter.
	supply []string
}

const undelivered = `return #redis.call('XRANGE', KEYS[1], '(' .. redis.call('XINFO', 'GROUPS', KEYS[1])[1][8], '+')`

var queueTypes = []queueType{
	{"DEL $key", "RPUSH $key $n", []string{
		"BLPOP $key $s", "BRPOP $key/empty $key $s", "BLMPOP $s 1 $key LEFT COUNT 2", "BLMOVE $key $key/done LEFT RIGHT $s",
	}, []string{"LLEN"}},
	{"DEL $key", "ZADD $key $n $n", []string{
		"BZPOPMIN $key $s", "BZPOPMAX $key $key/empty $s", "BZMPOP $s 1 $key MIN COUNT 2",
	}, []string{"ZCARD"}},
	{"XGROUP CREATE $key g 0 MKSTREAM", "XADD $key * f $n", []string{
		"XREADGROUP GROUP g c$n COUNT 1 BLOCK $ms STREAMS $key >", "XREADGROUP GROUP g c$n BLOCK $ms NOACK STREAMS $key >",
		"XREAD BLOCK $ms STREAMS $key 0",
	}, []string{"EVAL_RO", undelivered, "1"}},
}

// queue is a key with its waiters. Each waiter sends one command.
type queue struct {
	*program
	queueType
	key      string
	producer plain
	endless  []*waiter
	leave    []func()
}

type waiter struct {
	at    *machine
	args  []string
	began time.Time
	ended atomic.Bool
}

func waitForElements(p *program) {
	var keys atomic.Int32
	for range 3 {
		p.repeat(500*time.Millisecond, func() {
			q := &queue{
				program: p, queueType: pick(queueTypes...), key: fmt.Sprint("awaited/", keys.Add(1)),
				producer: plain{net: p.net, addr: p.anyMachine().at(respPort)},
			}
			defer q.close()
			if q.play() {
				q.checkSleepers()
			}
		})
	}
}

func (q *queue) command(pattern string, timeout time.Duration) []string {
	return strings.Fields(strings.NewReplacer(
		"$key", q.key, "$n", strconv.Itoa(rand.IntN(1000)),
		"$s", fmt.Sprint(timeout.Seconds()), "$ms", fmt.Sprint(timeout.Milliseconds()),
	).Replace(pattern))
}

// play lets waiters and elements arrive. It reports whether all pushes were acknowledged.
func (q *queue) play() bool {
	_, ok := q.producer.pipeline(q.command(q.create, 0))
	usual := q.anyMachine() // only the waiters of one node wake each other
	for left := 2 + rand.IntN(8); ok && left > 0; left-- {
		if oneIn(5) {
			ok = q.add(1)
		} else {
			q.startWaiter(pick(usual, usual, usual, q.anyMachine()))
		}
		time.Sleep(upTo(400 * time.Millisecond >> rand.IntN(6)))
	}
	return ok && q.add(pick(1, 2, 4, 12))
}

func (q *queue) add(elements int) (ok bool) {
	var pushes [][]string
	for range elements {
		pushes = append(pushes, q.command(q.push, 0))
	}
	_, ok = q.producer.pipeline(pushes...)
	return ok
}

// startWaiter starts a client that times out, disconnects, is unblocked, or waits without an end.
func (q *queue) startWaiter(m *machine) {
	c := plain{net: q.net, addr: m.at(respPort)}
	id, err := c.do(time.Second, "CLIENT", "ID")
	if err == nil && oneIn(3) { // the commands of such a client name their writer
		_, err = c.do(time.Second, "CLIENT", "TRACKING", "ON", "NOLOOP")
	}
	if err != nil {
		return
	}
	w, conn := &waiter{at: m, began: time.Now()}, c.conn
	leave := func() { _ = conn.Close() } // it may be closed already
	q.leave = append(q.leave, leave)
	timeout, soon := time.Duration(0), time.Duration(10+rand.IntN(300))*time.Millisecond
	switch rand.IntN(6) {
	case 0:
		timeout = soon
	case 1:
		time.AfterFunc(soon, leave)
	case 2:
		time.AfterFunc(soon, func() { q.unblock(w, id) })
	default:
		q.endless = append(q.endless, w)
	}
	w.args = q.command(pick(q.waits...), timeout)
	go func() {
		defer w.ended.Store(true)
		reply, err := c.do(time.Hour, w.args...)
		q.say("%v at %s: %v %v", w.args, m.name, reply, err)
	}()
}

func (q *queue) unblock(w *waiter, id any) {
	c := plain{net: q.net.asOperator(), addr: w.at.at(respPort)}
	defer c.close()
	if !q.lookBack(time.Second, w.at.only()).struck { // after a restart, another client has the id
		c.pipeline([]string{"CLIENT", "UNBLOCK", fmt.Sprint(id), pick("TIMEOUT", "ERROR")})
	}
}

// checkSleepers waits until the elements or the endless waiters are gone. Nobody pushes any more,
// so an element that the key has now was there all the time.
func (q *queue) checkSleepers() {
	limit, pushed := 3*time.Second+4*q.plan.writeLimit(), time.Now()
	for !q.ending.Load() && time.Since(pushed) < 30*time.Second {
		time.Sleep(500 * time.Millisecond)
		reply, _ := q.producer.do(time.Second+q.plan.writeLimit(), append(slices.Clone(q.supply), q.key)...) // nil after an error
		supply, known := reply.(int64)
		q.endless = slices.DeleteFunc(q.endless, func(w *waiter) bool { return w.ended.Load() })
		if len(q.endless) == 0 || known && supply == 0 {
			q.checked(waiterWakes)
			return
		}
		for _, w := range q.endless {
			if known && time.Since(pushed) > limit && !q.maySleep(w, limit) {
				q.checked(waiterWakes)
				q.object(waiterWakes, "%v sleeps at %s, although its key has had %d elements for %v", w.args, w.at.name, supply, time.Since(pushed))
				return
			}
		}
	}
	q.excused(waiterWakes)
}

// maySleep reports whether the conditions of the last while excuse a waiter. A client that only
// listens does not notice a dead connection, so a silent node excuses it for good.
func (q *queue) maySleep(w *waiter, while time.Duration) bool {
	if q.lookBack(time.Since(w.began), w.at.only()).silent || q.lookBack(while, w.at.only()).outage > 0 {
		return true
	}
	was := q.conditionsSince(time.Now().Add(-while))
	return q.lookBack(while, allNodes).struck || was.FullDisk || was.FullMemory || was.Damage || was.Leaving || q.plan.hasLoad()
}

func (q *queue) close() {
	all(q.leave...)()
	q.producer.pipeline([]string{"DEL", q.key, q.key + "/done"})
	q.producer.close()
}

// takeFromStock sends one waiter to a key that has an element. It may fail, but must not get nil.
func (v *visitors) takeFromStock(m *machine, wait func()) {
	q := &queue{
		program: v.program, queueType: pick(queueTypes...), key: fmt.Sprint("awaited/stock/", rand.Uint64()),
		producer: plain{net: v.net, addr: m.at(respPort)},
	}
	defer q.close()
	if _, ok := q.producer.pipeline(q.command(q.create, 0), q.command(q.push, 0)); !ok {
		return
	}
	wait()
	args := q.command(pick(q.waits...), pick(10*time.Millisecond, time.Second, 3*time.Second))
	e := q.producer.exchange(time.Minute, args...)
	if e.ok() && v.objects(nilIsARead, e.reply == nil, false) {
		v.object(nilIsARead, "%v at %s has got nil after %v, although its key has an element", args, m.name, e.took)
	}
}
