package world

// The programs in this file use ONCE as docs/exactly-once.md says. A frozen node or a slow network
// delivers a copy of a request after the client has its answer from another node. That needs a
// fault at the right moment, so the programs also send such late copies themselves.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// slot sends one request at a time, with ONCE.
type slot struct {
	*program
	id     string
	number int
	conn   plain
}

// do sends a command with the next number, to one node after the other until it has an answer. It
// returns false if the run ends first, or should have.
func (s *slot) do(args ...string) (reply any, answered bool) {
	s.number++
	request := append([]string{"ONCE", s.id, strconv.Itoa(s.number)}, args...)
	for began := time.Now(); !answered; {
		if s.ending.Load() || time.Since(began) > 5*time.Minute {
			s.object(comesBack, "%.80q has no answer: %v", request, reply)
			return nil, false
		}
		if s.conn.conn == nil || rand.IntN(8) == 0 {
			s.conn.close()
			s.conn = plain{net: s.net, addr: s.anyMachine().at(respPort)}
		}
		reply, answered = answerOf(s.conn.do(time.Second, request...))
		answered = answered || s.plan.fillsMemory && hadNoMemory(reply)
		if !answered {
			s.conn.close()
			time.Sleep(upTo(2 * tickTime))
		}
	}
	s.say("%q: %v", request, reply)
	if rand.IntN(2) == 0 {
		time.AfterFunc(upTo(200*time.Millisecond<<rand.IntN(7)), func() { s.sendCopy(request, reply) })
	}
	return reply, true
}

// sendCopy sends a request again that has its answer. The copy may get that answer, or a refusal.
func (s *slot) sendCopy(request []string, first any) {
	m := s.anyMachine()
	c := plain{net: s.net, addr: m.at(respPort)}
	defer c.close()
	reply, err := c.do(20*time.Second, request...)
	_, refused := reply.(harness.RedisError)
	if err == nil && s.objects(onlyOnce, !refused && fmt.Sprint(reply) != fmt.Sprint(first), false) {
		s.object(onlyOnce, "%.80q was answered with %v, and a late copy at %s with %v", request, first, m.name, reply)
	}
}

// answerOf takes an error reply for no answer, because none of the requests here is wrong.
func answerOf(reply any, err error) (answer any, answered bool) {
	_, refused := reply.(harness.RedisError)
	return reply, err == nil && !refused
}

// hadNoMemory reports whether a reply is OOM, or that to a repetition after a lost OOM. Both are
// final.
func hadNoMemory(reply any) bool {
	text, _ := reply.(harness.RedisError)
	return strings.HasPrefix(string(text), "OOM ") || strings.Contains(string(text), "this number was settled")
}

// countOnce counts with slots of different paces. So some are used again only after several
// elections. One more slot keeps a sorted set.
func countOnce(p *program) {
	rankOnce(p)
	for i := range 6 {
		s := &slot{program: p, id: "counter" + strconv.Itoa(i)}
		refused := 0
		p.repeat(250*time.Millisecond<<i, func() {
			reply, answered := s.do("INCR", s.id)
			if hadNoMemory(reply) {
				refused++
			} else if answered && p.objects(onlyOnce, reply != int64(s.number-refused), false) {
				p.object(onlyOnce, "INCR number %d of %s has counted to %v", s.number, s.id, reply)
			}
		})
	}
}

// jobQueues has commands that give a job, and commands that take one. Most of the time the queues
// are empty, so that these change nothing.
var jobQueues = []struct {
	push string
	pops []string
}{
	{"LPUSH once/list JOB", []string{"BRPOP once/list 0.3", "RPOP once/list", "BLMPOP 0.3 1 once/list RIGHT", "BLMOVE once/list once/done RIGHT LEFT 0.3"}},
	{"ZADD once/sorted 0 JOB", []string{"BZPOPMIN once/sorted 0.3", "ZPOPMIN once/sorted", "EVAL return(redis.call('ZPOPMIN',KEYS[1])) 1 once/sorted"}},
}

// workOnce gives and takes jobs. Each job must reach a worker once.
func workOnce(p *program) {
	var mu sync.Mutex
	open, pushed, resting := map[string]bool{}, map[string]bool{}, false // open: no worker has it yet
	take := func(s *slot, pop string) (found bool) {
		reply, _ := s.do(strings.Fields(pop)...)
		mu.Lock()
		defer mu.Unlock()
		for _, word := range strings.Fields(strings.NewReplacer("[", " ", "]", " ").Replace(fmt.Sprint(reply))) {
			if strings.HasPrefix(word, "job-") {
				if p.checked(onlyOnce); !open[word] {
					p.object(onlyOnce, "%s has reached a worker twice", word)
				}
				found, open[word] = true, false
			}
		}
		return found
	}
	var busy sync.RWMutex // the last check waits for the requests that are under way
	step := func(pause time.Duration, id string, do func(*slot)) {
		s := &slot{program: p, id: id}
		p.repeat(pause, func() {
			busy.RLock()
			defer busy.RUnlock()
			if !resting {
				do(s)
			}
		})
	}
	step(time.Second, "producer", func(s *slot) {
		job := "job-" + strconv.Itoa(s.number+1)
		mu.Lock()
		open[job] = true
		mu.Unlock()
		reply, answered := s.do(strings.Fields(strings.Replace(jobQueues[rand.IntN(len(jobQueues))].push, "JOB", job, 1))...)
		mu.Lock()
		defer mu.Unlock()
		pushed[job] = answered && !hadNoMemory(reply)
	})
	for i, q := range jobQueues {
		step(500*time.Millisecond, "worker"+strconv.Itoa(i), func(s *slot) { take(s, q.pops[rand.IntN(len(q.pops))]) })
	}
	p.finals = append(p.finals, func() {
		busy.Lock()
		resting = true
		busy.Unlock()
		last := &slot{program: p, id: "last"}
		for _, q := range jobQueues {
			for take(last, q.pops[1]) {
			}
		}
		var lost []string
		for job, answered := range pushed {
			if answered && open[job] {
				lost = append(lost, job)
			}
		}
		if slices.Sort(lost); len(lost) > 0 {
			p.object(onlyOnce, "%d of %d jobs have reached no worker: %.200q", len(lost), len(pushed), lost)
		}
	})
}
