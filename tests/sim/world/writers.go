package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// work takes jobs and gives new ones, at one node. It survives a closed connection. An error reply
// ends it, as it ends many real workers.
func work(p *program) {
	for range 2 {
		p.repeat(time.Second, func() {
			m, ctx := p.anyMachine(), context.Background()
			c := p.newRedis(m, 30*time.Second)
			defer func() { _ = c.Close() }() // no command is under way
			for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(upTo(time.Second)) {
				began := time.Now()
				var sent redis.Cmder
				if rand.IntN(2) == 0 {
					sent = c.LPush(ctx, "queue", "job")
				} else {
					sent = c.BRPop(ctx, 2*time.Second, "queue")
				}
				err := sent.Err()
				_, isReply := errors.AsType[redis.Error](err)
				refused := isReply && !errors.Is(err, redis.Nil)
				noMemory := sent.Name() == "lpush" && redis.HasErrorPrefix(err, "OOM ") && p.plan.fillsMemory
				tooEarly := p.objects(workerGoesOn, refused && time.Since(began) < p.plan.leaderWait, m.leaving.Load() || p.diskIsSick() || noMemory)
				if !refused {
					continue
				}
				p.say("%s at %s, after %v: %v", sent.Name(), m.name, time.Since(began).Round(time.Millisecond), err)
				if tooEarly {
					p.object(workerGoesOn, "%s has refused %s after only %v: %v", m.name, sent.Name(), time.Since(began).Round(time.Millisecond), err)
				}
				return
			}
		})
	}
}

// diskIsSick reports whether any disk fails now, or did a moment ago.
func (w *world) diskIsSick() bool {
	for _, m := range w.machines {
		if m.drive.sick.Load() > 0 || time.Since(time.Unix(0, m.drive.sickUntil.Load())) < aftermath {
			return true
		}
	}
	return false
}

// readOwnWrites reads without the leader, as etcd's own libraries do, at the node of its write.
func readOwnWrites(p *program) {
	p.repeat(time.Second, func() {
		m := p.anyMachine()
		c := newEtcd(p.net, m.at(etcdPort))
		defer func() { _ = c.Close() }() // no call is under way
		for range 20 {
			if within(3*time.Second, func(ctx context.Context) error {
				put, err := c.Put(ctx, "own", "")
				if err != nil {
					return err
				}
				p.say("put at %s: revision %d", m.name, put.Header.Revision)
				got, err := c.Get(ctx, "own", clientv3.WithSerializable())
				if err != nil {
					return err
				}
				if p.checked(ownWrites); len(got.Kvs) == 0 || got.Kvs[0].ModRevision < put.Header.Revision {
					p.object(ownWrites, "%s has acknowledged revision %d, and then shown revision %d", m.name, put.Header.Revision, got.Header.Revision)
				}
				return nil
			}) != nil {
				return
			}
			time.Sleep(upTo(2 * time.Second))
		}
	})
}

// writeWithSDK compares the time of each write with the outage that plain clients have seen.
func writeWithSDK(p *program) {
	allowed := 1500*time.Millisecond + 6*p.plan.trip // of which half a second and three trips are the canaries' error
	db := p.newSDK()
	p.repeat(200*time.Millisecond, func() {
		began := time.Now()
		_, err := db.Incr(context.Background(), "written")
		took := time.Since(began)
		if took < p.plan.writeLimit() {
			return
		}
		p.say("INCR took %v: %v", took.Round(time.Millisecond), err)
		c, before := p.lookBack(took, allNodes), p.lookBack(took+3*time.Second, allNodes)
		excuse := before.outage >= 2*time.Second || before.began > 1 || c.cutOff || p.plan.hiccups > 0 || p.pausedUntil.Load() >= began.UnixNano()
		if p.objects(sdkFailsOver, took > c.outage+allowed, excuse) {
			p.object(sdkFailsOver, "a write took %v, and plain clients waited for about %v", took.Round(time.Millisecond), c.outage)
		}
	})
}

// trackUnknownWrites reads a key after UNKNOWN, and again at the end. Both reads must agree.
func trackUnknownWrites(p *program) {
	var mu sync.Mutex
	var absent []string
	db := p.newSDK()
	for _, m := range p.machines {
		c, n := plain{net: p.net, addr: m.at(respPort)}, 0
		p.repeat(500*time.Millisecond, func() {
			if n++; c.conn == nil && rand.IntN(4) > 0 { // such a client is told UNKNOWN in short outages too
				_, _ = c.do(time.Second, "CLIENT", "CAPA", "FAREWELL") // after an error, the write connects again
			}
			key := "unknown/" + m.name + "/" + strconv.Itoa(n)
			reply, _ := c.do(time.Minute, "SET", key, "")
			if text, _ := reply.(harness.RedisError); !strings.HasPrefix(string(text), "UNKNOWN") {
				return
			}
			p.say("SET %s: %v", key, reply)
			p.reach(unknownOutcome)
			found, err := db.Exists(context.Background(), key)
			for ; err != nil; found, err = db.Exists(context.Background(), key) {
				time.Sleep(100 * time.Millisecond)
			}
			if found == 0 {
				mu.Lock()
				defer mu.Unlock()
				absent = append(absent, key)
			}
		})
	}
	p.finals = append(p.finals, func() {
		mu.Lock()
		keys := absent
		mu.Unlock()
		for _, key := range keys {
			if found, err := db.Exists(context.Background(), key); p.checks(unknownIsOver, err != nil) && found > 0 {
				p.object(unknownIsOver, "%s was written after UNKNOWN, and after a read that did not find it", key)
			}
		}
	})
}

// callFunction counts with a function, and replaces its library now and then. Each call must run
// once, in the last version that was loaded.
func callFunction(p *program) {
	const library = "#!lua name=counting\nredis.register_function('count', function(keys) return {%d, redis.call('INCR', keys[1])} end)"
	db, admin := p.newSDK(), p.net.asOperator().newSDK() // an application may not load functions
	var loaded, sent, count, unknown int64
	p.repeat(500*time.Millisecond, func() {
		ctx := context.Background()
		if loaded == 0 || rand.IntN(20) == 0 {
			sent++
			if _, err := admin.Do(ctx, "FUNCTION", "LOAD", "REPLACE", fmt.Sprintf(library, sent)); err == nil {
				loaded = sent
			}
			return
		}
		reply, err := db.Do(ctx, "FCALL", "count", 1, "counted")
		p.say("FCALL: %v %v", reply, err)
		pair, _ := reply.([]any) // nil after an error
		if len(pair) != 2 {
			if unknown++; strings.Contains(fmt.Sprint(err), "Function not found") {
				p.object(rightAnswers, "the library is gone")
			}
			return
		}
		version, _ := pair[0].(int64) // anything else is 0, which is wrong
		n, _ := pair[1].(int64)
		if p.checked(rightAnswers); version < loaded || n <= count || n > count+1+unknown {
			p.object(rightAnswers, "version %d has counted to %d, after version %d was loaded and the count was %d", version, n, loaded, count)
		}
		count, unknown = n, max(0, unknown-(n-count-1))
	})
}
