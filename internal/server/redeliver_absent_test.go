package server

// The workers of these tests are gone before their job is sent.

import (
	"io"
	"net/netip"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/delivery"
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
