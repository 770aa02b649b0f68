package server

// Sidekiq's poller takes a due job from a sorted set with a script, and then pushes it.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

// The first two scripts use the commands of Sidekiq 6.3, and of 7.1 and later.
const (
	takeFirst    = ` if due then redis.call("zrem", KEYS[1], due) end return due`
	pollByScore  = `local due = redis.call("zrangebyscore", KEYS[1], "-inf", ARGV[1], "limit", 0, 1)[1]` + takeFirst
	pollByRange  = `local due = redis.call("zrange", KEYS[1], "-inf", ARGV[1], "byscore", "limit", 0, 1)[1]` + takeFirst
	pollByPopMin = `return redis.call("zpopmin", KEYS[1])[1]`
	pollSchedule = "EVAL '" + pollByRange + "' 1 schedule 2"
)

func scheduledJob(queue string) string {
	return `{"class":"Mailer","args":[],"queue":"` + queue + `","jid":"id-` + queue + `"}`
}

func schedule(set, queue string) string { return "ZADD " + set + " 1 '" + scheduledJob(queue) + "'" }
func enqueue(queue string) string       { return "LPUSH queue:" + queue + " '" + scheduledJob(queue) + "'" }

// poll schedules a job, and returns a connection that has taken it.
func (m *rackMachine) poll(queue string) rackConn {
	c := m.dial(schedule("schedule", queue))
	c.send(pollSchedule).gets(scheduledJob(queue))
	return c
}

func withPollers(t *testing.T, test func(r *rack)) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Policy.AtMostOnce, _ = redeliver.ParsePatterns("queue:unprotected") }, test)
}

func TestScheduledJobSurvivesThePollersNode(t *testing.T) {
	withPollers(t, func(r *rack) {
		sets := map[string]string{"schedule": "queue:mail", "shop:eu:retry": "shop:eu:queue:mail"}
		scripts := []string{pollByScore, pollByRange, pollByPopMin}
		for role := range 2 {
			m := r.roles()[1-role]
			for db, script := range scripts {
				for set, queue := range sets {
					c := m.dial(fmt.Sprint("SELECT ", db), "DEL "+queue, "LPUSH "+queue+" younger", schedule(set, "mail"))
					sha := c.send("SCRIPT LOAD '" + script + "'").next()
					c.send("EVALSHA " + sha + " 1 " + set + " 2").gets(scheduledJob("mail"))
				}
			}
			time.Sleep(3 * time.Second) // the middleware is slow
			r.kill(m)
			time.Sleep(jobsAreBack)
			for db := range scripts {
				for _, queue := range sets {
					r.wantList(db, queue, "younger "+scheduledJob("mail"))
				}
			}
			r.start(m)
			r.awaitWhole()
		}
	})
}

func TestScheduledJobReachesItsQueueOnce(t *testing.T) {
	withPollers(t, func(r *rack) {
		m := r.roles()[1]
		pushes := map[string][]string{
			"pushed": {enqueue("pushed")}, "multi": {"MULTI", enqueue("multi"), "EXEC"}, "killed": nil,
			"retried": {"NOSUCH", enqueue("retried")}, "failed": {"NOSUCH", pollSchedule},
		}
		for queue, lines := range pushes {
			c := m.poll(queue)
			for _, line := range lines {
				c.send(line).next()
			}
			_ = c.Close()
		}
		m.poll("silent")
		raised := m.poll("raised")
		time.Sleep(5 * time.Second)
		raised.send(pollSchedule).next()
		time.Sleep(3 * jobsAreBack)
		for _, queue := range []string{"pushed", "multi", "killed", "retried", "failed", "silent", "raised"} {
			r.wantList(0, "queue:"+queue, scheduledJob(queue))
		}
		r.wantNoDeliveries()
	})
}

func TestOnlyScheduledJobsThatWereMeantToRunReturn(t *testing.T) {
	withPollers(t, func(r *rack) {
		m := r.roles()[1]
		m.poll("a-vetoed").send(pollSchedule).next()
		_ = m.poll("unprotected").Close()
		m.leaveUnread("ZADD schedule 1 token", pollSchedule)
		m.leaveUnread(schedule("retry", "a-peeked"), `EVAL 'return redis.call("zrange", KEYS[1], 0, 0)[1]' 1 retry 2`)
		m.dial().send("EVALSHA " + strings.Repeat("0", 40) + " 1 retry 2").gets("-NOSCRIPT")
		m.leaveUnread("RPUSH schedule token", `EVAL 'return redis.call("lpop", KEYS[1])' 1 schedule`)
		time.Sleep(3 * jobsAreBack)
		for _, list := range []string{"queue:a-vetoed", "queue:unprotected", "queue:default", "queue:a-peeked", "schedule"} {
			r.wantList(0, list, "")
		}
		r.wantNoDeliveries()
	})
}

func TestScheduledJobSurvivesARefusedPushAtFullMemory(t *testing.T) {
	withPollers(t, func(r *rack) {
		m := r.roles()
		c := m[1].dial(schedule("schedule", "a"), schedule("schedule", "b"))
		m[0].node().Group().SetMaxMemory(1)
		for _, queue := range []string{"a", "b"} {
			c.send(pollSchedule).gets(scheduledJob(queue))
			c.send(enqueue(queue)).gets("-OOM")
		}
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", scheduledJob("a"))
		r.wantList(0, "queue:b", scheduledJob("b"))
	})
}

func TestScheduledJobsSurviveFullDisks(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		long := strings.Replace(schedule("schedule", "b"), "[]", "[]"+strings.Repeat(" ", 5000), 1)
		h.leader().dial(schedule("schedule", "a"), strings.Replace(long, " 1 ", " 2 ", 1))
		h.fillDisks(h.machines...)
		time.Sleep(10 * time.Second)
		for range 2 {
			h.call(h.leader()).wantFull("LPUSH other job")
			_ = h.leader().dial(pollSchedule).Close()
		}
		for _, m := range h.machines {
			m.disk.SetLimit(1 << 40)
		}
		time.Sleep(3 * jobsAreBack)
		h.wantList(0, "queue:a", scheduledJob("a"))
		h.leader().dial().send("ZCARD schedule").gets(":1")
	}, protectQueues, staysFull)
}
