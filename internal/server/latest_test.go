package server

// Whole nodes in virtual time, in which commands wait for something that does not come.

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

func TestEveryCommandHasItsReplyByItsLatestTime(t *testing.T) {
	t.Parallel()
	const trip = 20 * time.Millisecond // more than a connection and its reply need
	commands := []string{
		"SET k v", "GET k", "KEYS *", "EVAL return(1) 0", "PUBLISH news x", "RAFTCASK READ 1 GET k", "LEASE RENEW 1",
		"ONCE slot 1 INCR n", "ACL SETUSER u on", "CONFIG SET notify-keyspace-events KEA",
	}
	for name, harm := range map[string]func(r *rack, delay func(syncTimes)){
		"no majority": func(r *rack, _ func(syncTimes)) {
			for _, from := range r.machines {
				for _, to := range r.machines {
					r.net.Cut(from.ip, to.ip)
				}
			}
		},
		"all syncs take 8 s": func(_ *rack, delay func(syncTimes)) { delay(always(8 * time.Second)) },
	} {
		for leaderWait, latest := range map[time.Duration]time.Duration{0: 2 * time.Second, 4 * time.Second: 4 * time.Second, defaultLeaderWait: defaultLeaderWait} {
			t.Run(fmt.Sprint(name, ", ", leaderWait), func(t *testing.T) {
				change := func(cfg *Config) { cfg.Policy.LeaderWait, cfg.MaxClients = leaderWait, 1000 }
				withSlowSyncsAnd(t, change, func(r *rack, delay func(syncTimes)) {
					harm(r, delay)
					var clients sync.WaitGroup
					defer clients.Wait()
					for _, pause := range []time.Duration{0, time.Second, 6 * time.Second} { // then the users are old too
						time.Sleep(pause)
						for _, m := range r.machines {
							for _, line := range commands {
								clients.Go(func() {
									began := time.Now()
									reply := m.do(line)
									if took := time.Since(began); took > latest+trip || reply == "closed" {
										r.t.Errorf("%s at %s got %q after %v", line, m.name, reply, took)
									}
								})
							}
						}
					}
				})
			})
		}
	}
}

func TestLargeWriteOutlastsAnElectionWithoutLeaderWait(t *testing.T) {
	t.Parallel()
	const bytes = 200_000
	withRack(t, 3, func(cfg *Config) { cfg.Policy.LeaderWait = 0 }, func(r *rack) {
		roles := r.roles()
		writeFor(time.Millisecond, bytes, roles[1]) // opens the connection for large requests
		for _, follower := range roles[1:] {
			r.net.Cut(roles[0].ip, follower.ip)
		}
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() {
			if w := writeFor(time.Millisecond, bytes, roles[1])[0]; len(w.errors) > 0 {
				r.t.Errorf("the write got %q", w.errors)
			}
		})
		time.Sleep(20 * time.Millisecond)
		r.kill(roles[0])
	})
}
