package software

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/cache/v9"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	redsyncpool "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/gomodule/redigo/redis"
	goredis "github.com/redis/go-redis/v9"
	"github.com/ulule/limiter/v3"
	limitstore "github.com/ulule/limiter/v3/drivers/store/redis"
)

// libraries are the Go libraries that the test uses. Those that need a go-redis client get one that
// finds the leader as it would with Redis Sentinel.
var libraries = []software{
	{name: "github.com/go-redsync/redsync/v4", does: "a lock: take, extend, release", use: withClient(useRedsync)},
	{name: "github.com/bsm/redislock", does: "a lock: take, refresh, release", use: withClient(useRedislock)},
	{name: "github.com/go-redis/redis_rate/v10", does: "a rate limit", use: withClient(useRedisRate)},
	{name: "github.com/ulule/limiter/v3", does: "a rate limit", use: withClient(useLimiter)},
	{name: "github.com/go-redis/cache/v9", does: "a cache of structs", use: withClient(useCache)},
	{name: "github.com/gomodule/redigo", does: "a session that is stored, read and deleted through a pool", use: useRedigo},
}

func withClient(use func(context.Context, *goredis.Client) error) func(context.Context, []string) error {
	return func(ctx context.Context, addrs []string) error {
		client := goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addrs})
		defer func() { _ = client.Close() }()
		return use(ctx, client)
	}
}

const lockTime = 10 * time.Minute // longer than the test

func useRedsync(ctx context.Context, client *goredis.Client) error {
	locks := redsync.New(redsyncpool.NewPool(client))
	mine := locks.NewMutex("lock", redsync.WithExpiry(lockTime))
	other := locks.NewMutex("lock", redsync.WithExpiry(lockTime), redsync.WithTries(1))
	if err := mine.LockContext(ctx); err != nil {
		return fmt.Errorf("take: %w", err)
	}
	var taken *redsync.ErrTaken
	if err := other.LockContext(ctx); !errors.As(err, &taken) {
		return fmt.Errorf("take what is taken: %w", err)
	}
	if ok, err := mine.ExtendContext(ctx); !ok {
		return fmt.Errorf("extend: %w", err)
	}
	if ok, err := mine.UnlockContext(ctx); !ok {
		return fmt.Errorf("release: %w", err)
	}
	return other.LockContext(ctx)
}

func useRedislock(ctx context.Context, client *goredis.Client) error {
	locks := redislock.New(client)
	mine, err := locks.Obtain(ctx, "lock", lockTime, nil)
	if err != nil {
		return fmt.Errorf("take: %w", err)
	}
	if _, err := locks.Obtain(ctx, "lock", lockTime, nil); !errors.Is(err, redislock.ErrNotObtained) {
		return fmt.Errorf("take what is taken: %w", err)
	}
	if err := mine.Refresh(ctx, 2*lockTime, nil); err != nil {
		return fmt.Errorf("refresh: %w", err)
	}
	if left, err := mine.TTL(ctx); err != nil || left <= lockTime {
		return fmt.Errorf("after the refresh it lasts for %v: %w", left, err)
	}
	if err := mine.Release(ctx); err != nil {
		return fmt.Errorf("release: %w", err)
	}
	if err := mine.Release(ctx); !errors.Is(err, redislock.ErrLockNotHeld) {
		return fmt.Errorf("release what is free: %w", err)
	}
	return nil
}

func useRedisRate(ctx context.Context, client *goredis.Client) error {
	limits := redis_rate.NewLimiter(client)
	for i := range 4 {
		result, err := limits.Allow(ctx, "user", redis_rate.PerHour(3))
		if err != nil || result.Allowed != min(1, 3-i) {
			return fmt.Errorf("request %d of at most 3 an hour: %+v, %w", i+1, result, err)
		}
	}
	return nil
}

func useLimiter(ctx context.Context, client *goredis.Client) error {
	store, err := limitstore.NewStore(client)
	if err != nil {
		return err
	}
	limits := limiter.New(store, limiter.Rate{Period: time.Hour, Limit: 3})
	for i := range 4 {
		state, err := limits.Get(ctx, "user")
		if err != nil || state.Reached != (i == 3) {
			return fmt.Errorf("request %d of at most 3 an hour: %+v, %w", i+1, state, err)
		}
	}
	return nil
}

func useCache(ctx context.Context, client *goredis.Client) error {
	type user struct{ Name string }
	entries := cache.New(&cache.Options{Redis: client})
	loads := 0
	for range 2 {
		var found user
		err := entries.Once(&cache.Item{Ctx: ctx, Key: "user", TTL: time.Hour, Value: &found, Do: func(*cache.Item) (any, error) {
			loads++
			return &user{"Ada"}, nil
		}})
		if err != nil || found.Name != "Ada" || loads != 1 {
			return fmt.Errorf("found %+v after %d loads: %w", found, loads, err)
		}
	}
	if err := entries.Delete(ctx, "user"); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	if entries.Exists(ctx, "user") {
		return errors.New("it is there after the delete")
	}
	return nil
}

func useRedigo(_ context.Context, addrs []string) error {
	pool := &redis.Pool{DialContext: func(ctx context.Context) (redis.Conn, error) { return redis.DialContext(ctx, "tcp", addrs[0]) }}
	defer pool.Close()
	writer, reader := pool.Get(), pool.Get()
	defer writer.Close()
	defer reader.Close()
	ends := time.Now().Add(time.Hour).UnixMilli()
	if err := errors.Join(writer.Send("MULTI"), writer.Send("SET", "session", "ada"), writer.Send("PEXPIREAT", "session", ends)); err != nil {
		return err
	}
	if _, err := writer.Do("EXEC"); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	if got, err := redis.Int64(reader.Do("PEXPIRETIME", "session")); got != ends {
		return fmt.Errorf("the session ends at %d, want %d: %w", got, ends, err)
	}
	if user, err := redis.String(reader.Do("GETDEL", "session")); user != "ada" {
		return fmt.Errorf("the session belongs to %q: %w", user, err)
	}
	if user, err := redis.String(writer.Do("GET", "session")); !errors.Is(err, redis.ErrNil) {
		return fmt.Errorf("the deleted session belongs to %q: %w", user, err)
	}
	return nil
}
