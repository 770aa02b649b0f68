package server

// These tests give the nodes no setting about jobs, unless their names say so.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// popAndLeave sends commands, and is gone before the reply to the last one. The nodes must be apart.
func (m *rackMachine) popAndLeave(lines ...string) {
	c := m.dial(lines[:len(lines)-1]...).send(lines[len(lines)-1])
	time.Sleep(10 * time.Millisecond)
	_ = c.Close()
	time.Sleep(300 * time.Millisecond)
}

func (r *rack) read(db int, line string) string {
	c := r.leader().dial(fmt.Sprint("SELECT ", db))
	defer c.Close()
	return c.send(line).next()
}

func TestPopWhoseReplyIsLostLosesNoElement(t *testing.T) {
	t.Parallel()
	for _, kind := range []struct {
		fill, read, want string
		pops             []string
	}{
		{"RPUSH @ a b c", "LRANGE @ 0 -1", "a b c", []string{
			"LPOP @", "RPOP @ 2", "BLPOP other @ 1", "BRPOP @ 0", "LMPOP 2 other @ RIGHT COUNT 9", "BLMPOP 1 1 @ LEFT",
			"LPOP @\r\nLPOP @\r\nLPOP @\r\nLPOP @", "RPOP @\r\nGET x\r\nRPOP @\r\nLPOP @",
		}},
		{"ZADD @ -inf a 1.5 b 3 c", "ZRANGE @ 0 -1 WITHSCORES", "a -inf b 1.5 c 3", []string{
			"ZPOPMIN @", "ZPOPMAX @ 2", "BZPOPMIN other @ 1", "BZPOPMAX @ 0", "ZMPOP 2 other @ MAX COUNT 9", "BZMPOP 1 1 @ MIN",
			"ZPOPMIN @\r\nZPOPMIN @\r\nZPOPMIN @\r\nZPOPMIN @",
		}},
	} {
		t.Run(kind.fill, func(t *testing.T) {
			t.Parallel()
			withRack(t, 3, forBulk, func(r *rack) {
				r.moveApart(40 * time.Millisecond)
				at := func(line string, i int) string { return strings.ReplaceAll(line, "@", fmt.Sprint("key", i)) }
				for db, m := range r.roles()[:2] {
					for i, pop := range kind.pops {
						m.dial(fmt.Sprint("SELECT ", db), at(kind.fill, i))
						time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1100 * time.Millisecond))) // between two sweeps
						m.popAndLeave(fmt.Sprint("SELECT ", db), at(pop, i))
						if r.read(db, at(kind.read, i)) == kind.want && !strings.HasPrefix(pop, "B") {
							r.t.Errorf("%q has not run", pop)
						}
					}
				}
				time.Sleep(jobsAreBack)
				for db := range 2 {
					for i, pop := range kind.pops {
						if got := r.read(db, at(kind.read, i)); got != kind.want {
							r.t.Errorf("%q has left %q in database %d", pop, got, db)
						}
					}
				}
				r.wantNoDeliveries()
			})
		})
	}
}

func TestKilledNodeLosesNoJobOfPlainWorkers(t *testing.T) {
	t.Parallel()
	const workers = 8
	for _, q := range []queueKind{listQueue, sortedQueue} {
		for at, role := range []string{"leader", "follower"} {
			t.Run(q.pop+" at the "+role, func(t *testing.T) {
				t.Parallel()
				withRack(t, 3, forBulk, func(r *rack) {
					r.moveApart(10 * time.Millisecond)
					m := r.roles()[at]
					lost, repeated := r.popAllFrom(q, m, workers, func() { r.kill(m) })
					if lost != 0 || repeated > workers {
						r.t.Errorf("%d jobs are lost, and %d came again", lost, repeated)
					}
				})
			})
		}
	}
}

// holdTokens takes a token at any node, holds it, and gives it back at any node, until stop is set.
func (r *rack) holdTokens(q queueKind, number int, hold time.Duration, stop *atomic.Bool) {
	dial := func() rackConn {
		for ; ; number++ {
			conn, err := r.client.Dial(r.t.Context(), r.machines[number%len(r.machines)].ip.String()+":7379")
			if err == nil {
				return rackConn{r.t, conn, bufio.NewReader(conn)}
			}
		}
	}
	for turn := 1; !stop.Load(); turn++ {
		taker := dial()
		token, ok := q.take(taker)
		if ok {
			time.Sleep(hold)
			// A push whose reply is lost may have been applied, so it needs a receipt.
			push := fmt.Sprintf("ONCE holder%p %d %s %s%s", &number, turn, q.push, q.beforeElement, token)
			for given := false; !given; number++ {
				giver := dial()
				given = strings.HasPrefix(giver.send(push).next(), ":")
				_ = giver.Close()
			}
		}
		_ = taker.Close()
	}
}

func TestPoolNeitherGainsNorLosesATokenWhileNodesAreKilled(t *testing.T) {
	t.Parallel()
	tokens := []string{"a", "b", "c", "d", "e"}
	for _, q := range []queueKind{listQueue, sortedQueue} {
		for _, hold := range []time.Duration{5 * time.Millisecond, 200 * time.Millisecond, 3 * time.Second} {
			t.Run(fmt.Sprint(q.pop, ", held for ", hold), func(t *testing.T) {
				t.Parallel()
				withRack(t, 3, forBulk, func(r *rack) {
					r.moveApart(40 * time.Millisecond)
					for _, token := range tokens {
						r.leader().do(q.push + " " + q.beforeElement + token)
					}
					for kill := range 4 {
						var stop atomic.Bool
						var holders sync.WaitGroup
						victim := r.roles()[kill%2]
						for i := range 8 {
							holders.Go(func() { r.holdTokens(q, i, hold, &stop) })
						}
						time.Sleep(hold + time.Duration(500+37*kill)*time.Millisecond)
						r.kill(victim)
						stop.Store(true) // a token that still circulates would hide a second copy in a set
						holders.Wait()
						time.Sleep(jobsAreBack)
						if pool := strings.Fields(r.read(0, q.read)); !slices.Equal(slices.Sorted(slices.Values(pool)), tokens) {
							r.t.Fatalf("after kill %d, the pool has %q", kill+1, pool)
						}
						r.start(victim)
						r.awaitWhole()
					}
				})
			})
		}
	}
}

func TestTokenThatItsClientHasDoesNotReturn(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		r.moveApart(10 * time.Millisecond)
		m := r.roles()[1]
		m.do("RPUSH pool reset half late piped piped piped kept")
		m.leaveUnread("LPOP pool", "PING")
		half := m.dial()
		time.Sleep(2 * time.Second)
		if err := closeWrite(half.send("LPOP pool").Conn); err != nil {
			r.t.Fatal(err)
		}
		half.gets("half")
		late := m.dial().send("LPOP pool")
		time.Sleep(time.Second)
		m.dial().send("LPOP pool\r\nLPOP pool\r\nLPOP pool")
		time.Sleep(time.Second)
		m.dial("LPOP pool")
		time.Sleep(200 * time.Millisecond) // a job would stay unconfirmed for a second
		late.gets("late")
		r.kill(m)
		time.Sleep(jobsAreBack)
		r.wantList(0, "pool", "")
		r.wantNoDeliveries()
	})
}

func TestOnlyATokenIsReplacedByAnEqualOne(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		m, long := r.leader(), strings.Repeat("x", 65)
		cases := []struct{ key, element, pop, want string }{
			{"one", "x", "LPOP one", "x"},
			{"several", "x y", "LPOP several 2", "x y"},
			{"equal", "x x x", "LPOP equal 2", "x x x x"},
			{"long", long, "LPOP long", long + " " + long},
			{"queue:named", "x", "LPOP queue:named", "x x"},
			{"rq:queue:a", "x", "LPOP rq:queue:a", "x x"},
		}
		for _, c := range cases {
			m.popAndLeave("RPUSH "+c.key+" "+c.element, c.pop)
			m.do("RPUSH " + c.key + " " + c.element)
		}
		m.popAndLeave("RPUSH once x x x", "LPOP once 3")
		m.do("RPUSH once x")
		m.popAndLeave("ZADD set 1 x 2 y", "ZPOPMIN set 2")
		m.do("ZADD set 3 x")
		m.popAndLeave("RPUSH other x", "LPOP other")
		m.dial("SELECT 1", "RPUSH other x")
		time.Sleep(jobsAreBack)
		for _, c := range cases {
			r.wantList(0, c.key, c.want)
		}
		r.wantList(0, "other", "x")
		r.wantList(0, "once", "x x x")
		m.dial().send("ZRANGE set 0 -1 WITHSCORES").gets("y 2 x 3")
	})
}

func TestTokenThatWasGivenBackIsNotDoubledWhateverFollows(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		first := r.leader()
		first.popAndLeave("RPUSH early a b c", "LPOP early 2")
		first.popAndLeave("RPUSH late a b c", "LPOP late\r\nLPOP late")
		first.do("RPUSH early a b")
		r.kill(first)
		second := r.leader()
		second.do("RPUSH late a b")
		second.do(`EVAL "for i = 1, 40000 do redis.call('rpush', KEYS[1], i) end" 1 bystander`)
		r.start(first)
		second.stop()
		time.Sleep(2 * jobsAreBack)
		r.wantList(0, "early", "c a b")
		r.wantList(0, "late", "c a b")
		r.wantNoDeliveries()
	})
}

func TestTokensThatWereGivenBackAreNotDoubledHoweverTheyMoved(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		m := r.leader()
		var many string
		for i := range 40 {
			many += fmt.Sprint(" token", i)
		}
		equal := strings.Repeat(" 1", 300)
		cases := []struct{ key, tokens, pop, giveBack string }{
			{"piped", many, "LPOP piped 20\r\nLPOP piped 20", "RPUSH piped" + many},
			{"equal", equal, strings.TrimSpace(strings.Repeat("LMPOP 1 equal LEFT\r\n", 300)), "RPUSH equal" + equal},
			{"inserted", " a b", "LPOP inserted", "LINSERT inserted BEFORE b a"},
		}
		for _, c := range cases {
			m.popAndLeave("RPUSH "+c.key+c.tokens, c.pop)
			m.do(c.giveBack)
		}
		time.Sleep(jobsAreBack)
		for _, c := range cases {
			if got, want := r.read(0, "LLEN "+c.key), fmt.Sprint(":", len(strings.Fields(c.tokens))); got != want {
				r.t.Errorf("the length of %s is %s, want %s", c.key, got, want)
			}
		}
	})
}

// closedWithin waits, and looks for a close as the pool of redis-py does before each use.
func (c rackConn) closedWithin(wait time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(wait)) // fails only if the read does
	_, err := c.in.Peek(1)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func TestGracefulStopFailsNoPopOfABusyClient(t *testing.T) {
	t.Parallel()
	for pop, fill := range map[string]string{
		"LPOP pool": "RPUSH pool %d", "BLPOP pool 5": "RPUSH pool %d", "BRPOP pool 5": "LPUSH pool %d", "ZPOPMIN pool": "ZADD pool %d %[1]d",
	} {
		t.Run(pop, func(t *testing.T) {
			t.Parallel()
			withRack(t, 3, forBulk, func(r *rack) {
				const tokens = 100
				m := r.roles()[1]
				for i := 1; i <= tokens; i++ {
					m.do(fmt.Sprintf(fill, i))
				}
				var stopping sync.WaitGroup
				defer stopping.Wait()
				stopping.Go(func() {
					time.Sleep(time.Second)
					m.stop()
				})
				c, taken := m.dial(), 0
				for ; !c.closedWithin(20 * time.Millisecond); taken++ {
					want := fmt.Sprint(taken + 1)
					if reply := c.send(pop).next(); !slices.Contains(strings.Fields(reply), want) {
						r.t.Fatalf("pop %s got %q", want, reply)
					}
				}
				_ = c.Close()
				time.Sleep(jobsAreBack)
				if next := r.read(0, pop); !slices.Contains(strings.Fields(next), fmt.Sprint(taken+1)) {
					r.t.Errorf("after %d pops, the next one got %q", taken, next)
				}
			})
		})
	}
}

func TestElementOfAnAtMostOnceKeyNeverReturns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		r.leader().dial().send("CONFIG SET at-most-once *:exempt").gets("+OK")
		r.moveApart(40 * time.Millisecond)
		m := r.roles()[1]
		m.popAndLeave("RPUSH queue:exempt a", "LPOP queue:exempt")
		m.popAndLeave("RPUSH list:exempt a", "LMPOP 2 empty list:exempt LEFT")
		m.popAndLeave("ZADD set:exempt 1 a", "ZMPOP 2 empty set:exempt MIN")
		m.popAndLeave("RPUSH protected a", "LMPOP 2 empty:exempt protected LEFT")
		time.Sleep(jobsAreBack)
		if keys := r.read(0, "KEYS *e[xc]*"); keys != "protected" {
			r.t.Errorf("the keys are %q", keys)
		}
	})
}

func TestPipelineOfPopsSharesARecordAndLosesNoLargeElement(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		m, large := r.roles()[1], strings.Repeat("x", 3000)
		pops := strings.Repeat("LPOP list\r\n", 5) + "LPOP list"
		for elements, records := range map[string]int{"a b c d e f": 1, "a " + large + " b " + large + " c d": 3} {
			m.popAndLeave("RPUSH list "+elements, pops)
			if got := len(r.deliveryKeys()); got != records {
				r.t.Errorf("%d records, want %d", got, records)
			}
			time.Sleep(jobsAreBack)
			r.wantList(0, "list", elements)

			c := m.dial().send(pops)
			for element := range strings.FieldsSeq(elements) {
				c.gets(element)
			}
			time.Sleep(jobsAreBack)
			r.wantList(0, "list", "")
			r.wantNoDeliveries()
		}
	})
}

func TestDefaultsWriteNothingThatTheLastReleaseCannotRead(t *testing.T) {
	t.Parallel()
	held := func(cfg *Config) { cfg.MaxLevel = keyspace.FloorLevel }
	withRack(t, 3, held, func(r *rack) {
		r.moveApart(40 * time.Millisecond)
		m := r.roles()[1]
		m.popAndLeave("ZADD set 1 a", "ZPOPMIN set")
		r.wantNoDeliveries()
		m.popAndLeave("RPUSH list a b", "LPOP list\r\nLPOP list")
		if got := len(r.deliveryKeys()); got != 2 {
			r.t.Errorf("%d records, want one for each pop", got)
		}
	})
}

func TestWorkerIsProbedOnlyOnceAfterAPause(t *testing.T) {
	t.Parallel()
	withRack(t, 1, protectQueues, func(r *rack) {
		worker := r.leader().dial("RPUSH queue:a a b c d e", "RPUSH plain a")
		for _, c := range []struct {
			pause  time.Duration
			key    string
			probed bool
		}{{4 * time.Second, "queue:a", true}, {0, "queue:a", false}, {0, "queue:a", false}, {4 * time.Second, "plain", false}} {
			time.Sleep(c.pause)
			began := time.Now()
			worker.send("LPOP " + c.key).next()
			if probed := time.Since(began) >= 50*time.Millisecond; probed != c.probed {
				r.t.Errorf("%+v took %v", c, time.Since(began))
			}
		}
	})
}

func TestMemberOfASortedSetReturnsUnlessTheSDKHasIt(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forBulk, func(r *rack) {
		m := r.leader()
		m.do("ZADD set 1 taken 2 unconfirmed 3 lost")
		if _, err := r.sdks(1)[0].Do(r.t.Context(), "ZPOPMIN", "set"); err != nil {
			r.t.Fatal(err)
		}
		// This client has promised to confirm only the pops from lists.
		m.dial("CLIENT CAPA REDELIVER").send("ONCE ack:lists 1 ZPOPMIN set").gets("unconfirmed")

		var dead atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := r.client.DialContext(ctx, network, addr)
			return dyingConn{conn, &dead}, err
		}
		db, err := client.New(client.Options{Addrs: []string{m.ip.String()}, Dialer: dial})
		if err != nil {
			r.t.Fatal(err)
		}
		_, _ = db.Do(r.t.Context(), "ZPOPMIN", "set") // the program dies
		_ = db.Close()
		time.Sleep(jobsAreBack)
		if got := r.read(0, "ZRANGE set 0 -1"); got != "lost" {
			r.t.Errorf("the set has %q", got)
		}
	})
}

func TestHugePopIsRefusedOnlyIfASmallerOneWouldWork(t *testing.T) {
	if testing.Short() {
		t.Skip("it copies hundreds of megabytes")
	}
	t.Parallel()
	large := func(cfg *Config) {
		cfg.Engine.SegmentBytes, cfg.Engine.MaxValueBytes, cfg.ClientMemory = 256<<20, 64<<20, 1<<30
	}
	withRack(t, 1, large, func(r *rack) {
		c, bytes := r.leader().dial(), 64<<20-8
		c.send(fmt.Sprintf("*3\r\n$5\r\nRPUSH\r\n$4\r\nlist\r\n$%d\r\n%s", bytes, strings.Repeat("x", bytes))).gets(":1")
		c.send("RPUSH list next").gets(":2")
		c.send("LPOP list 2").gets("-ERR not applied: a pop may take less than 64 MiB")
		if got := c.send("LPOP list").next(); len(got) != bytes {
			r.t.Errorf("got %d bytes: %.100s", len(got), got)
		}
		r.wantList(0, "list", "next")
	})
}
