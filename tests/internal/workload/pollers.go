package workload

// Scheduled jobs wait in a sorted set. As in Sidekiq, a poller takes a due one with a script, and
// then pushes it to its queue on the same connection.

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const takeDueJob = `local due = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'LIMIT', 0, 1)[1]
if due then redis.call('ZREM', KEYS[1], due) end
return due`

// scheduledJob has the fields of Sidekiq's JSON that differ between jobs.
type scheduledJob struct{ JID, Queue string }

// parseScheduled returns false for a plain job.
func parseScheduled(element string) (job scheduledJob, ok bool) {
	err := json.Unmarshal([]byte(element), &job)
	return job, err == nil
}

func (j scheduledJob) encode(timeField string) string {
	return fmt.Sprintf(`{"class":"Job","queue":%q,"jid":%q,%q:%s}`, j.Queue, j.JID, timeField, unixSeconds(time.Now()))
}

func unixSeconds(t time.Time) string {
	return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', 3, 64)
}

// Poll is a script that has given a job to a poller, which has then sent its push.
type Poll struct {
	Node int // an index of Options.Addrs
	Sent time.Time
	Push harness.Outcome
}

// StartPollers adds a producer of scheduled jobs and retries, and a poller, for each node. The
// queues must be lists.
func (w *Workers) StartPollers(o Options, rng *rand.Rand) {
	for node, addr := range o.Addrs {
		seed := rng.Uint64()
		newCaller := func() caller { return &rawCaller{addr: addr, open: o.Dial, access: o.Application()} }
		w.producers.Go(func() { w.schedule(newCaller(), rand.New(rand.NewPCG(seed, 0))) })
		w.consumers.Go(func() { w.poll(node, newCaller(), rand.New(rand.NewPCG(seed, 1))) })
	}
}

func (w *Workers) someSet(rng *rand.Rand) string {
	return w.namespace + []string{"schedule", "retry"}[rng.IntN(2)]
}

func (w *Workers) schedule(c caller, rng *rand.Rand) {
	defer c.close()
	for w.producing.Err() == nil {
		// The ids have one length, as in Sidekiq, so that none contains another.
		job := scheduledJob{JID: fmt.Sprintf("scheduled-%08d", w.lastJob.Add(1)), Queue: []string{"a", "b"}[rng.IntN(2)]}
		due := time.Now().Add(harness.RandomDuration(rng, 2*time.Second))
		w.enqueue(c, []string{"ZADD", w.someSet(rng), unixSeconds(due), job.encode("created_at")}, job.JID)
		harness.Sleep(w.producing, harness.RandomDuration(rng, 12*w.pace))
	}
}

func (w *Workers) poll(node int, c caller, rng *rand.Rand) {
	defer c.close()
	for w.working.Err() == nil {
		set := w.someSet(rng)
		for moved := true; moved; {
			moved = w.moveDueJob(node, set, c, rng)
		}
		harness.Sleep(w.working, harness.RandomDuration(rng, 8*w.pace))
	}
}

// moveDueJob drops its job after any error, and sometimes dies before the push.
func (w *Workers) moveDueJob(node int, set string, c caller, rng *rand.Rand) (moved bool) {
	sent := time.Now()
	member, _ := askWithWorkerTimeout(c, []string{"EVAL", takeDueJob, "1", set, unixSeconds(sent)})[0].reply.(string)
	job, found := parseScheduled(member)
	if !found {
		return false
	}
	harness.Sleep(w.working, harness.RandomDuration(rng, w.pace)) // the middleware runs
	if rng.IntN(30) == 0 {
		c.close()
		return false
	}
	register := []string{"SADD", "queues", job.Queue}
	push := []string{"LPUSH", w.namespace + "queue:" + job.Queue, job.encode("enqueued_at")}
	commands := [][][]string{{push}, {register, push}, {{"MULTI"}, register, push, {"EXEC"}}}[rng.IntN(3)]
	outcome := askWithWorkerTimeout(c, commands...)[len(commands)-1].outcome
	w.mu.Lock()
	defer w.mu.Unlock()
	w.polls[job.JID] = Poll{Node: node, Sent: sent, Push: outcome}
	return outcome == harness.Acknowledged
}

// PollOf returns false unless a poller has tried to push the job.
func (w *Workers) PollOf(job string) (Poll, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	poll, found := w.polls[job]
	return poll, found
}
