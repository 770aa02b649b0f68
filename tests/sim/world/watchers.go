package world

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/redis/go-redis/v9"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/client"
)

// listener is a program that must hear of a counter, which somebody else raises.
type listener struct {
	*program
	written, heard atomic.Int64
	mayStay        bool // its stream may stay with a node for a minute after a compaction; set before the first write
}

// listen raises a counter about once a second, from a computer that no fault hits. raise returns
// the new value. The listener must hear of each value within deafTime, unless something fails
// meanwhile.
func (p *program) listen(raise func(ctx context.Context) (int64, error)) *listener {
	l := &listener{program: p}
	p.repeat(time.Second, func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if n, err := raise(ctx); err == nil {
			l.written.Store(n)
		}
	})
	var goal int64
	var since time.Time
	p.repeat(time.Second, func() {
		if l.heard.Load() >= goal {
			p.checked(watcherHears)
			goal, since = l.written.Load(), time.Now()
		} else if bound := l.deafTime(); time.Since(since) > bound {
			if c := p.lookBack(bound, allNodes); p.checks(watcherHears, c.began+c.ended > 0 || c.outage >= 2*time.Second || l.written.Load() <= goal+5) {
				l.deaf(goal, since)
			}
		}
	})
	p.finals = append(p.finals, func() {
		last, began := l.written.Load(), time.Now()
		if poll(l.deafTime(), func() error {
			if l.heard.Load() < last {
				return errors.New("deaf")
			}
			return nil
		}) != nil {
			l.deaf(last, began)
		}
	})
	return l
}

func (l *listener) deaf(goal int64, since time.Time) {
	l.object(watcherHears, "is at write %d, and has not heard of write %d for %v", l.heard.Load(), goal, time.Since(since).Round(time.Second))
}

// deafTime is how long a watcher may hear nothing: its node waits for a leader, or its library for
// a silent node. Afterwards, it may try each of the others.
func (l *listener) deafTime() time.Duration {
	if l.mayStay && l.mayBeCompacted() {
		return time.Minute + 30*time.Second
	}
	return max(l.plan.leaderWait, etcdKeepAlive) + 30*time.Second
}

// listenToEtcd counts by the versions of a key.
func (p *program) listenToEtcd() *listener {
	writer := newEtcd(p.desk, p.addrs(etcdPort)...)
	return p.listen(func(ctx context.Context) (int64, error) {
		put, err := writer.Put(ctx, p.name, "", clientv3.WithPrevKV())
		if err != nil {
			return 0, err
		}
		return put.PrevKv.GetVersion() + 1, nil
	})
}

// rangeOver reads a watch until its channel is closed, and returns the last error.
func (l *listener) rangeOver(watch clientv3.WatchChan) (err error) {
	var last, compacted int64
	for answer := range watch {
		err, compacted = answer.Err(), answer.CompactRevision
		for _, event := range answer.Events {
			if l.checked(watchGoesOn); last > 0 && event.Kv.Version != last+1 {
				l.object(watchGoesOn, "got version %d after version %d", event.Kv.Version, last)
			}
			last = event.Kv.Version
			l.heard.Store(last)
		}
	}
	if errors.Is(err, rpctypes.ErrCompacted) {
		if l.reach(historyGone); !l.compacted.Load() && compacted > l.compactedBelow.Load() {
			l.object(watchGoesOn, "its history is gone, although nobody has compacted it")
		}
	}
	l.say("its watch has ended at version %d: %v", last, err)
	return err
}

// watchEtcd knows all nodes. Now and then it opens a second watch on the same stream.
func watchEtcd(p *program) {
	l, c := p.listenToEtcd(), newEtcd(p.net, p.addrs(etcdPort)...)
	l.mayStay = true
	p.repeat(time.Second, func() {
		p.say("begins to watch")
		if err := l.rangeOver(c.Watch(context.Background(), p.name)); !errors.Is(err, rpctypes.ErrCompacted) {
			p.object(watchGoesOn, "the channel of its watch was closed: %v", err)
		}
	})
	p.repeat(10*time.Second, func() {
		ctx, cancel := context.WithTimeout(context.Background(), upTo(40*time.Second))
		defer cancel()
		<-c.Watch(ctx, "nobody writes this")
	})
}

// watchEtcdWithLeader uses one node at a time, and takes the next one when the watch ends. Further
// watches stay with one node each, so that each election meets some.
func watchEtcdWithLeader(p *program) {
	l, next := p.listenToEtcd(), 0
	p.repeat(200*time.Millisecond, func() {
		next++
		p.watchWithLeader(p.machines[next%len(p.machines)], p.name, l.rangeOver)
	})
	for _, m := range p.machines {
		p.repeat(time.Second, func() {
			p.watchWithLeader(m, "nobody writes this", func(watch clientv3.WatchChan) (err error) {
				for answer := range watch {
					err = answer.Err()
				}
				return err
			})
		})
	}
}

// watchWithLeader passes a watch that requires a leader to read, and checks its end.
func (p *program) watchWithLeader(m *machine, key string, read func(clientv3.WatchChan) error) {
	c := newEtcd(p.net, m.at(etcdPort))
	defer func() { _ = c.Close() }() // the watch has ended
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	p.say("watches %q at %s", key, m.name)
	began := time.Now()
	objects := func(ended bool) bool {
		c := p.lookBack(10*time.Second, m.only())
		if c.outage >= 3*time.Second { // docs/reference/differences.md demands the end then, so this is no case
			return false
		}
		return p.objects(requireLeader, ended, c.outage >= time.Second || c.began > 1 || c.struck || m.leaving.Load())
	}
	go func() { // the library would wait for ever for a node that is down
		defer cancel()
		for term := p.progress.term.Load(); ctx.Err() == nil && within(3*time.Second, func(ctx context.Context) error { return answers(ctx, c) }) == nil; {
			time.Sleep(2 * time.Second)
			if now := p.progress.term.Load(); now != term && ctx.Err() == nil { // the watch has outlived an election
				term = now
				objects(false)
			}
		}
	}()
	// A node without a leader refuses each new watch at once, which is no case.
	if err := read(c.Watch(ctx, key)); errors.Is(err, rpctypes.ErrNoLeader) && time.Since(began) > 10*time.Second && objects(true) {
		p.object(requireLeader, "%s has ended the watch after an outage of about %v", m.name, p.lookBack(10*time.Second, m.only()).outage)
	}
}

// answers returns an error if the node gives no answer at all.
func answers(ctx context.Context, c *clientv3.Client) error {
	_, err := c.Get(ctx, "probe", clientv3.WithSerializable())
	if ctx.Err() == nil {
		return nil
	}
	return err
}

// listenToRedis counts in the value of a key, and publishes each value.
func (p *program) listenToRedis(key string) *listener {
	writer := p.desk.newSDK()
	return p.listen(func(ctx context.Context) (int64, error) {
		reply, err := writer.Do(ctx, "EVAL", `local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', KEYS[1], n) return n`, 1, key)
		n, _ := reply.(int64) // 0 after an error
		return n, err
	})
}

func (l *listener) hear(value string) (n int64) {
	l.checked(watchGoesOn)
	n, _ = strconv.ParseInt(value, 10, 64) // anything else is 0, which follows no number
	l.heard.Store(n)
	return n
}

func watchWithSDK(p *program) {
	const key = "watched/sdk"
	l, db := p.listenToRedis(key), p.newSDK()
	p.repeat(time.Second, func() {
		for changes, err := range db.Watch(context.Background(), key, client.WithExisting()) {
			if err != nil {
				p.object(watchGoesOn, "its watch has ended: %v", err)
				return
			}
			if changes.Reset && l.heard.Load() > 0 {
				p.say("lists the keys again")
				p.reach(historyGone)
			}
			for _, event := range changes.Events {
				if last := l.heard.Load(); l.hear(string(event.Value)) != last+1 && !changes.Reset {
					p.object(watchGoesOn, "got %q after write %d", event.Value, last)
				}
			}
		}
	})
}

// queryConsul goes to the next node after each error.
func queryConsul(p *program) {
	const key = "watched/consul"
	l, next, index := p.listenToRedis(key), 0, uint64(0)
	p.repeat(200*time.Millisecond, func() {
		next++
		m := p.machines[next%len(p.machines)]
		for kv := p.newConsul(m, 15*time.Second).KV(); !p.ending.Load(); {
			pair, meta, err := kv.Get(key, &consul.QueryOptions{WaitIndex: index, WaitTime: 10 * time.Second})
			if err != nil {
				p.say("%s: %v", m.name, err)
				return
			}
			if index = meta.LastIndex; pair != nil {
				if last := l.heard.Load(); l.hear(string(pair.Value)) < last {
					p.object(watchGoesOn, "got %q from %s after write %d", pair.Value, m.name, last)
				}
			}
		}
	})
}

// subscribe pings a node that says nothing, and goes to the next node after each error.
func subscribe(p *program) {
	const channel = "watched/channel"
	l, next := p.listenToRedis(channel), 0
	p.repeat(200*time.Millisecond, func() {
		next++
		m, ctx := p.machines[next%len(p.machines)], context.Background()
		c := p.newRedis(m, 3*time.Second)
		subscription := c.Subscribe(ctx, channel)
		defer func() { _, _ = subscription.Close(), c.Close() }() // they have failed
		for last, pinged := int64(0), false; ; {
			got, err := subscription.ReceiveTimeout(ctx, 3*time.Second)
			if silence, ok := errors.AsType[net.Error](err); ok && silence.Timeout() && !pinged {
				err, pinged = subscription.Ping(ctx), true
			} else {
				pinged = false
			}
			if err != nil {
				p.say("%s: %v", m.name, err)
				return
			}
			if message, ok := got.(*redis.Message); ok {
				n := l.hear(message.Payload)
				if last > 0 && n != last+1 {
					p.object(watchGoesOn, "%s gave message %d after message %d", m.name, n, last)
				}
				last = n
			}
		}
	})
}
