package server

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// jobsAreBack is the promised time until a job has returned.
const jobsAreBack = 10 * time.Second

func protectQueues(cfg *Config) {
	forBulk(cfg)
	cfg.Policy.Redeliver, _ = redeliver.ParsePatterns("queue:*")
	cfg.Policy.AtMostOnce, _ = redeliver.ParsePatterns("semaphore,unprotected")
}

// leaveUnread sends commands, and closes the connection without reading the last reply.
func (m *rackMachine) leaveUnread(lines ...string) {
	c := m.dial(lines[:len(lines)-1]...).send(lines[len(lines)-1])
	time.Sleep(100 * time.Millisecond)
	_ = c.Close()
}

func (r *rack) wantList(db int, key, want string) {
	r.t.Helper()
	c := r.leader().dial(fmt.Sprint("SELECT ", db))
	defer c.Close()
	if got := c.send("LRANGE " + key + " 0 -1").next(); got != want {
		r.t.Errorf("%s in database %d has %.80q, want %.80q", key, db, got, want)
	}
}

func (r *rack) deliveryKeys() (keys []string) {
	r.t.Helper()
	prefix := []byte(keyspace.Deliveries)
	_, _, err := r.leader().node().Group().ReadTx().Walk(prefix, prefix, func(key []byte, _ command.Meta) command.Step {
		keys = append(keys, string(key))
		return command.Step{}
	})
	if err != nil {
		r.t.Error(err)
	}
	return keys
}

func (r *rack) wantNoDeliveries() {
	r.t.Helper()
	if keys := r.deliveryKeys(); len(keys) > 0 {
		r.t.Errorf("%d records are left, such as %q", len(keys), keys[0])
	}
}

func TestUnreadJobReturnsToItsPlace(t *testing.T) {
	t.Parallel()
	pops := []string{
		"LPOP @", "RPOP @", "LPOP @ 2", "RPOP @ 9", "BLPOP other @ 1", "BRPOP @ 0", "LMPOP 2 other @ RIGHT COUNT 2", "BLMPOP 1 1 @ LEFT",
		"LPOP @\r\nLPOP @", "BLPOP @ 1\r\nBLPOP @ 1\r\nBLPOP @ 1",
	}
	withRack(t, 3, protectQueues, func(r *rack) {
		for db, m := range r.roles() {
			for i, pop := range pops {
				time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1100 * time.Millisecond))) // between two sweeps
				key := fmt.Sprint("queue:", i)
				tracking := []string{"PING", "PING", "CLIENT TRACKING ON NOLOOP"}[db]
				m.leaveUnread("HELLO 3", tracking, fmt.Sprint("SELECT ", db), "RPUSH "+key+" a b c", strings.ReplaceAll(pop, "@", key))
			}
		}
		time.Sleep(jobsAreBack)
		for db := range r.machines {
			for i := range pops {
				r.wantList(db, fmt.Sprint("queue:", i), "a b c")
			}
		}
		r.wantNoDeliveries()
	})
}

func TestOnlyJobsOfLivingQueuesReturn(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		m.leaveUnread("SELECT 1", "RPUSH queue:spared a", "LPOP queue:spared")
		m.leaveUnread("RPUSH queue:flushed a", "LPOP queue:flushed")
		m.do("FLUSHDB")
		m.leaveUnread("RPUSH semaphore a", "BLPOP queue:empty semaphore 1")
		m.leaveUnread("RPUSH queue:once a", "ONCE slot 1 LPOP queue:once")
		m.leaveUnread("RPUSH queue:expired a", "EXPIRE queue:expired 3", "LPOP queue:expired")
		m.leaveUnread("RPUSH queue:expiring a", "EXPIRE queue:expiring 15", "LPOP queue:expiring")
		m.leaveUnread("RPUSH queue:retyped a", "LPOP queue:retyped")
		m.do("SET queue:retyped text")
		time.Sleep(jobsAreBack)
		r.wantList(1, "queue:spared", "a")
		r.wantList(0, "queue:expiring", "a")
		m.dial().send("GETDEL queue:retyped").gets("text")
		m.dial().send("BLPOP queue:retyped 10").gets("queue:retyped a")
		time.Sleep(jobsAreBack)
		for _, key := range []string{"queue:flushed", "semaphore", "queue:once", "queue:expired", "queue:expiring", "queue:retyped"} {
			r.wantList(0, key, "")
		}
		r.wantNoDeliveries()
		m.dial().send("delivery probe a b").gets("-ERR unknown command")
	})
}

func TestJobThatItsClientHasDoesNotReturn(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		m.do("RPUSH queue:a long closed quit waits late muted")
		m.dial("LPOP queue:a")
		m.do("LPOP queue:a")
		m.leaveUnread("LPOP queue:a", "QUIT")
		m.leaveUnread("LPOP queue:a", "BLPOP results 0")
		late := m.dial().send("LPOP queue:a")
		time.Sleep(time.Second)
		m.dial().send("CLIENT REPLY OFF\r\nLPOP queue:a")
		time.Sleep(2 * jobsAreBack)
		late.gets("late")
		r.wantList(0, "queue:a", "")
		r.wantNoDeliveries()
	})
}

func TestJobThatRQIsSlowToBeginSurvivesItsNode(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		m := r.roles()[1]
		for _, id := range []string{"slow", "begun", "deleted"} {
			m.dial("SELECT 4", "HSET rq:job:"+id+" status queued", "RPUSH rq:queue:default "+id, "BLPOP rq:queue:default 1")
		}
		time.Sleep(3 * time.Second)
		m.dial("SELECT 4", "HSET rq:job:begun status started", "DEL rq:job:deleted")
		time.Sleep(time.Second)
		r.kill(m)
		time.Sleep(jobsAreBack)
		r.wantList(4, "rq:queue:default", "slow")
	})
}

func TestClientThatAlwaysResetsDoesNotGetAJobForEver(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		m.do("RPUSH queue:a x x x x")
		for _, want := range []string{"x x x x", "x x x x", ""} { // equal jobs have a count each
			for range 4 {
				m.leaveUnread("LPOP queue:a", "PING")
			}
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", want)
		}
		r.wantNoDeliveries()
		if got := r.leader().server.Load().redelivery.sweeper.GivenUp(); got != 4 || !strings.Contains(r.log.String(), "followed by a reset") {
			r.t.Errorf("%d jobs are counted; want 4, and a warning", got)
		}
	})
}

func TestResetsAreStillBoundedAfterAQueueWasPurged(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m := r.leader()
		m.do(`EVAL "for i = 1, 1024 do redis.call('rpush', KEYS[1], i) end" 1 queue:a`)
		m.leaveUnread("LPOP queue:a 1024", "PING")
		time.Sleep(jobsAreBack)
		m.dial("DEL queue:a", "RPUSH queue:a x")
		for _, want := range []string{"x", "x", ""} {
			m.leaveUnread("LPOP queue:a", "PING")
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", want)
		}
	})
}

func TestJobSurvivesAnyNumberOfClientsThatTimeOut(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		m := r.leader()
		m.do("RPUSH queue:a x")
		for range 4 {
			_ = m.dial().send("LPOP queue:a").Close()
			time.Sleep(time.Second)
			r.wantList(0, "queue:a", "")
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", "x")
		}
	})
}

// popAll lets workers at a machine pop jobs during an event, and then takes what is left.
func (r *rack) popAll(at *rackMachine, workers int, event func()) (lost, repeated int) {
	return r.popAllFrom(listQueue, at, workers, event)
}

// queueKind has the commands for one type of queue. The reply to pop has the element after the key.
type queueKind struct{ push, beforeElement, pop, read string }

var (
	listQueue   = queueKind{"RPUSH queue:a", "", "BLPOP queue:a 20", "LRANGE queue:a 0 -1"}
	sortedQueue = queueKind{"ZADD queue:a", "7 ", "BZPOPMIN queue:a 20", "ZRANGE queue:a 0 -1"}
)

// take returns false if the pop gets no element.
func (q queueKind) take(c rackConn) (element string, ok bool) {
	rest, ok := strings.CutPrefix(c.send(q.pop).next(), "queue:a ")
	element, _, _ = strings.Cut(rest, " ")
	return element, ok
}

func (r *rack) popAllFrom(q queueKind, at *rackMachine, workers int, event func()) (lost, repeated int) {
	const jobs = 600
	push := []string{q.push}
	for i := range jobs {
		push = append(push, fmt.Sprint(q.beforeElement, i))
	}
	at.do(strings.Join(push, " "))
	got := make(chan string, 10*jobs)
	var working sync.WaitGroup
	for i := range workers {
		c := at.dial()
		working.Go(func() {
			defer c.Close()
			for {
				job, ok := q.take(c)
				if !ok {
					return
				}
				got <- job
				time.Sleep(time.Duration(i*i*i) * 5 * time.Millisecond)
			}
		})
	}
	time.Sleep(300 * time.Millisecond)
	event()
	working.Wait()
	leader := r.leader()
	time.Sleep(jobsAreBack)
	r.wantNoDeliveries()
	all := strings.Fields(leader.dial().send(q.read).next())
	for len(got) > 0 {
		all = append(all, <-got)
	}
	distinct := map[string]bool{}
	for _, job := range all {
		distinct[job] = true
	}
	return jobs - len(distinct), len(all) - len(distinct)
}

// takeOut sends a subcommand that removes a node.
func (r *rack) takeOut(at *rackMachine, subcommand string) {
	r.t.Helper()
	if reply := at.do("RAFTCASK " + subcommand); !strings.Contains(reply, "was removed") {
		r.t.Errorf("%s: %s", subcommand, reply)
	}
}

func TestWorkersGoOnIfTheirNodeIsNotRemovedAfterAll(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()
		lost, repeated := r.popAll(m[1], 8, func() {
			removal := m[0].dial().send("RAFTCASK REMOVE " + m[1].name)
			time.Sleep(300 * time.Millisecond)
			r.kill(m[2])
			removal.gets("-ERR refused")
		})
		if lost != 0 || repeated != 0 {
			r.t.Errorf("%d jobs are lost, and %d came again", lost, repeated)
		}
		r.wantList(0, "queue:a", "")
	})
}

func TestFailuresLoseNoJobAndOnlyFailuresRepeatOne(t *testing.T) {
	t.Parallel()
	const workers = 8
	outage := func(r *rack, machines ...*rackMachine) {
		r.kill(machines...)
		time.Sleep(8 * time.Second)
		r.start(machines...)
	}
	for name, c := range map[string]struct {
		at, repeats int
		event       func(r *rack, roles []*rackMachine)
	}{
		"their leader dies":     {0, workers, func(r *rack, m []*rackMachine) { r.kill(m[0]) }},
		"their follower dies":   {1, workers, func(r *rack, m []*rackMachine) { r.kill(m[1]) }},
		"all nodes die":         {0, workers, func(r *rack, m []*rackMachine) { outage(r, m...) }},
		"another leader dies":   {1, 0, func(r *rack, m []*rackMachine) { r.kill(m[0]) }},
		"all other nodes die":   {1, 0, func(r *rack, m []*rackMachine) { outage(r, m[0], m[2]) }},
		"their leader stops":    {0, 0, func(_ *rack, m []*rackMachine) { m[0].stop() }},
		"their follower stops":  {1, 0, func(_ *rack, m []*rackMachine) { m[1].stop() }},
		"their leader leaves":   {0, 0, func(r *rack, m []*rackMachine) { r.takeOut(m[0], "LEAVE") }},
		"their node is removed": {1, 0, func(r *rack, m []*rackMachine) { r.takeOut(m[2], "REMOVE "+m[1].name) }},
		"writes are paused":     {1, 0, func(_ *rack, m []*rackMachine) { m[1].do("CLIENT PAUSE 9000 WRITE") }},
		"the links are full": {1, 0, func(r *rack, m []*rackMachine) {
			var writing sync.WaitGroup
			for _, from := range m {
				for _, to := range m {
					r.net.Limit(from.ip, to.ip, 625_000)
				}
			}
			for i := range 64 {
				writing.Go(func() { new(writer).run(m[i%2], fmt.Sprint("bulk", i), 128<<10, 0, time.Now().Add(10*time.Second)) })
			}
			writing.Wait()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withRack(t, 3, protectQueues, func(r *rack) {
				r.moveApart(10 * time.Millisecond)
				roles := r.roles()
				lost, repeated := r.popAll(roles[c.at], workers, func() { c.event(r, roles) })
				if lost != 0 || repeated > c.repeats {
					r.t.Errorf("%d jobs are lost, and %d came again; want 0, and at most %d", lost, repeated, c.repeats)
				}
			})
		})
	}
}

func TestSlowDisksRepeatNoJob(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		var slow atomic.Bool
		r.kill(r.machines...)
		for _, m := range r.machines {
			m.hook = func(op simdisk.Op) *simdisk.Fault {
				if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") && slow.Load() {
					time.Sleep(3 * time.Second)
				}
				return nil
			}
		}
		r.start(r.machines...)
		r.awaitWhole()
		lost, repeated := r.popAll(r.roles()[1], 8, func() {
			slow.Store(true)
			time.Sleep(30 * time.Second)
			slow.Store(false)
		})
		if lost != 0 || repeated != 0 {
			r.t.Errorf("%d jobs are lost, and %d came again", lost, repeated)
		}
	})
}

func TestJobThatCannotReturnDoesNotFillTheLog(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m := r.leader()
		m.leaveUnread("RPUSH queue:a job", "LPOP queue:a")
		m.do("SET queue:a text")
		time.Sleep(jobsAreBack)
		before := m.node().Group().AppliedIndex()
		time.Sleep(time.Minute)
		if entries := m.node().Group().AppliedIndex() - before; entries > 15 {
			r.t.Errorf("%d entries in a minute, want one for each try", entries)
		}
	})
}

func TestResetsCountForEachJobAtAllNodesTogether(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		for i, want := range []string{"0", "0 1", "1 2"} {
			worker := r.machines[i].dial(fmt.Sprint("RPUSH queue:batches ", i)).send("LPOP queue:batches 100")
			_, _ = io.ReadFull(worker, make([]byte, 4)) // more than a probe; the unread rest causes the reset
			_ = worker.Close()
			r.machines[0].leaveUnread("RPUSH queue:equal x", "LPOP queue:equal")
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:batches", want)
			r.machines[1].dial().send("LPOP queue:equal").gets("x")
		}
	})
}

func TestEarlierExpiryOfItsQueueEndsNoJob(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m := r.leader()
		m.leaveUnread("RPUSH queue:prolonged a b", "EXPIRE queue:prolonged 4", "LPOP queue:prolonged")
		m.dial("EXPIRE queue:prolonged 3600", "LPOP queue:prolonged")
		m.leaveUnread("RPUSH queue:persisted a b", "EXPIRE queue:persisted 8", "LPOP queue:persisted")
		m.dial("PERSIST queue:persisted", "LPOP queue:persisted")
		m.leaveUnread("RPUSH queue:refilled a", "EXPIRE queue:refilled 4", "LPOP queue:refilled")
		m.dial("RPUSH queue:refilled b", "EXPIRE queue:refilled 3600", "MULTI", "LPOP queue:refilled", "EXEC")
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:refilled", "a")
		r.wantList(0, "queue:prolonged", "a")
		r.wantList(0, "queue:persisted", "a")
	})
}

func TestBusyWorkerDoesNotGetALargeJobForEver(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m := r.leader()
		for range 3 {
			m.do(`EVAL "redis.call('rpush', KEYS[1], string.rep('j', 1000000))" 1 queue:a`)
		}
		worker := m.dial()
		for _, want := range []string{":3", ":0"} {
			worker.send("LPOP queue:a 3")
			time.Sleep(2 * jobsAreBack)
			m.dial().send("LLEN queue:a").gets(want)
			worker.next()
		}
	})
}

func TestWorkerThatQuitsInAnOutageKeepsItsJob(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()
		worker := m[2].dial("RPUSH queue:a done dropped", "LPOP queue:a")
		timesOut := m[2].dial("LPOP queue:a")
		r.kill(m[:2]...)
		time.Sleep(6 * time.Second)
		worker.send("QUIT").gets("+OK")
		_ = timesOut.Close()
		r.start(m[:2]...)
		r.awaitWhole()
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", "dropped")
	})
}

func TestJobThatRQDropsAtTheMemoryLimitReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()
		m[0].do("RPUSH queue:a dropped done kept last")
		m[0].node().Group().SetMaxMemory(1)
		refusedWorker := func() rackConn {
			c := m[1].dial("LPOP queue:a")
			c.send("ZADD started 1 job").gets("-OOM")
			return c
		}
		exits, goesOn := refusedWorker(), refusedWorker()
		refusedWorker()
		goesOn.send("LPOP queue:a").gets("last")
		time.Sleep(3 * time.Second)
		_, _ = exits.Close(), goesOn.Close()
		time.Sleep(3 * jobsAreBack)
		r.wantList(0, "queue:a", "dropped")
		r.wantNoDeliveries()
	})
}
