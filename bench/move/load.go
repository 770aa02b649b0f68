package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	queueKey, clockKey = "queue:default", "clock"
	jobBytes           = 150
	writesPerSecond    = 2000
	writesPerBatch     = 20
)

// fillKeys makes the keys ARGV[1] to ARGV[2]. The last two digits of its number give a key its
// type.
const fillKeys = `for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
	local key, kind, text = 'key:' .. i, i % 100, redis.sha1hex(i)
	if kind == 0 then
		redis.call('XGROUP', 'CREATE', key, 'workers', '$', 'MKSTREAM')
		redis.call('XADD', key, '*', 'event', text)
	elseif kind <= 25 then redis.call('SET', key, text .. text, 'EX', 86400)
	elseif kind <= 50 then redis.call('SET', key, text .. text)
	elseif kind <= 65 then redis.call('HSET', key, 'name', text, 'visits', i, 'plan', 'free')
	elseif kind <= 77 then redis.call('RPUSH', key, text, i, 'last')
	elseif kind <= 88 then redis.call('SADD', key, text, i, 'tag')
	else redis.call('ZADD', key, i, text, 1, 'first', 2, 'second') end
end
return 0`

func fill(ctx context.Context, c *redis.Client, s size) error {
	const step = 10_000
	for i := 0; i < s.keys; i += step {
		if err := c.Eval(ctx, fillKeys, nil, i, min(i+step, s.keys)-1).Err(); err != nil {
			return err
		}
	}
	for left := s.queue; left > 0; left -= step {
		jobs := make([]any, min(left, step))
		for i := range jobs {
			jobs[i] = stamp()
		}
		if err := c.LPush(ctx, queueKey, jobs...).Err(); err != nil {
			return err
		}
	}
	return c.Set(ctx, clockKey, stamp(), 0).Err()
}

// stamp returns a job, which begins with the time.
func stamp() string {
	job := fmt.Sprintf("%d %x ", time.Now().UnixMicro(), rand.Uint64())
	return job + strings.Repeat(".", jobBytes-len(job))
}

func age(job string) time.Duration {
	digits, _, _ := strings.Cut(job, " ")
	micros, _ := strconv.ParseInt(digits, 10, 64) // stamp has written it
	return time.Since(time.UnixMicro(micros))
}

// writer is the program whose data moves.
type writer struct {
	writes atomic.Int64
	stop   func() error // returns when the last write is answered
}

func startWriter(ctx context.Context, c *redis.Client, keys int) *writer {
	w, end, result := &writer{}, make(chan struct{}), make(chan error, 1)
	w.stop = sync.OnceValue(func() error { close(end); return <-result })
	go func() {
		for began := time.Now(); ; {
			select {
			case <-end:
				result <- nil
				return
			case <-time.After(time.Second * writesPerBatch / writesPerSecond):
			}
			pipeline := c.Pipeline() // a writer that was held up catches up
			for due := int64(time.Since(began).Seconds() * writesPerSecond); w.writes.Load() < due && pipeline.Len() < writesPerSecond; w.writes.Add(writesPerBatch) {
				addBatch(ctx, pipeline, keys)
			}
			if _, err := pipeline.Exec(ctx); err != nil {
				result <- fmt.Errorf("write: %w", err)
				return
			}
		}
	}()
	return w
}

// addBatch adds writesPerBatch writes.
func addBatch(ctx context.Context, p redis.Pipeliner, keys int) {
	key := func(kind int) string { return fmt.Sprint("key:", rand.IntN(keys/100)*100+kind) }
	for range 5 {
		p.LPush(ctx, queueKey, stamp())
		p.RPop(ctx, queueKey)
	}
	for range 3 {
		p.Set(ctx, key(1+rand.IntN(25)), stamp(), 24*time.Hour)
	}
	p.HIncrBy(ctx, key(51+rand.IntN(15)), "visits", 1)
	p.LSet(ctx, key(66+rand.IntN(12)), -1, rand.Int())
	p.SAdd(ctx, key(78+rand.IntN(11)), rand.IntN(4))
	p.ZIncrBy(ctx, key(89+rand.IntN(11)), 1, "first")
	stream := key(0)
	p.XAdd(ctx, &redis.XAddArgs{Stream: stream, MaxLen: 5, Values: []any{"event", "visit"}})
	p.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "workers", Consumer: "one", Streams: []string{stream, ">"}, Block: -1, NoAck: true})
	p.Set(ctx, clockKey, stamp(), 0)
}
