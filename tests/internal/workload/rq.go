package workload

// RQ 2 moves the id of a job to an intermediate list, records an attempt, forks, and only then
// begins the job. What it has written stays if it drops the job, and would later mark that job as
// failed.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// rqStartTime is less than the time for which a node lets a job of RQ stay queued.
const rqStartTime = 15 * time.Second

// StartRQ adds a producer and a worker that behave as RQ 2 does, for each node. They leave no key.
func (w *Workers) StartRQ(o Options, rng *rand.Rand) {
	for node, addr := range o.Addrs {
		seed := rng.Uint64()
		newCaller := func() caller { return &rawCaller{addr: addr, open: o.Dial, access: o.Application()} }
		w.producers.Go(func() { w.enqueueForRQ(newCaller(), rand.New(rand.NewPCG(seed, 0))) })
		r := &rqWorker{Workers: w, node: node, parent: newCaller(), child: newCaller(), rng: rand.New(rand.NewPCG(seed, 1))}
		w.consumers.Go(r.work)
	}
}

func (w *Workers) rqKey(name string) string { return w.namespace + "rq:" + name }

func (w *Workers) enqueueForRQ(c caller, rng *rand.Rand) {
	defer c.close()
	for w.producing.Err() == nil {
		job := fmt.Sprint("rq-", w.lastJob.Add(1))
		outcome := transact(c, []string{"HSET", w.rqKey("job:" + job), "status", "queued"}, []string{"RPUSH", w.rqKey("queue:a"), job})
		w.mu.Lock()
		w.pushed[job] = outcome
		w.mu.Unlock()
		harness.Sleep(w.producing, harness.RandomDuration(rng, 16*w.pace))
	}
}

func transact(c caller, commands ...[]string) harness.Outcome {
	commands = slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})
	got := askWithWorkerTimeout(c, commands...)[len(commands)-1]
	if _, failed := got.reply.(harness.RedisError); failed && got.outcome == harness.Acknowledged {
		return harness.NotApplied
	}
	return got.outcome
}

type rqWorker struct {
	*Workers
	node          int
	parent, child caller
	rng           *rand.Rand
	attempts      int
	// doubtful has the commands that end the jobs of which a write may still arrive late.
	doubtful [][]string
}

func (r *rqWorker) work() {
	defer r.parent.close()
	queue := r.rqKey("queue:a")
	move := []string{"BLMOVE", queue, queue + ":intermediate", "LEFT", "RIGHT", "1"}
	for r.working.Err() == nil {
		pop := Arrival{Pop: "BLMOVE", Node: r.node, Sent: time.Now()}
		pop.Job, _ = askWithWorkerTimeout(r.parent, move)[0].reply.(string)
		pop.Answered = time.Now()
		if pop.Job != "" {
			r.run(pop)
			continue
		}
		if len(r.doubtful) > 0 {
			transact(r.parent, r.doubtful...)
		}
		harness.Sleep(r.working, harness.RandomDuration(r.rng, 2*r.pace))
	}
}

// run drops the job if the worker's connection breaks while it forks. At other times it repeats its
// writes, as the manual's settings do.
func (r *rqWorker) run(pop Arrival) {
	r.attempts++
	hash, started, attempt := r.rqKey("job:"+pop.Job), r.rqKey("wip:a"), fmt.Sprintf("%s:%d-%d", pop.Job, r.node, r.attempts)
	smooth := r.insist(r.parent, []string{"ZADD", started, "1", attempt})
	harness.Sleep(r.working, harness.RandomDuration(r.rng, 2*r.pace))
	if smooth && time.Since(pop.Answered) < time.Second {
		if askWithWorkerTimeout(r.parent, []string{"PING"})[0].outcome != harness.Acknowledged {
			return
		}
	}
	defer r.child.close()
	begun := r.insist(r.child, []string{"HSET", hash, "status", "started"}, []string{"LREM", r.rqKey("queue:a:intermediate"), "1", pop.Job})
	r.noteStart(pop, smooth && begun && time.Since(pop.Answered) < rqStartTime)
	end := [][]string{{"ZREM", started, attempt}, {"DEL", hash}}
	r.insist(r.child, end...)
	if !smooth || !begun {
		r.doubtful = append(r.doubtful, end...)
	}
}

// insist repeats a transaction until it is acknowledged, and reports whether the first one was.
func (r *rqWorker) insist(c caller, commands ...[]string) (atOnce bool) {
	atOnce = true
	for transact(c, commands...) != harness.Acknowledged && r.working.Err() == nil {
		atOnce = false
		harness.Sleep(r.working, 2*r.pace)
	}
	return atOnce
}

func (r *rqWorker) noteStart(pop Arrival, prompt bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pop.Late = !prompt
	r.arrived[pop.Job] = append(r.arrived[pop.Job], pop)
	slices.SortStableFunc(r.arrived[pop.Job], func(a, b Arrival) int { return a.Answered.Compare(b.Answered) })
}
