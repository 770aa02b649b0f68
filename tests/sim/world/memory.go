package world

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	table "github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// memory is the limit of all nodes' memory.
type memory struct {
	limit atomic.Int64 // 0: none
	used  atomic.Int64 // by the leader, at its last inspection

	lowest    atomic.Int64 // of all limits of the storm so far
	limited   lastSeen
	farBeyond lastSeen // the keys may have been near the second limit, which is 256 KiB higher at least
}

// limitMemory holds the keys at about their present size for some seconds, again and again during
// the storm.
func (w *world) limitMemory() {
	if !w.plan.fillsMemory {
		return
	}
	w.compacted.Store(true)
	for end := time.Now().Add(w.plan.stormTime); time.Until(end) > 10*time.Second; time.Sleep(upTo(w.plan.eased(2 * time.Second))) {
		used := w.memory.used.Load()
		limit := used - rand.Int64N(used/8+1)
		if w.plan.focus == onCommands && oneIn(2) { // its clients delete so much that they would soon have room
			limit = used / 4
		}
		w.memory.lowest.Store(min(limit, cmp.Or(w.memory.lowest.Load(), limit)))
		w.note("", "the memory is limited to %d bytes", limit)
		w.memory.limit.Store(limit)
		time.Sleep(2*time.Second + upTo(8*time.Second))
		w.memory.limit.Store(0)
	}
}

// passMemoryLimit gives the node the present limit, as CONFIG SET does.
func (w *world) passMemoryLimit(g *cluster.Group) {
	if !w.plan.fillsMemory {
		return
	}
	g.SetMaxMemory(w.memory.limit.Load())
	if w.memory.limit.Load() > 0 {
		w.memory.limited.note()
	}
	now := g.Memory()
	if now.IndexBytes > w.memory.lowest.Load()+128<<10 {
		w.memory.farBeyond.note()
	}
	if g.LeaderTerm() == 0 {
		return
	}
	w.memory.used.Store(now.IndexBytes)
	if now.Full {
		w.reach(memoryWasFull)
	}
}

// backlog is a way to fill the memory, and the way out.
type backlog struct {
	name string
	add  func(i int) []string
	// shrink consumes or deletes, and reports whether something is left.
	shrink func() (more bool, err error)
}

// The keys of a backlog are long, so that few fill backlogRoom.
const (
	backlogRoom     = 128 << 10
	backlogKeyBytes = 2000
)

// workOffBacklog fills the memory of a cluster at rest, and then only consumes and deletes. After
// that, there must be room for half as much again. It reports whether the run can go on.
func (w *world) workOffBacklog() bool {
	if !w.plan.backlog {
		return true
	}
	b := w.jobBacklog()
	if _, err := w.sendOne(etcdArgs(&mvcc.Request{Verb: mvcc.Status})); err == nil && rand.IntN(2) == 0 {
		b = w.etcdBacklog()
	}
	w.note("", "PHASE full memory, by %s", b.name)
	w.memory.limit.Store(w.memory.used.Load() + backlogRoom)
	defer w.memory.limit.Store(0)
	time.Sleep(2 * time.Second) // until all nodes have the limit
	added := 0
	for err := error(nil); !isOOM(err); added++ {
		if added > 100*backlogRoom/backlogKeyBytes {
			w.violate(getsOut, "", "%s: no OOM after %d writes", b.name, added)
			return false
		}
		_, err = w.sendOne(b.add(added))
	}
	if leader := w.leader(); leader != nil && rand.IntN(2) == 0 {
		w.inject(faults[rand.IntN(2)], leader, upTo(time.Second)+1)
	}
	for more := true; more; {
		if !w.succeeds("take from "+b.name, func() (err error) { more, err = b.shrink(); return err }) {
			return false
		}
	}
	for i := range min(added, backlogRoom/backlogKeyBytes) / 4 {
		if !w.succeeds("add to "+b.name+" again", func() error { _, err := w.sendOne(b.add(added + i)); return err }) {
			return false
		}
	}
	return w.await(comesBack, "all nodes are ready after the full memory", w.allReady)
}

// waitedForRoom is less than any command may wait. The collection of garbage can take longer than a
// short --leader-wait, and the command then gets OOM at its latest time.
const waitedForRoom = 1500 * time.Millisecond

// succeeds tries again after any error but an OOM that has not waited for room.
func (w *world) succeeds(what string, try func() error) bool {
	var last error
	_ = poll(healTime, func() error { // last has the error
		began := time.Now()
		if last = try(); isOOM(last) && time.Since(began) < waitedForRoom {
			return nil
		}
		return last
	})
	if w.checked(getsOut); last != nil {
		w.violate(getsOut, "", "%s: %v", what, last)
	}
	return last == nil
}

func isOOM(err error) bool { return err != nil && strings.HasPrefix(err.Error(), "OOM ") }

func (w *world) sendOne(args []string) (string, error) {
	return w.tryChore(chore{commands: [][]string{args}})
}

// jobBacklog is a queue whose worker adds keys before it deletes a job.
func (w *world) jobBacklog() backlog {
	const (
		add  = `redis.call('HSET', 'job:' .. ARGV[1], 'to', 'ada') return redis.call('LPUSH', 'waiting', ARGV[1])`
		take = `local id = redis.call('RPOP', 'waiting')
			if id then redis.call('SADD', 'active', id) redis.call('SET', 'lock:' .. id, 'me', 'EX', 600) end
			return redis.call('SCARD', 'active')`
		end = `for _, id in ipairs(redis.call('SPOP', 'active', 10)) do redis.call('DEL', 'job:' .. id, 'lock:' .. id) end
			return redis.call('LLEN', 'waiting')`
	)
	return backlog{
		name: "a queue",
		add:  func(i int) []string { return []string{"EVAL", add, "0", backlogKey(i)} },
		shrink: func() (more bool, err error) {
			if _, err := w.sendOne([]string{"EVAL", take, "0"}); err != nil {
				return true, err
			}
			left, err := w.sendOne([]string{"EVAL", end, "0"})
			return left != "0", err
		},
	}
}

// etcdBacklog has keys that leave as many records when they are deleted.
func (w *world) etcdBacklog() backlog {
	const prefix = "/backlog/"
	return backlog{
		name: "etcd's keys",
		add: func(i int) []string {
			return etcdArgs(&mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: []byte(prefix + backlogKey(i))}})
		},
		shrink: func() (more bool, err error) {
			_, err = w.sendOne(etcdArgs(&mvcc.Request{Verb: mvcc.Delete, Span: mvcc.WithPrefix([]byte(prefix))}))
			return false, err
		},
	}
}

func backlogKey(i int) string { return fmt.Sprint(i, strings.Repeat("k", backlogKeyBytes)) }

func etcdArgs(r *mvcc.Request) (args []string) {
	for _, arg := range table.EtcdArgs(r) {
		args = append(args, string(arg))
	}
	return args
}
