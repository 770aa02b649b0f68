package server

// The workers of these tests are gone before their job is sent.

import (
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

func TestJobSurvivesAnyNumberOfWorkersWhoseMachineHasRebooted(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m, sweeper := r.roles()[1], r.leader().server.Load().redelivery.sweeper
		addr := netip.MustParseAddr("10.9.9.9")
		machine := r.net.Start(addr)
		for i := range uint64(3 * delivery.MaxResets) {
			conn, err := machine.Dial(r.t.Context(), m.ip.String()+":7379")
			if err != nil {
				r.t.Fatal(err)
			}
			rackConn{t: r.t, Conn: conn}.send("BLPOP queue:a 0")
			time.Sleep(time.Second)
			machine.PowerOff()
			if i == 0 {
				m.do("RPUSH queue:a job")
			}
			r.await("the job is back", func() bool { return sweeper.Returned() == i })
			time.Sleep(100 * time.Millisecond)
			machine = r.net.Start(addr) // it answers the reply with a reset
		}
		time.Sleep(2 * jobsAreBack)
		r.wantList(0, "queue:a", "job")
	})
}

func TestWaitingClientThatAlwaysResetsDoesNotGetAJobForEver(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		m.do("RPUSH queue:a job")
		for range delivery.MaxResets {
			worker := m.dial().send("BLPOP queue:a 20")
			_, _ = io.ReadFull(worker, make([]byte, 10)) // the unread rest causes the reset
			_ = worker.Close()
		}
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", "")
		r.wantNoDeliveries()
	})
}

func TestDeployOfCeleryBesideIdleWorkersRepeatsNothing(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		time.Sleep(5 * time.Second)
		m := r.roles()[1]
		before := m.server.Load().dispatcher.Totals().Refused
		busy := m.popForCelery()
		m.leaveUnread("BLPOP queue:idle 0")
		m.leaveUnread("XREAD BLOCK 0 STREAMS idle $")
		_ = busy.Close()
		time.Sleep(2 * jobsAreBack)
		r.wantList(0, "queue:a", "")
		if refused := m.server.Load().dispatcher.Totals().Refused - before; refused != 0 {
			r.t.Errorf("%d commands count as refused", refused)
		}
	})
}

func TestJobSurvivesRebootedWorkersThatHavePipelinedTheirPops(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m, addr := r.leader(), netip.MustParseAddr("10.9.9.9")
		m.do("RPUSH queue:a job")
		machine := r.net.Start(addr)
		for i := range delivery.MaxResets {
			conn, err := machine.Dial(r.t.Context(), m.ip.String()+":7379")
			if err != nil {
				r.t.Fatal(err)
			}
			first := fmt.Sprint("queue:", i)
			rackConn{t: r.t, Conn: conn}.send("BLPOP " + first + " 0\r\nBLPOP queue:a 0")
			time.Sleep(time.Second)
			machine.PowerOff()
			m.do("RPUSH " + first + " other")
			time.Sleep(100 * time.Millisecond)
			machine = r.net.Start(addr)
			time.Sleep(2 * jobsAreBack)
			r.wantList(0, "queue:a", "job")
		}
	})
}

// A proxy acknowledges the reply for a machine that has fallen silent.
func TestJobThatRQNeverBeginsReturns(t *testing.T) {
	t.Parallel()
	protectRQ := func(cfg *Config) { cfg.Policy.Redeliver, _ = redeliver.ParsePatterns("rq:queue:*") }
	withRack(t, 1, protectRQ, func(r *rack) {
		r.leader().dial("HSET rq:job:a status queued", "RPUSH rq:queue:default a", "BLPOP rq:queue:default 1")
		time.Sleep(3 * jobsAreBack)
		r.wantList(0, "rq:queue:default", "a")
	})
}

// A proxy passes the reset of a rebooted machine on as an ordinary close.
func TestJobReturnsIfRQsWorkerClosesBeforeItHasBegunIt(t *testing.T) {
	t.Parallel()
	protectRQ := func(cfg *Config) { cfg.Policy.Redeliver, _ = redeliver.ParsePatterns("rq:queue:*") }
	withRack(t, 3, protectRQ, func(r *rack) {
		m := r.roles()[1]
		take := func(id, pop string) rackConn {
			return m.dial("HSET rq:job:"+id+" status queued", "RPUSH rq:queue:default "+id, pop)
		}
		dropped := take("dropped", "BLPOP rq:queue:default 1")
		begun := take("begun", "BLPOP rq:queue:default 1")
		operator := take("removed", "LPOP rq:queue:default")
		m.do("HSET rq:job:begun status started")
		time.Sleep(100 * time.Millisecond)
		for _, conn := range []rackConn{dropped, begun, operator} {
			_ = conn.Close()
		}
		time.Sleep(2 * jobsAreBack)
		r.wantList(0, "rq:queue:default", "dropped")
	})
}

// The proxy acknowledges at once, and passes the reset on after a round trip to the worker.
func TestJobSurvivesRebootedWorkersFarBehindAProxy(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		m := r.leader()
		m.do("RPUSH queue:a job")
		for range 2 * delivery.MaxResets {
			proxy := m.dial().send("BLPOP queue:a 0")
			time.Sleep(300 * time.Millisecond)
			_ = proxy.Close() // the unread reply causes the reset
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", "job")
		}
	})
}

func TestStoppedBatchOfTheSDKRepeatsNoJobOfCelery(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		time.Sleep(5 * time.Second)
		for range 8 { // the stop races with the batch's second pop
			busy := r.roles()[1].popForCelery()
			db := r.sdks(1)[0]
			var idle sync.WaitGroup
			for range 3 {
				idle.Go(func() {
					var b client.Batch
					b.Do("BLPOP", "queue:idle", 0)
					b.Do("LPOP", "queue:idle")
					_, _ = db.Run(r.t.Context(), &b)
				})
			}
			time.Sleep(1300 * time.Millisecond)
			_ = db.Close()
			idle.Wait()
			_ = busy.Close()
			time.Sleep(2 * jobsAreBack)
			r.wantList(0, "queue:a", "")
		}
	})
}

// After a network partition, a proxy sends the pop of a client that has timed out. It sends that
// client's close only when the pop is acknowledged, and it acknowledges the reply itself.
func TestJobSurvivesAPopThatAProxyDeliversAfterAPartition(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		late, slow := m.dial("RPUSH queue:a x y"), m.dial("PING")
		time.Sleep(10 * time.Second)
		late.send("BRPOP queue:a 2")
		if _, err := late.Conn.Read(make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		_ = late.Close()

		slow.send("BLPOP queue:a 2").gets("queue:a x")
		_ = slow.Close()
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", "y")
	})
}

// A pop waits at a node that is cut off, and its client times out. The proxy acknowledges the reply,
// and TCP repeats the client's close only later.
func TestJobSurvivesAPopThatOutlastsItsClientBehindAProxy(t *testing.T) {
	t.Parallel()
	const job = `{"class":"Job"}`
	for name, c := range map[string]struct {
		pop, then string
		closeIn   time.Duration
		left      string
	}{
		"the close follows the reply": {pop: "BRPOP queue:a 2", left: job},
		"the close is late":           {pop: "BRPOP queue:a 2", closeIn: 6 * time.Second, left: job},
		"a plain element":             {pop: "RPOP plain", closeIn: 6 * time.Second, left: job},
		"the client pops again":       {pop: "BRPOP queue:a 2", then: "BRPOP queue:a 1"},
		"the client has no timeout":   {pop: "BRPOP queue:a 0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHolding(t, func(h *holding) {
				roles, key := h.roles(), strings.Fields(c.pop)[1]
				proxy := roles[1].dial("PING")
				heal := h.cut(roles[1], false)
				proxy.send(c.pop)
				roles[0].do("LPUSH " + key + " '" + job + "'")
				time.Sleep(8 * time.Second)
				heal()
				if reply := proxy.next(); !strings.HasSuffix(reply, job) {
					h.t.Fatalf("the pop got %q", reply)
				}
				if c.then != "" {
					proxy.send(c.then).next()
				}
				time.Sleep(c.closeIn)
				_ = proxy.Close()
				time.Sleep(jobsAreBack)
				h.wantList(0, key, c.left)
			})
		})
	}
}

// On slow disks every pop is late. But no partition has delayed the worker's close.
func TestSlowDisksRepeatNoJobOfAWorkerThatDisconnects(t *testing.T) {
	t.Parallel()
	withSlowSyncsAnd(t, protectQueues, func(r *rack, delay func(syncTimes)) {
		roles := r.roles()
		roles[0].do("RPUSH queue:a a0 a1")
		roles[0].do("RPUSH plain p0 p1")
		delay(always(3 * time.Second))
		for i, m := range roles[:2] {
			for pop, want := range map[string]string{"BLPOP queue:a 0.1": "queue:a a", "LPOP plain": "p"} {
				worker := m.dial("PING")
				worker.send(pop).gets(fmt.Sprint(want, i))
				_ = worker.Close()
			}
		}
		delay(always(0))
		time.Sleep(2 * jobsAreBack)
		r.wantList(0, "queue:a", "")
		r.wantList(0, "plain", "")
	})
}
