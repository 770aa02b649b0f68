package software

import (
	"context"
	"errors"
	"fmt"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

// listeners use Pub/Sub, keyspace events or CLIENT TRACKING.
var listeners = []software{
	{name: "github.com/redis/rueidis", does: "its client-side cache, in the default mode and with BCAST; a lock that waits for invalidations", use: useRueidis},
	{name: "github.com/redis/go-redis/v9", does: "a watcher of keyspace events", needs: "`CONFIG SET notify-keyspace-events KEA`, once", use: watchKeyspace},
	{
		name: "python-socketio", does: "servers on all nodes pass events to each other",
		program: []string{"/usr/bin/python3", "testdata/sockets.py"}, probe: []string{"/usr/bin/python3", "-c", "import socketio, redis"}, packages: "python3-socketio python3-redis",
	},
}

func useRueidis(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	for _, mode := range [][]string{nil, {"PREFIX", "cached", "BCAST"}} {
		if err := useTrackedCache(ctx, addrs, mode); err != nil {
			return fmt.Errorf("tracking with %q: %w", mode, err)
		}
	}
	return useRueidisLock(ctx, addrs)
}

// useTrackedCache caches a key on the second node, and changes it through the third.
func useTrackedCache(ctx context.Context, addrs, mode []string) error {
	cache, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: addrs[1:2], ForceSingleClient: true, ClientTrackingOptions: mode})
	if err != nil {
		return err
	}
	defer cache.Close()
	writer := goredis.NewClient(&goredis.Options{Addr: addrs[2]})
	defer func() { _ = writer.Close() }()
	for i := range 20 {
		want := fmt.Sprint(mode, i)
		if err := writer.Set(ctx, "cached", want, 0).Err(); err != nil {
			return err
		}
		for ; ; time.Sleep(time.Millisecond) { // until the new value comes from the cache
			result := cache.DoCache(ctx, cache.B().Get().Key("cached").Cache(), time.Hour)
			got, err := result.ToString()
			if err = errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("the cache has %q in place of %q: %w", got, want, err)
			}
			if got == want && result.IsCacheHit() {
				break
			}
		}
	}
	return nil
}

// useRueidisLock passes a lock from one node's client to another's, who waits for an invalidation.
func useRueidisLock(ctx context.Context, addrs []string) error {
	var lockers [2]rueidislock.Locker
	for i := range lockers {
		locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption: rueidis.ClientOption{InitAddress: addrs[i : i+1], ForceSingleClient: true},
			KeyMajority:  1, NoLoopTracking: true, KeyValidity: time.Hour, TryNextAfter: 10 * time.Second,
		})
		if err != nil {
			return err
		}
		defer locker.Close() //nolint:revive // all lockers are needed until the end
		lockers[i] = locker
	}
	_, release, err := lockers[0].WithContext(ctx, "lock")
	if err != nil {
		return err
	}
	if _, _, err := lockers[1].TryWithContext(ctx, "lock"); !errors.Is(err, rueidislock.ErrNotLocked) {
		return fmt.Errorf("a second holder got the lock: %w", err)
	}
	time.AfterFunc(100*time.Millisecond, release)
	_, release, err = lockers[1].WithContext(ctx, "lock")
	if err == nil {
		release()
	}
	return err
}

// watchKeyspace follows a prefix by its keyspace events, as configuration stores for Redis do.
func watchKeyspace(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	watcher, writer := goredis.NewClient(&goredis.Options{Addr: addrs[1]}), goredis.NewClient(&goredis.Options{Addr: addrs[2]})
	defer func() { _, _ = watcher.Close(), writer.Close() }()
	if err := watcher.ConfigSet(ctx, "notify-keyspace-events", "KEA").Err(); err != nil {
		return err
	}
	defer watcher.ConfigSet(ctx, "notify-keyspace-events", "")
	events := watcher.PSubscribe(ctx, "__keyspace*:config/*")
	defer func() { _ = events.Close() }()
	if _, err := events.Receive(ctx); err != nil {
		return err
	}
	if _, err := writer.Pipelined(ctx, func(p goredis.Pipeliner) error {
		p.Set(ctx, "elsewhere", "1", 0)
		p.Set(ctx, "config/a", "1", 0)
		p.Del(ctx, "config/a")
		p.Set(ctx, "config/a", "2", 50*time.Millisecond)
		return nil
	}); err != nil {
		return err
	}
	for _, want := range []string{"set", "del", "set", "expire", "expired"} {
		got, err := events.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		if got.Channel != "__keyspace@0__:config/a" || got.Payload != want {
			return fmt.Errorf("got %v in place of %s", got, want)
		}
	}
	return nil
}
