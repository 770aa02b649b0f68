package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// What clients get from a node that has lost touch with its cluster, and when.

// rackConn is a client's connection to the Redis port of a machine.
type rackConn struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

// dial connects, and sends commands whose replies do not matter.
func (m *rackMachine) dial(lines ...string) rackConn {
	t := m.rack.t
	t.Helper()
	conn, err := m.rack.client.Dial(t.Context(), m.ip.String()+":7379")
	if err != nil {
		t.Fatal(err)
	}
	c := rackConn{t, conn, bufio.NewReader(conn)}
	for _, line := range lines {
		c.send(line).next()
	}
	return c
}

func (c rackConn) send(line string) rackConn {
	_, _ = io.WriteString(c, line+"\r\n") // the next read fails too
	return c
}

// next returns the elements of the next reply, separated by spaces, or the error of the connection.
func (c rackConn) next() string {
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // fails only if the read does
	reply, err := rig.ReadReply(c.in)
	if err != nil {
		return err.Error()
	}
	return flattened(reply)
}

func flattened(reply rig.Reply) string {
	switch {
	case reply.IsString():
		return reply.Text
	case reply.Line == "*-1":
		return ""
	case !reply.IsAggregate():
		return reply.Line
	}
	var elements []string
	for _, element := range reply.Elements {
		elements = append(elements, flattened(element))
	}
	return strings.Join(elements, " ")
}

// gets fails the test unless the next reply begins with a text.
func (c rackConn) gets(want string) {
	c.t.Helper()
	if got := c.next(); !strings.HasPrefix(got, want) {
		c.t.Errorf("got %q, want %q", got, want)
	}
}

// stopwatch returns a function that fails the test unless the time since now is in a range.
func (r *rack) stopwatch() func(what string, least, most time.Duration) {
	began := time.Now()
	return func(what string, least, most time.Duration) {
		r.t.Helper()
		if took := time.Since(began); took < least || took > most {
			r.t.Errorf("%s after %v, want %v to %v", what, took, least, most)
		}
	}
}

func TestWaitersOfANodeThatIsCutOffAreTold(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		worker, sdk := m.dial().send("BLPOP q 0"), m.dial("CLIENT CAPA FAREWELL").send("BLPOP q 0")
		time.Sleep(time.Second)
		h.cut(m, false)
		within := h.stopwatch()
		sdk.gets("-TRYAGAIN")
		within("the SDK is refused", time.Second, 8*time.Second)
		worker.gets("EOF")
		within("the worker is disconnected", defaultLeaderWait, defaultLeaderWait+8*time.Second)
	})
}

func TestNodeThatIsCutOffNeverSaysThatNothingIsThere(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		writer, early := m.dial("SET k v"), m.dial().send("BLPOP jobs 1")
		time.Sleep(500 * time.Millisecond)
		h.cut(m, false)
		h.leader().dial().send("RPUSH jobs a b").gets(":2")
		late := m.dial().send("BLPOP jobs 1")
		if code, body := h.http(m, "GET", "/v1/kv/missing?index=1&wait=1s", "", ""); code != http.StatusInternalServerError {
			h.t.Errorf("a blocking query got %d %s", code, body)
		}
		early.gets("EOF")
		late.gets("EOF")
		writer.send("WAIT 1 100").gets(":1")
	})
}

func TestElectionDisconnectsNoWorkerWhoseTimeoutFallsIntoIt(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		worker := roles[1].dial().send("BLPOP jobs 0.3")
		time.Sleep(200 * time.Millisecond)
		h.cut(roles[0], false)
		if got := worker.next(); got != "" {
			h.t.Errorf("got %q, want nil", got)
		}
		worker.send("PING").gets("+PONG")
	})
}

// TestNodeThatIsCutOffDisconnectsItsListeners, except for those of Sentinel, who wait for just
// that.
func TestNodeThatIsCutOffDisconnectsItsListeners(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		subscriber, sentinel := m.dial("SUBSCRIBE news"), m.dial("SUBSCRIBE +switch-master")
		cache := m.dial("HELLO 3", "CLIENT TRACKING ON", "GET k")
		h.cut(m, false)
		within := h.stopwatch()
		cache.gets("invalidate _")
		within("the cache is emptied", 0, 8*time.Second)
		cache.gets("invalidate _") // stale reads may have filled it again
		subscriber.gets("EOF")
		within("the subscriber is disconnected", defaultLeaderWait, defaultLeaderWait+8*time.Second)
		cache.gets("EOF")
		sentinel.send("PING").gets("pong")
	})
}

func TestNodeThatIsCutOffRefusesReads(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		leader, m := h.roles()[0], h.roles()[1]
		reader := m.dial()
		for counters := m.server.Load().backend.Executor.Counters(); counters.ReadsHere.Load() == 0 && !h.t.Failed(); {
			reader.send("GET first").gets("1")
		}
		h.cut(m, false)
		leader.dial().send("SET first 2").gets("+OK")
		within := h.stopwatch()
		reader.send("GET first").gets("-CLUSTERDOWN")
		within("the read is refused", defaultLeaderWait, defaultLeaderWait+time.Second)
	})
}

// TestStaleReadsTellTheirAge reads from the only one of three nodes that still runs. The node tells
// the age of its data, and refuses a read that demands newer data.
func TestStaleReadsTellTheirAge(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		last := roles[2].dial()
		age := func(limit string) time.Duration {
			reply := last.send("RAFTCASK READ " + limit + " GET first").next()
			ms, err := strconv.Atoi(strings.TrimSuffix(reply[1:], " 1"))
			if err != nil {
				r.t.Fatalf("a read of the age %s: %s", limit, reply)
			}
			return time.Duration(ms) * time.Millisecond
		}
		if got := age("500"); got > 500*time.Millisecond {
			r.t.Errorf("the data is %v old", got)
		}
		r.kill(roles[:2]...)
		time.Sleep(1500 * time.Millisecond)
		if got := age("ANY"); got < 1500*time.Millisecond || got > 2*time.Second {
			r.t.Errorf("the data is %v old, and the others are gone for 1.5 s", got)
		}
		last.send("RAFTCASK READ 1000 GET first").gets("-CLUSTERDOWN")
		last.send("GET first").gets("-CLUSTERDOWN")
	})
}

// TestUnknownWriteIsNotAppliedLater holds back an INCR between two nodes until its client was told
// UNKNOWN. The client then reads the old value and sends another INCR. If the first one were
// applied after that, the counter would be too high.
func TestUnknownWriteIsNotAppliedLater(t *testing.T) {
	t.Parallel()
	for _, leaderWait := range []time.Duration{0, defaultLeaderWait} {
		withRack(t, 3, func(cfg *Config) { cfg.Policy.LeaderWait = leaderWait }, func(r *rack) {
			leader, follower := r.roles()[0], r.roles()[1]
			forwarded, direct := follower.dial(), leader.dial()
			forwarded.send("INCR n").gets(":1") // this also opens the connection between the two nodes
			heal := r.net.Cut(follower.ip, leader.ip)
			within := r.stopwatch()
			forwarded.send("INCR n").gets("-UNKNOWN")
			within("UNKNOWN", leaderWait, leaderWait+3*time.Second)
			direct.send("GET n").gets("1")
			direct.send("INCR n").gets(":2")
			heal() // now the INCR that was held back reaches the leader
			time.Sleep(time.Minute)
			if got := leader.do("GET n"); got != "2" {
				r.t.Errorf("the counter is %s, want 2", got)
			}
		})
	}
}

// TestGracefulStopHandsLeadershipOver: when a leader has ended, another node leads already, so
// nobody waits for an election time-out.
func TestGracefulStopHandsLeadershipOver(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		old := roles[0].server.Load()
		roles[0].stop()
		for _, m := range roles[1:] {
			if id, _, _, known := m.node().Group().Leader(); !known || id == old.nodeID {
				r.t.Errorf("the leader has ended, and %s follows %q: it has not handed over", m.name, id)
			}
		}
	})
}

// lag keeps the leader's entries from a follower for a while. The follower still reaches the
// leader.
func (r *rack) lag(follower *rackMachine, length time.Duration) {
	time.AfterFunc(length, r.net.Refuse(r.leader().ip, follower.ip))
}

func TestNodeThatLagsHasAUserWhenItHasChangedIt(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		admin := m.dial("ACL SETUSER app on >old")
		r.lag(m, 4*time.Second)
		admin.send("ACL SETUSER app resetpass >new").gets("+OK")
		if m.server.Load().backend.Users().Find("app").Accepts("old") {
			r.t.Error("the node has answered OK, and goes by the old password")
		}
	})
}

func TestNewUserLogsInAtANodeThatLags(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		app := m.dial("ACL SETUSER other") // the node has just compared its users with the leader's
		r.lag(m, 4*time.Second)
		r.leader().dial().send("ACL SETUSER app on >pw").gets("+OK")
		app.send("AUTH app pw").gets("+OK")
		app.send("AUTH app wrong").gets("-WRONGPASS")
	})
}

func TestFirstPasswordWorksAtANodeThatLags(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		app := m.dial("ACL SETUSER other") // the node has just compared its users with the leader's
		app.send("AUTH pw").gets("-ERR AUTH <password> called without any password")
		r.lag(m, time.Second)
		r.leader().dial().send("ACL SETUSER default >pw").gets("+OK")
		app.send("AUTH pw").gets("+OK")
		app.send("SET k v").gets("+OK")
	})
}
