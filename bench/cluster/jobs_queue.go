package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// The three scripts of a queue in the manner of BullMQ. KEYS are the waiting jobs, the active ones,
// the finished ones, and a stream of events. ARGV[1] begins the key of each job.
const (
	addJob = `
redis.call('HSET', ARGV[1] .. ARGV[2], 'name', 'mail', 'data', ARGV[3], 'attempts', 0)
redis.call('LPUSH', KEYS[1], ARGV[2])
redis.call('XADD', KEYS[4], '*', 'event', 'waiting', 'job', ARGV[2])
return ARGV[2]`
	takeJob = `
local id = redis.call('RPOPLPUSH', KEYS[1], KEYS[2])
redis.call('SET', ARGV[1] .. id .. ':lock', 'worker', 'PX', 30000)
redis.call('HINCRBY', ARGV[1] .. id, 'attempts', 1)
redis.call('XADD', KEYS[4], '*', 'event', 'active', 'job', id)
return id`
	finishJob = `
local removed = redis.call('LREM', KEYS[2], -1, ARGV[2])
local added = redis.call('ZADD', KEYS[3], ARGV[2], ARGV[2])
redis.call('HSET', ARGV[1] .. ARGV[2], 'result', 'sent')
local unlocked = redis.call('DEL', ARGV[1] .. ARGV[2] .. ':lock')
redis.call('XADD', KEYS[4], '*', 'event', 'completed', 'job', ARGV[2])
return removed + added + unlocked`

	waitingJobs = 500 // the backlog that a queue keeps
)

// queue is a job queue on one server. Its jobs are numbered from 1.
type queue struct {
	prefix            string
	add, take, finish string // the digests of the scripts
	added             atomic.Int64
}

// withQueue makes a new queue with a backlog, and passes a function to work that adds, takes and
// finishes one job. Afterwards it checks that no job was lost.
func withQueue(ctx context.Context, server testbed.Endpoint, work func(request func(*conn) error) error) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	q, err := newQueue(c)
	if err != nil {
		return err
	}
	if err := work(q.doJob); err != nil {
		return err
	}
	return q.verify(c)
}

func newQueue(c *conn) (q *queue, err error) {
	q = &queue{prefix: scriptPrefix + uniqueName() + ":"}
	for digest, script := range map[*string]string{&q.add: addJob, &q.take: takeJob, &q.finish: finishJob} {
		if *digest, err = c.do("SCRIPT", "LOAD", script); err != nil {
			return nil, err
		}
	}
	for range waitingJobs {
		err = errors.Join(err, c.send(q.command(q.add, q.nextID(), job[:100])...))
	}
	for id := 1; id <= waitingJobs && err == nil; id++ {
		err = expect(strconv.Itoa(id))(c.receive())
	}
	return q, err
}

// uniqueName returns a name that no earlier round has used.
func uniqueName() string { return rand.Text()[:8] }

func (q *queue) nextID() string { return strconv.FormatInt(q.added.Add(1), 10) }

func (q *queue) command(digest string, args ...string) []string {
	p := q.prefix
	return append([]string{"EVALSHA", digest, "4", p + "wait", p + "active", p + "completed", p + "events", p}, args...)
}

// doJob adds a job, and then takes and finishes the oldest one.
func (q *queue) doJob(c *conn) error {
	id := q.nextID()
	if err := expect(id)(c.do(q.command(q.add, id, job[:100])...)); err != nil {
		return fmt.Errorf("add job %s: %w", id, err)
	}
	id, err := c.do(q.command(q.take)...)
	if err != nil {
		return fmt.Errorf("take a job: %w", err)
	}
	if err := expect("3")(c.do(q.command(q.finish, id)...)); err != nil {
		return fmt.Errorf("finish job %s: %w", id, err)
	}
	return nil
}

// verify checks that each job either waits or is finished, and that each step has its event.
func (q *queue) verify(c *conn) error {
	waiting, err := c.ask("LRANGE", q.prefix+"wait", "0", "-1")
	if err != nil {
		return err
	}
	finished, err := c.ask("ZRANGE", q.prefix+"completed", "0", "-1")
	if err != nil {
		return err
	}
	seen := make(map[string]int)
	for _, id := range slices.Concat(waiting, finished) {
		seen[id]++
	}
	for id := 1; id <= int(q.added.Load()); id++ {
		if n := seen[strconv.Itoa(id)]; n != 1 {
			return fmt.Errorf("job %d is among the waiting and finished jobs %d times", id, n)
		}
	}
	if err := expect(strconv.Itoa(len(waiting) + 3*len(finished)))(c.do("XLEN", q.prefix+"events")); err != nil {
		return fmt.Errorf("count the events: %w", err)
	}
	return nil
}
