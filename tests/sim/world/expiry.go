package world

import (
	"context"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// mortal is a kind of thing that can expire. In its scripts, KEYS[1] is a key of its own.
type mortal struct {
	what string
	// write gives it ARGV[1] ms to live, and returns its expiry time.
	write  string
	exists func(key string) []any
}

// watchExpiry writes a key that lives for several seconds. It must not end early, or come back.
func watchExpiry(p *program) {
	p.watchLives(mortal{
		"the key", `redis.call('SET', KEYS[1], '', 'PX', ARGV[1]) return redis.call('PEXPIRETIME', KEYS[1])`,
		func(key string) []any { return []any{"EXISTS", key} },
	})
}

// watchFieldExpiry is watchExpiry for a field of a hash that has another field too.
func watchFieldExpiry(p *program) {
	p.watchLives(mortal{
		"the field of", `redis.call('HSET', KEYS[1], 'stays', '', 'goes', '') redis.call('HPEXPIRE', KEYS[1], ARGV[1], 'FIELDS', 1, 'goes')
			return redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, 'goes')[1]`,
		func(key string) []any { return []any{"HEXISTS", key, "goes"} },
	})
}

func (p *program) watchLives(kind mortal) {
	db := p.newSDK()
	for i := range 2 {
		n := 0
		p.repeat(time.Second, func() {
			n++
			l := life{program: p, mortal: kind, key: p.name + "/" + strconv.Itoa(2*n+i), length: (time.Second + upTo(10*time.Second)).Round(time.Millisecond), began: time.Now()}
			reply, err := db.Do(context.Background(), "EVAL", kind.write, 1, l.key, l.length.Milliseconds())
			if l.written = time.Now(); err == nil {
				l.expireAt, _ = reply.(int64) // the script returns a number
				l.watch(db)
			}
		})
	}
}

// life is that of one key or field.
type life struct {
	*program
	mortal
	key            string
	length         time.Duration
	began, written time.Time // the write was between them
	expireAt       int64     // ms since 1970
}

// watch asks whether it exists, most often around its end, and until well after that.
func (l life) watch(db *client.Client) {
	const slack = workload.ClockSlack
	version, _ := l.stored()
	for gone := false; time.Since(l.written) < l.length+4*slack; time.Sleep(l.pause(gone)) {
		asked := time.Now()
		reply, err := db.Do(context.Background(), l.exists(l.key)...)
		there := reply == int64(1)
		switch {
		case err != nil:
		case there && gone:
			l.object(staysExpired, "%s %s has expired, and is back", l.what, l.key)
		case there && asked.Sub(l.written) > l.length+slack:
			if l.checks(timelyExpiry, l.timeWasInDoubt(l.began)) {
				l.object(timelyExpiry, "%s %s was to live for %v, and is there after %v", l.what, l.key, l.length, asked.Sub(l.written))
			}
			return
		case !there && !gone:
			if l.checked(timelyExpiry); time.Since(l.began) < l.length-slack {
				l.object(timelyExpiry, "%s %s was to live for %v, and is gone after %v", l.what, l.key, l.length, time.Since(l.began))
			}
			gone = true
			l.checkLogged(version)
		}
	}
}

func (l life) pause(gone bool) time.Duration {
	switch left := l.length - time.Since(l.began); {
	case gone || left < -tickTime:
		return upTo(time.Second)
	case left > tickTime/10:
		return min(upTo(time.Second), left-tickTime/20)
	}
	return upTo(tickTime / 10)
}

// checkLogged is called when a read has missed it. The log must say so too, by its time or by a
// write of the key. Otherwise the next leader would show it again if its clock were behind. A run
// seldom gets the clocks and the election for that within the milliseconds until the next entry.
func (l life) checkLogged(written uint64) {
	version, known := l.stored()
	if l.checks(staysExpired, !known || written == 0 || l.timeWasInDoubt(l.began)) && version == written && l.progress.time.Load() < l.expireAt {
		l.object(staysExpired, "a read has missed %s %s, but the log has neither its end nor its time", l.what, l.key)
	}
}

// stored returns the key's version at the highest entry, or 0 if there is no such key. It returns
// false if no node that runs has applied that entry.
func (l life) stored() (version uint64, known bool) {
	for _, m := range l.machines {
		if p := m.process.Load(); p != nil && m.freezes.Load() == 0 {
			if store := p.store(); store != nil && appliedBy(store) >= l.progress.applied.Load() {
				it, _ := store.Lookup([]byte(l.key))
				return it.Version, true
			}
		}
	}
	return 0, false
}
