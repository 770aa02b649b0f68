package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// Queues says what Workers take their jobs from.
type Queues string

// Only NamedLists need a setting. A node takes the jobs of the others for plain elements, so a
// client that leaves its reply unread may lose one.
const (
	NamedLists Queues = "named lists"
	PlainLists Queues = "plain lists"
	SortedSets Queues = "sorted sets"
)

// AllQueues lists them.
var AllQueues = [...]Queues{NamedLists, PlainLists, SortedSets}

// NamedQueues is the value of --redeliver that NamedLists need.
const NamedQueues = "named/*"

const (
	// longestJob is more than twice the time after which an unconfirmed job returns.
	longestJob = 12 * time.Second
	// workerTimeout is longer than --leader-wait, so that a slow node breaks no connection.
	workerTimeout = 40 * time.Second
)

// listPops and sortedPops have all kinds of pops. The key jobs-exempt matches ExactQueues. No reply
// reaches the 4 KiB from which full disks end the protection.
var (
	listPops = []string{
		"LPOP $a", "RPOP $a", "LPOP $a 2", "RPOP $a 3", "LMPOP 2 $a $b LEFT", "LMPOP 2 jobs-exempt $a RIGHT COUNT 2",
		"BLPOP $a 1", "BLPOP jobs-exempt $a $b 0.1", "BRPOP $a $b 2", "BRPOP $a 0.1", "BLMPOP 1 2 $a $b LEFT COUNT 3", "BLMPOP 1 1 $a RIGHT",
	}
	sortedPops = []string{
		"ZPOPMIN $a", "ZPOPMAX $a", "ZPOPMIN $a 2", "ZPOPMAX $a 3", "ZMPOP 2 $a $b MIN", "ZMPOP 2 jobs-exempt $a MAX COUNT 2",
		"BZPOPMIN $a 1", "BZPOPMIN jobs-exempt $a $b 0.1", "BZPOPMAX $a $b 2", "BZPOPMAX $a 0.1", "BZMPOP 1 2 $a $b MIN COUNT 3", "BZMPOP 1 1 $a MAX",
	}
)

// Workers has a producer and two workers for each node. They share two queues, and use plain pops,
// as Sidekiq, Celery and RQ do. SortedSets needs feature level 8.
//
// Unlike Traffic, it leaves the verdict to its caller, who knows the faults: call StopProducers,
// wait until Drained returns nil, call Stop, and find a cause for each job that Arrivals has twice.
type Workers struct {
	kind                 Queues
	namespace            string
	queues               [2]string
	pace                 time.Duration
	producing, working   context.Context
	endPushes, endPops   context.CancelFunc
	producers, consumers sync.WaitGroup
	lastJob              atomic.Int64

	mu      sync.Mutex
	pushed  map[string]harness.Outcome
	arrived map[string][]Arrival
	polls   map[string]Poll
}

// Arrival is a pop that has given a job to a worker.
type Arrival struct {
	Job, Pop       string
	Node           int // an index of Options.Addrs
	Sent, Answered time.Time
	Late           bool // RQ could not begin the job at once, so its node may have taken it for dropped.
}

// StartWorkers needs Addrs, Dial and Pace of the options, and also uses TLS and the login. The name,
// a word, sets the queues apart from those of other calls.
func StartWorkers(name string, kind Queues, o Options, rng *rand.Rand) *Workers {
	namespace := "unnamed/" + name + ":"
	if kind == NamedLists {
		namespace = strings.Replace(NamedQueues, "*", name+":", 1)
	}
	w := &Workers{
		kind: kind, namespace: namespace, queues: [2]string{namespace + "queue:a", namespace + "queue:b"}, pace: o.Pace,
		pushed: map[string]harness.Outcome{}, arrived: map[string][]Arrival{}, polls: map[string]Poll{},
	}
	w.working, w.endPops = context.WithCancel(context.Background())
	w.producing, w.endPushes = context.WithCancel(w.working)
	for node, addr := range o.Addrs {
		seed := rng.Uint64()
		newCaller := func() caller { return &rawCaller{addr: addr, open: o.Dial, access: o.Application()} }
		w.producers.Go(func() { w.produce(newCaller(), rand.New(rand.NewPCG(seed, 0))) })
		for i, slow := range []bool{false, true} {
			w.consumers.Go(func() {
				w.work(node, slow, newCaller(), rand.New(rand.NewPCG(seed, uint64(1+i))))
			})
		}
	}
	return w
}

func (w *Workers) produce(c caller, rng *rand.Rand) {
	defer c.close()
	for w.producing.Err() == nil {
		var jobs []string
		for range 1 + rng.IntN(3) {
			jobs = append(jobs, fmt.Sprint("job-", w.lastJob.Add(1)))
		}
		w.enqueue(c, w.somePush(rng, jobs), jobs...)
		harness.Sleep(w.producing, harness.RandomDuration(rng, 8*w.pace))
	}
}

func (w *Workers) somePush(rng *rand.Rand, jobs []string) []string {
	queue := w.queues[rng.IntN(2)]
	if w.kind != SortedSets {
		return append([]string{[]string{"LPUSH", "RPUSH"}[rng.IntN(2)], queue}, jobs...)
	}
	args := []string{"ZADD", queue}
	for _, job := range jobs {
		args = append(args, strconv.Itoa(rng.IntN(10)), job)
	}
	return args
}

// enqueue sends a command that adds jobs, and records its outcome.
func (w *Workers) enqueue(c caller, args []string, jobs ...string) {
	got := askWithWorkerTimeout(c, args)[0]
	if _, failed := got.reply.(harness.RedisError); failed {
		got.outcome = harness.NotApplied
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range jobs {
		w.pushed[job] = got.outcome
	}
}

// work sometimes sends two pops together, and sometimes disconnects as soon as it has its reply.
func (w *Workers) work(node int, slow bool, c caller, rng *rand.Rand) {
	defer c.close()
	for w.working.Err() == nil {
		pops, sent, jobs := [][]string{w.SomePop(rng)}, time.Now(), 0
		if rng.IntN(8) == 0 {
			pops = append(pops, w.SomePop(rng))
		}
		for i, got := range askWithWorkerTimeout(c, pops...) {
			jobs += len(w.Take(got.reply, Arrival{Pop: strings.Join(pops[i], " "), Node: node, Sent: sent, Answered: time.Now()}))
		}
		if rng.IntN(20) == 0 {
			c.close()
		}
		pause := 2 * w.pace
		if slow && jobs > 0 {
			pause = longestJob >> rng.IntN(4)
		}
		harness.Sleep(w.working, harness.RandomDuration(rng, pause))
	}
}

func askWithWorkerTimeout(c caller, commands ...[]string) []answer {
	ctx, cancel := context.WithTimeout(context.Background(), workerTimeout)
	defer cancel()
	return c.call(ctx, commands...)
}

// Take records the jobs in the reply to a pop, and returns them.
func (w *Workers) Take(reply any, a Arrival) (jobs []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a.Job = range leaves(reply) {
		if job, ok := parseScheduled(a.Job); ok {
			a.Job = job.JID
		}
		_, noScore := strconv.Atoi(a.Job)
		if noScore != nil && !slices.Contains(w.queues[:], a.Job) {
			w.arrived[a.Job] = append(w.arrived[a.Job], a)
			jobs = append(jobs, a.Job)
		}
	}
	return jobs
}

// Keys returns the keys of the queues.
func (w *Workers) Keys() []string { return w.queues[:] }

// Namespace returns the beginning of all keys that the workers write.
func (w *Workers) Namespace() string { return w.namespace }

// SomePop returns a command that takes jobs from the queues.
func (w *Workers) SomePop(rng *rand.Rand) []string {
	first := rng.IntN(2)
	keys := strings.NewReplacer("$a", w.queues[first], "$b", w.queues[1-first])
	pops := listPops
	if w.kind == SortedSets {
		pops = sortedPops
	}
	return strings.Fields(keys.Replace(pops[rng.IntN(len(pops))]))
}

// StopProducers waits for the last pushes. The workers go on.
func (w *Workers) StopProducers() {
	w.endPushes()
	w.producers.Wait()
}

// Stop ends all clients. Each reads its last reply first.
func (w *Workers) Stop() {
	w.endPops()
	w.producers.Wait()
	w.consumers.Wait()
}

// Drained returns nil if each acknowledged job has arrived, and none that was refused or never
// pushed. The producers must have stopped.
func (w *Workers) Drained() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var missing, unexpected []string
	for job, outcome := range w.pushed {
		if outcome == harness.Acknowledged && w.arrived[job] == nil {
			missing = append(missing, job)
		}
	}
	for job := range w.arrived {
		if outcome, pushed := w.pushed[job]; !pushed || outcome == harness.NotApplied {
			unexpected = append(unexpected, job)
		}
	}
	return errors.Join(jobsError(missing, "were acknowledged, and have reached no worker"), jobsError(unexpected, "have arrived without a push"))
}

func jobsError(jobs []string, what string) error {
	if len(jobs) == 0 {
		return nil
	}
	slices.Sort(jobs)
	return fmt.Errorf("%d jobs %s: %v", len(jobs), what, jobs[:min(len(jobs), 10)])
}

// Arrivals returns, for each job that has arrived, its arrivals in the order of their answers.
func (w *Workers) Arrivals() (byJob [][]Arrival) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range slices.Sorted(maps.Keys(w.arrived)) {
		byJob = append(byJob, w.arrived[job])
	}
	return byJob
}

// Unexplained reports whether a job has arrived more often than failures explain. Each arrival but
// one needs a failure at its node, between its pop and the job's last arrival. That one need not be
// the last, because a reply can be on its way while the job returns and reaches another worker.
func Unexplained(arrivals []Arrival, failed func(node int, from, to time.Time) bool) bool {
	sound := 0
	for i, a := range arrivals {
		last := arrivals[len(arrivals)-1]
		mayHaveReturned := i < len(arrivals)-1 || i > 0 && a.Sent.Before(arrivals[i-1].Answered)
		if !mayHaveReturned || !a.Late && !failed(a.Node, a.Sent, last.Answered) {
			sound++
		}
	}
	return sound > 1
}
