package server

// RQ 2 moves the job of its only queue to an intermediate list, and records an attempt before it
// forks.

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

const rqMove = "BLMOVE rq:queue:a rq:queue:a:intermediate LEFT RIGHT 1"

func rqEnqueue(id string) []string {
	return []string{"HSET rq:job:" + id + " status queued", "RPUSH rq:queue:a " + id}
}

func withRQ(t *testing.T, test func(r *rack)) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Policy.Redeliver, _ = redeliver.ParsePatterns("rq:queue:*") }, test)
}

func TestJobOfRQ2WithOneQueueSurvivesALostReply(t *testing.T) {
	withRQ(t, func(r *rack) {
		moves := []string{rqMove, "LMOVE rq:queue:a rq:queue:a:intermediate left right", "LMOVE rq:queue:a rq:queue:a:intermediate RIGHT LEFT"}
		for db, m := range r.roles() {
			m.leaveUnread(fmt.Sprint("SELECT ", db), "RPUSH rq:queue:a x y z", moves[db])
		}
		r.leader().leaveUnread("RPUSH rq:queue:b x", "BLMOVE rq:queue:b mine LEFT RIGHT 1")
		time.Sleep(jobsAreBack)
		for db := range moves {
			r.wantList(db, "rq:queue:a", "x y z")
			r.wantList(db, "rq:queue:a:intermediate", "")
		}
		r.wantList(0, "rq:queue:b", "")
		r.wantList(0, "mine", "x")
		r.wantNoDeliveries()
	})
}

func TestMoveOfRQ2AnswersAsAnyMoveDoes(t *testing.T) {
	withRQ(t, func(r *rack) {
		c := r.roles()[1].dial("SELECT 4")
		empty := c.send("LMOVE none other LEFT RIGHT").next()
		c.send("LMOVE rq:queue:a rq:queue:a:intermediate LEFT RIGHT").gets(empty)
		c.send("RPUSH rq:queue:a x y").next()
		c.send("LMOVE rq:queue:a rq:queue:a:intermediate UP RIGHT").gets("-ERR syntax error")
		c.send("SET rq:queue:a:intermediate text").next()
		c.send(rqMove).gets("-WRONGTYPE")
		c.send("DEL rq:queue:a:intermediate").next()
		c.send(rqMove).gets("x")
		c.send(rqMove).gets("y")
		time.Sleep(2 * jobsAreBack)
		r.wantList(4, "rq:queue:a", "")
		r.wantList(4, "rq:queue:a:intermediate", "x y")
		r.wantNoDeliveries()
	})
}

func TestReturnedJobOfRQIsNotMarkedAsFailedLater(t *testing.T) {
	withRQ(t, func(r *rack) {
		m := r.roles()[1]
		for db, pop := range []string{rqMove, "BLPOP rq:queue:a rq:queue:b 1"} {
			m.dial(append([]string{fmt.Sprint("SELECT ", db)}, append(rqEnqueue("j"), pop,
				"ZADD rq:wip:a 1 j 2 j:attempt 3 j2:attempt 4 j:another-job", "HSET rq:job:j:another-job status started",
				"ZADD rq:failed:a 1 j 2 j2", "SET rq:queue:a:intermediate:first_seen:j 1")...)...)
		}
		m.dial(append([]string{"SELECT 2", "SET rq:wip:a text", "SET rq:failed:a text"}, append(rqEnqueue("j"), rqMove)...)...)
		r.kill(m)
		time.Sleep(jobsAreBack)
		for db := range 2 {
			c := r.leader().dial(fmt.Sprint("SELECT ", db))
			c.send("ZRANGE rq:wip:a 0 -1").gets("j2:attempt j:another-job")
			c.send("ZRANGE rq:failed:a 0 -1").gets("j2")
			r.wantList(db, "rq:queue:a:intermediate", "")
			if keys := c.send("KEYS *first_seen*").next(); keys != "" {
				r.t.Errorf("%s is left", keys)
			}
		}
		for db := range 3 {
			r.wantList(db, "rq:queue:a", "j")
		}
	})
}

func TestJobOfRQ2ReturnsIfItsWorkerIsKilledBeforeItBegins(t *testing.T) {
	withRQ(t, func(r *rack) {
		for _, id := range []string{"begun", "dropped", "copy"} {
			c := r.roles()[1].dial(append(rqEnqueue(id), rqMove, "ZADD rq:wip:a 1 "+id+":attempt")...)
			if id == "begun" {
				c.send("HSET rq:job:begun status started").next()
				c.send("LREM rq:queue:a:intermediate 1 begun").next()
			}
			if id == "copy" { // the job was enqueued twice
				c.send("HSET rq:job:copy status finished").next()
			}
			time.Sleep(2 * time.Second)
			_ = c.Close()
		}
		time.Sleep(jobsAreBack)
		r.wantList(0, "rq:queue:a", "copy dropped")
		r.wantList(0, "rq:queue:a:intermediate", "")
		r.leader().dial().send("ZRANGE rq:wip:a 0 -1").gets("begun:attempt")
	})
}

func TestRunningJobOfRQ2IsNotRepeatedBecauseOfAStaleID(t *testing.T) {
	withRQ(t, func(r *rack) {
		r.roles()[1].dial(append(rqEnqueue("j"), "RPUSH rq:queue:a:intermediate j", rqMove,
			"HSET rq:job:j status started", "LREM rq:queue:a:intermediate 1 j")...)
		time.Sleep(time.Minute)
		r.wantList(0, "rq:queue:a", "")
	})
}

func TestJobOfRQThatIsCanceledOnItsWayDoesNotRun(t *testing.T) {
	withRQ(t, func(r *rack) {
		m := r.roles()[1]
		m.leaveUnread(append(rqEnqueue("j"), rqMove)...)
		m.do("HSET rq:job:j status canceled")
		time.Sleep(jobsAreBack)
		r.wantList(0, "rq:queue:a", "")
		r.wantList(0, "rq:queue:a:intermediate", "")
		r.wantNoDeliveries()
	})
}
