package software

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

// backlogJobs is the length of each backlog. Long keys take the rest of the memory.
const (
	backlogJobs = 10
	ballastKeys = 200
)

// TestQueuesDoAsWellAsOnRedisInAFullMemory starts each worker when its backlog has filled the
// memory. The page on queues has the results.
func TestQueuesDoAsWellAsOnRedisInAFullMemory(t *testing.T) {
	t.Parallel()
	ours, theirs := newFullStore(t, startCluster(t)), newFullStore(t, []string{rig.StartRedis(t)})
	findRoles(t, ours.addrs)
	ours.addBallast(t)
	theirs.addBallast(t)
	for _, p := range queuePrograms {
		t.Run(p.name, func(t *testing.T) {
			_, onRedis := theirs.workOff(t, p)
			q, done := ours.workOff(t, p)
			t.Logf("%d of %d jobs are done, and on Redis %d", done, backlogJobs, onRedis)
			if done < onRedis || p.name == "Sidekiq" && done < backlogJobs {
				t.Fatalf("too few\n%s", q.log())
			}
			ours.lift(t)
			if q.ended() != nil {
				q.startWorker(p.worker)
			}
			if err := q.await(q.enqueued); err != nil {
				t.Errorf("with a higher limit: %v\n%s", err, q.log())
			}
		})
	}
	t.Run("scripts", func(t *testing.T) {
		if done, err := ours.workOffScripts(t); done != backlogJobs || err != nil {
			t.Errorf("%d of %d jobs are done: %v", done, backlogJobs, err)
		}
		if done, err := theirs.workOffScripts(t); done != 0 || !strings.Contains(fmt.Sprint(err), "OOM") {
			t.Errorf("the manual says that Redis takes no job, but %d are done: %v", done, err)
		}
	})
}

// fullStore is a cluster, or one Redis, whose limit on memory a test sets.
type fullStore struct {
	addrs []string
	nodes []*goredis.Client
}

func newFullStore(t *testing.T, addrs []string) *fullStore {
	s := &fullStore{addrs: addrs}
	for _, addr := range addrs {
		s.nodes = append(s.nodes, connect(t, addr))
	}
	return s
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *fullStore) addBallast(t *testing.T) {
	_, err := s.nodes[0].Pipelined(t.Context(), func(p goredis.Pipeliner) error {
		for i := range ballastKeys {
			p.Set(t.Context(), fmt.Sprint(i, strings.Repeat("k", 20_000)), "v", 0)
		}
		return nil
	})
	mustSucceed(t, err)
}

// limit sets the limit of all nodes, and waits until a new key is refused or taken, as is wanted.
func (s *fullStore) limit(t *testing.T, bytes int, full bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for _, node := range s.nodes {
		mustSucceed(t, node.ConfigSet(ctx, "maxmemory", strconv.Itoa(bytes)).Err())
	}
	mustSucceed(t, poll(ctx, func() error {
		err := s.nodes[0].Set(ctx, "one more", "v", 0).Err()
		if goredis.HasErrorPrefix(err, "OOM") != full {
			return errors.Join(errors.New("the limit has no effect"), err)
		}
		return s.nodes[0].Del(ctx, "one more").Err()
	}))
}

func (s *fullStore) lift(t *testing.T) { s.limit(t, 0, false) }

// fill sets a limit that is a little below what the keys take, so that the jobs make no room.
func (s *fullStore) fill(t *testing.T) {
	t.Helper()
	used, err := strconv.Atoi(s.nodes[0].InfoMap(t.Context(), "memory").Item("Memory", "used_memory_dataset"))
	mustSucceed(t, err)
	s.limit(t, used*9/10, true)
}

// workOff returns when the worker has done all jobs, or has exited.
func (s *fullStore) workOff(t *testing.T, p queueProgram) (q *queueRun, done int) {
	s.lift(t)
	worker := p.worker
	p.worker = "true"
	q = startQueue(t, p, s.addrs[0])
	for i := range backlogJobs {
		name := fmt.Sprint("plain", i)
		if _, err := fmt.Fprintln(q.in, name); err != nil || !q.answers.Scan() || q.answers.Text() != name {
			t.Fatalf("enqueue %s: %s\n%s", name, q.answers.Text(), q.log())
		}
		q.enqueued = append(q.enqueued, name)
	}
	mustSucceed(t, syscall.Kill(q.producer.pid, syscall.SIGKILL))
	s.fill(t)
	q.startWorker(worker)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := poll(ctx, func() error {
		ended := q.ended()
		files, err := filepath.Glob(filepath.Join(q.dir, "plain*"))
		if done = len(files); done < backlogJobs && ended == nil {
			return errors.Join(fmt.Errorf("the worker stands still after %d jobs", done), err)
		}
		return nil
	}); err != nil {
		t.Fatalf("%v\n%s", err, q.log())
	}
	return q, done
}

func (r *queueRun) startWorker(line string) {
	log, err := os.OpenFile(filepath.Join(r.dir, "log"), os.O_WRONLY|os.O_APPEND, 0)
	mustSucceed(r.t, err)
	defer func() { _ = log.Close() }() // the worker has its own descriptor
	cmd := r.command(line, log)
	cmd.Stdout = log
	r.worker = r.start(cmd)
}

// The scripts of a queue that keeps each job until it is done. Taking and finishing both add keys.
const (
	addJob = `redis.call('HSET', 'job:' .. ARGV[1], 'state', 'waiting')
		return redis.call('LPUSH', 'waiting', ARGV[1])`
	takeJob = `local id = redis.call('RPOPLPUSH', 'waiting', 'active')
		redis.call('HSET', 'job:' .. id, 'state', 'active')
		redis.call('ZADD', 'deadlines', 1, id)
		return id`
	finishJob = `redis.call('LREM', 'active', 0, ARGV[1])
		redis.call('ZREM', 'deadlines', ARGV[1])
		redis.call('DEL', 'job:' .. ARGV[1])
		return redis.call('INCR', 'done')`
)

// workOffScripts returns how many jobs were done before the first error.
func (s *fullStore) workOffScripts(t *testing.T) (done int, err error) {
	s.lift(t)
	ctx, conn := t.Context(), goredis.NewClient(&goredis.Options{Addr: s.addrs[0], DB: 5, ReadTimeout: testTimeout})
	defer conn.Close()
	for id := range backlogJobs {
		mustSucceed(t, conn.Eval(ctx, addJob, nil, id).Err())
	}
	s.fill(t)
	for range backlogJobs {
		id, err := conn.Eval(ctx, takeJob, nil).Text()
		if err != nil {
			return done, err
		}
		if err := conn.Eval(ctx, finishJob, nil, id).Err(); err != nil {
			return done, err
		}
		done++
	}
	if left, err := conn.Keys(ctx, "*").Result(); len(left) != 1 {
		return done, errors.Join(fmt.Errorf("the keys %q are left, want only the counter", left), err)
	}
	return done, nil
}
