package server

// Whole nodes in virtual time, and requests with ONCE of which a copy arrives late, or still waits.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/rig"
)

// caller is one connection to the Redis port.
type caller struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func (h *holding) call(m *rackMachine) *caller {
	conn, err := h.client.Dial(h.ctx, m.ip.String()+":7379")
	h.must(err)
	h.stops = append(h.stops, func() { _ = conn.Close() })
	return &caller{h.t, conn, bufio.NewReader(conn)}
}

// send sends inline commands together.
func (c *caller) send(lines ...string) *caller {
	_, _ = io.WriteString(c.conn, strings.Join(lines, "\r\n")+"\r\n") // reply tells of a failure
	return c
}

// reply returns the next reply as text, "nil", "closed", or "silent" after a minute.
func (c *caller) reply() string {
	_ = c.conn.SetReadDeadline(time.Now().Add(time.Minute))
	reply, err := rig.ReadReply(c.in)
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return "silent"
	} else if err != nil {
		return "closed"
	}
	return bracketed(reply)
}

func bracketed(reply rig.Reply) string {
	switch {
	case reply.IsNil():
		return "nil"
	case !reply.IsAggregate():
		return reply.Text
	}
	var elements []string
	for _, element := range reply.Elements {
		elements = append(elements, bracketed(element))
	}
	return fmt.Sprint(elements)
}

// gets reads a reply, which must begin with want.
func (c *caller) gets(want string) {
	c.t.Helper()
	if got := c.reply(); !strings.HasPrefix(got, want) {
		c.t.Errorf("got %s, want %s", got, want)
	}
}

// ask sends commands that semicolons separate, and returns the last reply.
func (c *caller) ask(lines string) (reply string) {
	for line := range strings.SplitSeq(lines, "; ") {
		reply = c.send(line).reply()
	}
	return reply
}

func (c *caller) want(lines, want string) {
	c.t.Helper()
	if got := c.ask(lines); !strings.HasPrefix(got, want) {
		c.t.Errorf("%s: got %s, want %s", lines, got, want)
	}
}

func TestLateCopyChangesNothingAfterAnyAnswer(t *testing.T) {
	t.Parallel()
	const (
		group, entry, pending = "XGROUP CREATE k g $ MKSTREAM", "XADD k * f v", "XPENDING k g"
		push, list            = "RPUSH k job", "LRANGE k 0 -1"
		add, members          = "ZADD k 1 job", "ZRANGE k 0 -1"
		script                = `ONCE s 1 EVAL "return redis.call('lpop', 'k')" 0`
		refused               = `ONCE s 1 EVAL "return redis.call('lpop', 'k') or redis.call('set', '', 'no key')" 0`
	)
	// After the answer to the request, change makes it possible for a copy to take effect.
	cases := []struct{ before, request, answer, change, again, read string }{
		{"", "ONCE s 1 BLPOP k 0.1", "nil", push, "nil", list},
		{"", "ONCE s 1 BRPOP k 0.1", "nil", push, "nil", list},
		{"", "ONCE s 1 BLMOVE k l LEFT LEFT 0.1", "nil", push, "nil", list},
		{"", "ONCE s 1 BRPOPLPUSH k l 0.1", "nil", push, "nil", list},
		{"", "ONCE s 1 BLMPOP 0.1 1 k LEFT", "nil", push, "nil", list},
		{"", "ONCE s 1 BZPOPMIN k 0.1", "nil", add, "nil", members},
		{"", "ONCE s 1 BZPOPMAX k 0.1", "nil", add, "nil", members},
		{"", "ONCE s 1 BZMPOP 0.1 1 k MIN", "nil", add, "nil", members},
		{"", "SELECT 1; ONCE s 1 BLPOP k 0.1", "nil", push, "nil", list},
		{group, "ONCE s 1 XREADGROUP GROUP g c BLOCK 100 STREAMS k >", "nil", entry, "nil", pending},
		{group, "ONCE s 1 XREADGROUP GROUP g c STREAMS k >", "nil", entry, "nil", pending},
		{"", "ONCE s 1 XREADGROUP GROUP g c BLOCK 100 STREAMS k >", "NOGROUP", group + "; " + entry, "NOGROUP", pending},
		{"SET k v", "ONCE s 1 BLPOP k 0.1", "WRONGTYPE", "DEL k; " + push, "WRONGTYPE", list},
		{"SET k v", "ONCE s 1 LPOP k", "WRONGTYPE", "DEL k; " + push, "WRONGTYPE", list},
		{"", "ONCE s 1 LPOP k", "nil", push, "nil", list},
		{"", "ONCE s 1 DEL k", "0", push, "0", list},
		{"SET k v", "ONCE s 1 SET k late NX", "nil", "DEL k", "nil", "GET k"},
		{"", "ONCE s 1 SET k late IFEQ v", "nil", "SET k v", "nil", "GET k"},
		{"", script, "nil", push, "nil", list},
		{"SET k v", script, "WRONGTYPE", "DEL k; " + push, "WRONGTYPE", list},
		{"", refused, "ERR not applied: a key must", push, "ERR not applied: this number was settled", list},
		{"", "MULTI; BLPOP k 0; ONCE s 1 EXEC", "[nil]", push, "[nil]", list},
		{"WATCH k; SET k v", "MULTI; DEL k; ONCE s 1 EXEC", "nil", "PING", "nil", "GET k"},
		{"", "ONCE s 1", "nil", push, "nil", list},
	}
	withHolding(t, func(h *holding) {
		for i, test := range cases {
			roles := h.roles() // both the answer and the copy come at the leader and at followers
			first, late := h.call(roles[i%3]), h.call(roles[(i+1)%3])
			request := strings.Replace(test.request, "ONCE s", fmt.Sprint("ONCE s", i), 1)
			first.want("FLUSHALL", "OK")
			if test.before != "" {
				first.ask(test.before)
			}
			first.want(request, test.answer)
			first.ask(test.change)
			data := first.ask(test.read)
			late.want(request, test.again)
			if got := first.ask(test.read); got != data {
				h.t.Errorf("a late copy of %s has changed %s to %s", request, data, got)
			}
		}
	})
}

func TestUnblockedWorkerLeavesNoCopyThatTakesAJob(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		worker, other := h.call(h.machines[0]), h.call(h.machines[1])
		id := worker.ask("CLIENT ID")
		for reason, answer := range map[string]string{"TIMEOUT": "nil", "ERROR": "UNBLOCKED"} {
			pop := "ONCE " + reason + " 1 BLPOP jobs 0"
			worker.send(pop)
			time.Sleep(time.Second)
			other.want("CLIENT UNBLOCK "+id+" "+reason, "1")
			worker.gets(answer)
			other.want("RPUSH jobs job; "+pop, "nil")
			other.want("LPOP jobs", "job")
		}
	})
}

func TestCopyThatStillWaitsLeavesTheJobToOthers(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		for i, m := range h.roles() {
			slot := fmt.Sprint("ONCE s", i)
			abandoned, worker := h.call(m).send(slot+" 1 BLPOP jobs 0"), h.call(h.machines[0])
			time.Sleep(100 * time.Millisecond)
			behind := h.call(m).send("BLPOP jobs 0")
			worker.want(slot+" 1 BLPOP jobs 0.1", "nil")
			worker.want("RPUSH jobs job", "1")
			behind.gets("[jobs job]")
			abandoned.gets("nil")
		}
	})
}

func TestOlderNumberTakesNoJobAfterANewerOneWasAnswered(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		worker := h.call(h.machines[0])
		worker.want("ONCE s 2 BLPOP jobs 0.1", "nil")
		worker.want("RPUSH jobs job", "1")
		h.call(h.machines[1]).want("ONCE s 1 BLPOP jobs 0.1", "NORECEIPT")
		worker.want("LLEN jobs", "1")
	})
}

func TestCopyThatWaitsForEverTakesNoJobWhenItsSlotIsForgotten(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		h := &holding{rack: r, ctx: r.t.Context()}
		worker := h.call(h.machines[0])
		h.call(h.machines[0]).send("ONCE s 1 BLPOP jobs 0")
		time.Sleep(time.Second)
		worker.want("ONCE s 1", "nil")
		time.Sleep(receipt.ClientLife + time.Minute)
		worker.want("RPUSH jobs job", "1")
		time.Sleep(time.Second)
		worker.want("LLEN jobs", "1")
	})
}

func TestWorkerGetsTheJobThatItsAbandonedCopyHasTaken(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		for i, timeout := range []string{"0.5", "0"} {
			pop := fmt.Sprint("ONCE s ", i+1, " BLPOP jobs ", timeout)
			h.call(m).send("SELECT 2", pop) // it is first in the line
			time.Sleep(100 * time.Millisecond)
			worker := h.call(m).send("SELECT 2", pop)
			worker.gets("OK")
			time.Sleep(100 * time.Millisecond)
			h.call(m).want("SELECT 2; RPUSH jobs job", "1")
			worker.gets("[jobs job]")
		}
	})
}

func TestWorkerGetsItsJobAlthoughAnotherKeyHasChangedItsType(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		worker := h.call(h.machines[0]).send("ONCE s 1 BLPOP urgent jobs 0")
		time.Sleep(time.Second)
		h.call(h.machines[1]).want("SET urgent text; RPUSH jobs job", "1")
		worker.gets("[jobs job]")
	})
}

func TestWaitThatEndsWithoutALeaderGetsNoNilBeforeItsNumberIsSettled(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		worker, other := h.call(roles[1]), h.call(roles[0])
		wait := func(pop string) (heal func()) {
			worker.send(pop)
			time.Sleep(100 * time.Millisecond)
			return h.cut(roles[1], false)
		}
		heal := wait("ONCE s 1 BLPOP jobs 1")
		time.Sleep(3 * time.Second)
		other.want("RPUSH jobs job; ONCE s 1 BLPOP jobs 1", "[jobs job]")
		heal()
		worker.gets("[jobs job]")

		heal = wait("ONCE s 2 BLPOP jobs 1")
		worker.gets("closed")
		heal()
		other.want("RPUSH jobs next; ONCE s 2 BLPOP jobs 1", "[jobs next]")
	})
}

func TestRefusedWriteMayBeSentAgainWithItsNumber(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Policy.LeaderWait = 0 }, func(r *rack) {
		h := &holding{rack: r, ctx: r.t.Context()}
		roles := h.roles()
		h.kill(roles[0], roles[1])
		time.Sleep(10 * time.Second)
		h.call(roles[2]).want("ONCE s 1 INCR n", "CLUSTERDOWN")
		h.start(roles[0], roles[1])
		h.awaitWhole()
		h.call(roles[2]).want("ONCE s 1 INCR n", "1")
	})
}

// tapped is a connection that keeps the blocking pops which are written to it.
type tapped struct {
	net.Conn
	pops *sync.Map
}

func (c tapped) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("BLPOP")) {
		c.pops.Store(string(b), true)
	}
	return c.Conn.Write(b)
}

func TestLateCopiesOfTheSDKsPopsTakeNoJob(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		var pops sync.Map
		db, err := client.New(client.Options{Addrs: []string{h.machines[0].ip.String()}, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := h.client.DialContext(ctx, network, addr)
			return tapped{conn, &pops}, err
		}})
		h.must(err)
		defer db.Close()
		ctx, cancel := context.WithCancel(h.ctx)
		time.AfterFunc(2500*time.Millisecond, cancel)
		if _, _, err := db.BLPop(ctx, "jobs"); !errors.Is(err, context.Canceled) {
			h.t.Fatal(err)
		}
		late, copies := h.call(h.machines[1]), 0
		late.want("RPUSH jobs job", "1")
		for pop := range pops.Range {
			_, err := io.WriteString(late.conn, pop.(string))
			h.must(err)
			late.reply()
			copies++
		}
		if late.want("LLEN jobs", "1"); copies < 2 {
			h.t.Errorf("the SDK has sent %d pops", copies)
		}
	})
}

// The figures in docs/exactly-once.md are those that this test logs.
func TestIdleWorkerCostsOneSmallEntryForEachTimeout(t *testing.T) {
	t.Parallel()
	const period = time.Minute
	looping := func(format string) func(*holding, int) {
		return func(h *holding, id int) {
			c := h.call(h.machines[id%3])
			go func() {
				for n, reply := 1, "nil"; reply == "nil"; n++ { // the test's end closes the connection
					reply = c.ask(strings.NewReplacer("SLOT", fmt.Sprint(id), "NUMBER", fmt.Sprint(n)).Replace(format))
				}
			}()
		}
	}
	sdk := func(h *holding, _ int) {
		db := h.sdk()
		go func() { _, _, _ = db.BLPop(h.ctx, "jobs") }() // the test's end ends it
	}
	for _, test := range []struct {
		name              string
		workers, timeouts int
		start             func(*holding, int)
	}{
		{"without ONCE", 3, 0, looping("BRPOP jobs 1")},
		{"no timeout", 3, 0, looping("ONCE SLOT NUMBER BRPOP jobs 0")},
		{"5 s at a follower", 1, 12, looping("ONCE SLOT NUMBER BRPOP jobs 5")},
		{"5 s, 30 workers", 30, 12, looping("ONCE SLOT NUMBER BRPOP jobs 5")},
		{"SDK", 1, 60, sdk},
	} {
		t.Run(test.name, func(t *testing.T) {
			withHolding(t, func(h *holding) {
				h.machines = append(h.roles()[1:], h.leader())
				for id := range test.workers {
					test.start(h, id)
					time.Sleep(5 * time.Second / time.Duration(test.workers))
				}
				time.Sleep(time.Second)
				group := h.leader().node().Group()
				index, size := group.AppliedIndex(), group.Store().Stats().LogBytes
				time.Sleep(period)
				entries, written, timeouts := int(group.AppliedIndex()-index), int(group.Store().Stats().LogBytes-size), test.workers*test.timeouts
				h.t.Logf("%d entries and %d bytes in %v", entries, written, period)
				if entries > timeouts || entries < timeouts/2 || written > 200*timeouts {
					h.t.Errorf("%d timeouts have cost %d entries and %d bytes", timeouts, entries, written)
				}
			})
		})
	}
}
