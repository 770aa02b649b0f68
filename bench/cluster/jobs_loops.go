package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// A round times some scripts that repeat a step, and then the same scripts with a single step. The
// difference leaves out the network and the sync. The fastest script of each kind counts, because a
// sync varies by more than all steps take.
const (
	loopScripts = 40
	loopSteps   = 100    // in each script; few enough that raftcask treats it as a short command
	loopMembers = 10_000 // in the collection, before the round
)

// loop is a step that a script repeats for i = ARGV[1] … ARGV[2]. Its collection is KEYS[1].
type loop struct {
	name   string
	grow   string // the body of a loop that adds member i
	script string
	count  string // the command that counts the members
	change int    // by how much a step changes their number
}

func repeat(body string) string {
	return "for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do " + body + " end"
}

const (
	pushStep = `redis.call('LPUSH', KEYS[1], 'job:' .. i)`
	xaddStep = `redis.call('XADD', KEYS[1], '*', 'job', i)`
	zaddStep = `redis.call('ZADD', KEYS[1], i, 'job:' .. i)`

	// As BullMQ keeps finished jobs, and removes those that are too old.
	oldJobStep    = `redis.call('HSET', KEYS[1] .. ':' .. i, 'data', '{}') redis.call('ZADD', KEYS[1], i, i)`
	removeOldJobs = `
local last = ARGV[2] - ARGV[3]
for _, id in ipairs(redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', last)) do
  local job = KEYS[1] .. ':' .. id
  redis.call('HMGET', job, 'parentKey', 'parent')
  redis.call('DEL', job, job .. ':logs', job .. ':dependencies', job .. ':processed')
end
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', last)`
)

var loops = []loop{
	{"LPUSH", pushStep, repeat(pushStep), "LLEN", 1},
	{"RPOP", pushStep, repeat(`redis.call('RPOP', KEYS[1])`), "LLEN", -1},
	{"XADD", xaddStep, repeat(xaddStep), "XLEN", 1},
	{"ZADD", zaddStep, repeat(zaddStep), "ZCARD", 1},
	{"removing an old job", oldJobStep, removeOldJobs, "ZCARD", -1},
}

func loopTrials(ctx context.Context) (trials []trial) {
	for _, l := range loops {
		trials = append(trials, trial{name: l.name + " in a loop of Lua", units: []string{"µs"}, run: func(c contender) ([]float64, error) {
			micros, err := l.measure(ctx, c.addr)
			return []float64{micros}, err
		}})
	}
	return trials
}

// measure returns the microseconds that one step takes.
func (l loop) measure(ctx context.Context, addr string) (float64, error) {
	c, err := dial(ctx, addr)
	if err != nil {
		return 0, err
	}
	defer c.close()
	name, done := uniqueName(), 0
	// run sends a script some times, each with the next steps. It returns the least time in ms.
	run := func(script string, times, steps int) (float64, error) {
		var took []float64
		for range times {
			begin := time.Now()
			if _, err := c.do("EVAL", script, "1", name, strconv.Itoa(done+1), strconv.Itoa(done+steps), strconv.Itoa(loopMembers)); err != nil {
				return 0, err
			}
			took, done = append(took, millis(time.Since(begin))), done+steps
		}
		return slices.Min(took), nil
	}
	if _, err := run(repeat(l.grow), loopMembers/500, 500); err != nil {
		return 0, err
	}
	many, errMany := run(l.script, loopScripts, 1+loopSteps)
	one, errOne := run(l.script, loopScripts, 1)
	if err := errors.Join(errMany, errOne); err != nil {
		return 0, err
	}
	if err := expect(strconv.Itoa(loopMembers + l.change*(done-loopMembers)))(c.do(l.count, name)); err != nil {
		return 0, fmt.Errorf("%s: %w", l.count, err)
	}
	return (many - one) * 1000 / loopSteps, nil
}
