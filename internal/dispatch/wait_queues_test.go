package dispatch

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// The seed fixes what the clients do. The scheduler and the lots still vary.
func TestNoJobStaysWhileAWaiterSleeps(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				node := newLaggingNode(t.Context(), seed)
				d := dispatcherOf(Config{LeaderWait: testWait}, node)
				w := &randomWorkers{t: t, node: node, d: d, random: rand.New(rand.NewPCG(seed, 0))}
				for range 20 {
					for range 10 {
						w.act()
						time.Sleep(time.Duration(w.random.IntN(4)) * time.Millisecond)
					}
					time.Sleep(2 * time.Second)
					w.check()
				}
				for _, p := range w.waiting {
					p.CutOff()
					p.gets(tryAgain, time.Second)
				}
				if n := len(d.waiting.byName); n != 0 {
					t.Errorf("%d queues outlive their waiters", n)
				}
			})
		})
	}
}

// randomWorkers push and pop at a laggingNode and at its leader.
type randomWorkers struct {
	t       *testing.T
	node    *laggingNode
	d       *Dispatcher
	random  *rand.Rand
	waiting []pending
	jobs    int // pushed, and not yet seen in a reply
}

func jobQueues() []string { return []string{"a", "b", "c"} }

func (w *randomWorkers) act() {
	keys := jobQueues()
	w.random.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	switch w.random.IntN(10) {
	case 0, 1:
		n := 1 + w.random.IntN(3)
		w.atLeader("RPUSH " + keys[0] + strings.Repeat(" job", n))
		w.jobs += n
	case 2:
		w.jobs -= strings.Count(w.atLeader("LPOP "+keys[0]).String(), `"job"`)
	case 3:
		if len(w.waiting) > 0 {
			w.waiting[w.random.IntN(len(w.waiting))].Unblock(command.NilArray())
		}
	default:
		awaited := strings.Join(keys[:1+w.random.IntN(len(keys))], " ")
		timeout := []string{"0", "0", "0.01"}[w.random.IntN(3)]
		w.waiting = append(w.waiting, connect(w.t, w.d).begin("BLPOP "+awaited+" "+timeout))
	}
}

func (w *randomWorkers) atLeader(line string) command.Reply {
	return w.node.commit(connect(w.t, w.d).admit(line).call)
}

// check expects that all attempts have ended.
func (w *randomWorkers) check() {
	var asleep []pending
	for _, p := range w.waiting {
		select {
		case reply := <-p.reply:
			w.jobs -= strings.Count(reply, `"job"`)
		default:
			asleep = append(asleep, p)
		}
	}
	w.waiting = asleep
	stored := 0
	for _, key := range jobQueues() {
		jobs := int(w.node.Peek(connect(w.t, w.d).admit("LLEN " + key).call).Int())
		stored += jobs
		for _, p := range asleep {
			if jobs > 0 && slices.Contains(strings.Fields(p.line), key) {
				w.t.Fatalf("%s sleeps, although %s has %d jobs", p.line, key, jobs)
			}
		}
	}
	if stored != w.jobs {
		w.t.Fatalf("the queues have %d jobs, want %d", stored, w.jobs)
	}
}

// longestLag limits each delay of a laggingNode.
const longestLag = 8 * time.Millisecond

// laggingNode is a follower whose writes take time and may be refused. It applies a write before or
// after the leader's answer arrives.
type laggingNode struct {
	*fakeCluster

	leaderMu  sync.Mutex // guards the fields below
	leader    *commandtest.Memory
	unapplied []command.Call
	random    *rand.Rand
}

func newLaggingNode(ctx context.Context, seed uint64) *laggingNode {
	n := &laggingNode{
		fakeCluster: &fakeCluster{fake: newFake(""), term: 1},
		leader:      newFake("").mem,
		random:      rand.New(rand.NewPCG(seed, 1)),
	}
	n.feed = feed.New(n, n)
	go n.feed.Run(ctx)
	return n
}

func (n *laggingNode) Try(ctx context.Context, calls []command.Call, _ *wait.Budget) ([]command.Reply, bool) {
	return n.Exec(ctx, calls), true
}

func (n *laggingNode) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	wait.NoteQueued(ctx)
	lag := n.lag()
	time.Sleep(lag)
	if lag < longestLag/8 {
		return []command.Reply{command.NoLeader()}
	}
	reply := n.commit(calls[0])
	time.Sleep(n.lag())
	return []command.Reply{reply}
}

func (n *laggingNode) Freshen(ctx context.Context) error {
	if !wait.For(ctx, longestLag) {
		return ctx.Err()
	}
	return n.fakeCluster.Freshen(ctx)
}

func (n *laggingNode) lag() time.Duration {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	return time.Duration(n.random.Int64N(int64(longestLag)))
}

func (n *laggingNode) commit(call command.Call) command.Reply {
	lag := n.lag()
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	n.unapplied = append(n.unapplied, call)
	time.AfterFunc(lag, n.applyNext)
	return n.leader.Exec([]command.Call{call})[0]
}

// applyNext tells the feed only of real changes. Others could hide a missed notification.
func (n *laggingNode) applyNext() {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	call := n.unapplied[0]
	n.unapplied = n.unapplied[1:]
	reply := n.Peek(call)
	if isNil(&reply) {
		return
	}
	changed := call.Args[1]
	for _, key := range jobQueues() {
		if strings.Contains(reply.String(), `"`+key+`"`) {
			changed = []byte(key)
		}
	}
	entry := &feed.Entry{Index: n.Applied() + 1, Changes: []feed.Change{{Key: changed}}}
	n.set(func() { n.entries = append(n.entries, entry) })
	n.feed.Notify()
}
