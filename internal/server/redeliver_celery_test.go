package server

// Celery drops a job if its next write fails, and then closes its connections in good order.

import (
	"strings"
	"testing"
	"time"
)

const (
	celeryJob    = `{"body": "", "properties": {"delivery_tag": "1"}}`
	celeryRecord = "MULTI; ZADD unacked_index 1 1; HSET unacked 1 message; EXEC"
)

// popForCelery returns a connection that has popped the only job of queue:a.
func (m *rackMachine) popForCelery() rackConn {
	return m.dial("DEL queue:a", "LPUSH queue:a '"+celeryJob+"'", "BRPOP queue:a 1")
}

func TestJobThatCeleryDropsWhenAnotherNodeFailsReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		for _, c := range []struct {
			fails   int // an index of rack.roles, or -1
			timeout time.Duration
			want    string
		}{{-1, 0, ""}, {-1, 8 * time.Second, ""}, {0, 0, celeryJob}, {0, 8 * time.Second, celeryJob}, {2, 0, celeryJob}} {
			time.Sleep(5 * time.Second)
			m := r.roles()
			worker := m[1].popForCelery()
			failing := m[max(c.fails, 0) : c.fails+1]
			r.kill(failing...)
			time.Sleep(c.timeout)
			_ = worker.Close()
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", c.want)
			r.wantNoDeliveries()
			r.start(failing...)
			r.awaitWhole()
		}
	})
}

func TestJobThatCeleryDropsReturnsIfTheOtherNodeRestartsAtOnce(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		for range 5 {
			time.Sleep(5200 * time.Millisecond) // at another moment between two reports each time
			m := r.roles()
			worker := m[1].popForCelery()
			r.kill(m[2])
			_ = worker.Close()
			r.start(m[2])
			time.Sleep(jobsAreBack)
			r.wantList(0, "queue:a", celeryJob)
		}
	})
}

func TestJobThatCeleryDropsAtTheMemoryLimitReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		time.Sleep(5 * time.Second)
		m := r.roles()
		worker := m[1].popForCelery()
		m[0].node().Group().SetMaxMemory(1)
		if got := m[2].pipe(celeryRecord); !strings.Contains(got, "OOM") {
			r.t.Fatalf("the memory must be full: %s", got)
		}
		_ = worker.Close()
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", celeryJob)
	})
}

func TestJobThatCeleryDropsOnFullDisksReturns(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.leader().do("LPUSH queue:a '" + celeryJob + "'")
		h.fillDisks(h.machines...)
		time.Sleep(10 * time.Second)
		worker := h.leader().dial("BRPOP queue:a 1")
		h.call(h.leader()).wantFull(celeryRecord)
		_ = worker.Close()
		time.Sleep(jobsAreBack)
		for _, m := range h.machines {
			m.disk.SetLimit(1 << 40)
		}
		time.Sleep(2 * jobsAreBack)
		h.wantList(0, "queue:a", celeryJob)
	}, protectQueues, staysFull)
}

func TestCelerysJobDoesNotComeForEverWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()
		r.kill(m[2])
		_ = m[0].dial("LPUSH queue:script '"+celeryJob+"'", "RPOP queue:script").Close()
		time.Sleep(staleConnectionTime)
		_ = m[0].popForCelery().Close()
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:script", "")
		r.wantList(0, "queue:a", "")
	})
}

func TestCelerysJobDoesNotReturnWhenItsNodeIsRemoved(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()
		m[1].popForCelery()
		r.takeOut(m[0], "REMOVE "+m[1].name)
		time.Sleep(jobsAreBack)
		r.wantList(0, "queue:a", "")
	})
}
