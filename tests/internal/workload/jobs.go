package workload

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	jobKind     = "job"
	accountKind = "account"
)

// ExactQueues is the value of --at-most-once that the traffic of jobs needs. Its checker allows no
// job to return.
const ExactQueues = "jobs-*"

// queue is a collection from which each job is taken once. In its commands, KEY and JOB stand for
// the key and a job.
type queue struct{ name, push, pop, rest string }

var queues = []queue{
	{"list", "LPUSH KEY JOB", "BRPOP KEY 0.05", "LRANGE KEY 0 -1"},
	{"set", "SADD KEY JOB", "SPOP KEY", "SMEMBERS KEY"},
	{"zset", "ZADD KEY 0 JOB", "BZPOPMIN KEY 0.05", "ZRANGE KEY 0 -1"},
	{"stream", "XADD KEY * of JOB", "XREADGROUP GROUP workers w COUNT 1 BLOCK 50 NOACK STREAMS KEY >", "XREADGROUP GROUP workers w NOACK STREAMS KEY >"},
}

func (q queue) key(segment int64) string { return fmt.Sprintf("jobs-%s-%d", q.name, segment) }

func jobCommand(template, key, job string) []string {
	return strings.Fields(strings.NewReplacer("KEY", key, "JOB", job).Replace(template))
}

// jobPadding lets a few jobs fill a node of a tree.
var jobPadding = "/" + strings.Repeat("j", 250)

// ledger is what clients know about the jobs of one key.
type ledger struct {
	pushed      map[string]harness.Outcome
	taken       map[string]int
	unknownPops int // each of them may have taken one job

	stocked map[string]span // a job was certainly there: from its push's reply until its pop was sent
	nils    []span          // pops that have found nothing
}

type span struct{ from, to time.Time }

// jobs checks that no acknowledged job is lost or taken twice, that no pop finds nothing beside a
// job, and that a hash of many nodes is read at one moment.
type jobs struct {
	findings
	ledgers      map[string]*ledger // by key
	done, doubts int
}

func (j *jobs) note(key string, change func(*ledger)) {
	j.Lock()
	defer j.Unlock()
	if j.ledgers[key] == nil {
		j.ledgers[key] = &ledger{pushed: map[string]harness.Outcome{}, taken: map[string]int{}, stocked: map[string]span{}}
	}
	change(j.ledgers[key])
}

func (l *ledger) take(reply any, sent time.Time) {
	for _, job := range jobsIn(reply) {
		l.taken[job]++
		l.stocked[job] = span{l.stocked[job].from, sent}
	}
}

// jobsIn returns the strings of a reply that end with jobPadding, without it.
func jobsIn(reply any) (jobs []string) {
	for _, text := range leaves(reply) {
		if job, ok := strings.CutSuffix(text, jobPadding); ok {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

func (f *Traffic) startJobs(ctx context.Context, rng *rand.Rand) story {
	j := &jobs{ledgers: map[string]*ledger{}}
	f.cast(ctx, jobKind, rng, func(a *actor) {
		// The queues grow for 5 s, and then drain, so that pops have to wait.
		growing := time.Since(f.begin)/(5*time.Second)%2 == 0
		q := queues[a.IntN(len(queues))]
		if a.IntN(40) == 0 {
			j.rebuild(a, q, q.key(f.segment.Load()))
			return
		}
		j.step(a, q, q.key(f.segment.Load()), (a.IntN(5) > 0) == growing)
	})
	f.cast(ctx, accountKind, rng, j.account)
	return j
}

func (j *jobs) step(a *actor, q queue, key string, push bool) {
	template := q.pop
	if push {
		template = q.push
	}
	sent := time.Now()
	got := a.ask(jobCommand(template, key, a.unique+jobPadding)...)
	if text, failed := got.reply.(harness.RedisError); refusedWith(got.reply, "NOGROUP") {
		a.ask("XGROUP", "CREATE", key, "workers", "0", "MKSTREAM")
	} else if failed {
		j.violate("%s: %s", template, text)
	}
	j.note(key, func(l *ledger) {
		switch {
		case push:
			l.pushed[a.unique] = got.outcome
			if got.outcome == harness.Acknowledged {
				l.stocked[a.unique] = span{time.Now(), l.stocked[a.unique].to}
			}
		case got.outcome == harness.Unknown:
			l.unknownPops++
		case got.outcome == harness.Acknowledged && got.reply == nil:
			l.nils = append(l.nils, span{sent, time.Now()})
		default:
			l.take(got.reply, sent)
		}
	})
}

// rebuildScript replaces a collection by a copy. It also makes a set whose leaves go ahead of the
// last entry. A job is lost or comes again if a write to the collection passes the script.
const rebuildScript = `
local copied = redis.call('COPY', KEYS[1], 'jobs-copy')
for i = 1, 300 do redis.call('SADD', 'jobs-ballast', i .. ARGV[1]) end
redis.call('ZUNIONSTORE', 'jobs-stored', 1, 'jobs-ballast')
redis.call('DEL', 'jobs-ballast')` + takeLong + `
if copied == 1 then redis.call('RENAME', 'jobs-copy', KEYS[1]) end`

// rebuild stores a collection anew with a long command, while others push and pop.
func (j *jobs) rebuild(a *actor, q queue, key string) {
	args := []string{"EVAL", rebuildScript, "1", key, jobPadding}
	if q.name == "set" {
		args = append([]string{"SUNIONSTORE", key, key}, slices.Repeat([]string{"jobs-absent"}, 17_000)...)
	}
	if text, failed := a.ask(args...).reply.(harness.RedisError); failed {
		j.violate("%s of %s: %s", args[0], key, text)
	}
}

const moveBetweenFields = `redis.call('HINCRBY', 'accounts', ARGV[1], -ARGV[3]) return redis.call('HINCRBY', 'accounts', ARGV[2], ARGV[3])`

// account moves an amount between two fields, or checks that all of them add up to 0.
func (j *jobs) account(a *actor) {
	field := func() string { return strconv.Itoa(a.IntN(200)) + jobPadding[:50] }
	if a.IntN(3) > 0 {
		a.ask("EVAL", moveBetweenFields, "0", field(), field(), strconv.Itoa(1+a.IntN(1000)))
		return
	}
	got, sum := a.ask("HVALS", "accounts"), 0
	for _, text := range leaves(got.reply) {
		n, _ := strconv.Atoi(text) // anything else spoils the sum
		sum += n
	}
	if _, failed := got.reply.(harness.RedisError); sum != 0 || failed {
		j.violate("the fields of the hash add up to %d: %.100v", sum, got.reply)
	}
}

// drain takes the remaining jobs, and deletes their collections.
func (j *jobs) drain(f *Traffic) {
	c := f.raw(f.addrs[f.rng.IntN(len(f.addrs))])
	defer c.close()
	for _, q := range queues {
		key := q.key(f.segment.Load())
		askOnce(c, "XGROUP", "CREATE", key, "workers", "0") // in case no pop has made the group
		var rest answer
		harness.Eventually(f.t, HealBound, "the rest of "+key, func() error {
			if rest = askOnce(c, jobCommand(q.rest, key, "")...); rest.outcome != harness.Acknowledged {
				return fmt.Errorf("%v", rest)
			}
			return nil
		})
		j.note(key, func(l *ledger) {
			l.take(rest.reply, time.Now())
			j.balanceLocked(key, l)
		})
		askOnce(c, "DEL", key)
	}
}

func (j *jobs) balanceLocked(key string, l *ledger) {
	for job, times := range l.taken {
		if outcome, pushed := l.pushed[job]; times > 1 || !pushed || outcome == harness.NotApplied {
			j.violateLocked("%s: job %s was taken %d times; its push: %v", key, job, times, outcome)
		}
	}
	var lost []string
	for job, outcome := range l.pushed {
		if outcome == harness.Acknowledged && l.taken[job] == 0 {
			lost = append(lost, job)
		}
	}
	if len(lost) > l.unknownPops {
		j.violateLocked("%s: %d acknowledged jobs are gone, and only %d pops had no answer: %.200q", key, len(lost), l.unknownPops, lost)
	}
	if job, pop, found := l.overlooked(); found {
		j.violateLocked("%s: a pop got nil at %s, although job %s was there all the time", key, pop.to.Format(time.StampMilli), job)
	}
	j.done, j.doubts = j.done+len(l.taken), j.doubts+len(lost)
}

// overlooked takes a nil for a read of an empty key, and returns a job that contradicts one.
func (l *ledger) overlooked() (job string, pop span, found bool) {
	begins := func(s span, t time.Time) int { return s.from.Compare(t) }
	slices.SortFunc(l.nils, func(a, b span) int { return begins(a, b.from) })
	for _, job := range slices.Sorted(maps.Keys(l.stocked)) {
		there := l.stocked[job]
		if there.from.IsZero() {
			continue
		}
		i, _ := slices.BinarySearchFunc(l.nils, there.from, begins)
		for ; i < len(l.nils) && l.nils[i].from.Before(there.to); i++ {
			if l.nils[i].to.Before(there.to) {
				return job, l.nils[i], true
			}
		}
	}
	return "", span{}, false
}

func (j *jobs) verdict() ([]error, string) {
	j.Lock()
	defer j.Unlock()
	return j.violations, fmt.Sprintf("%d jobs were taken once; %d went to pops that got no answer", j.done, j.doubts)
}
