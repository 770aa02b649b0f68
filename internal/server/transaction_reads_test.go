package server

import (
	"bufio"
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// pipe sends commands that are separated by semicolons. It returns the last element of the last
// reply.
func (m *rackMachine) pipe(lines string) string {
	conn, err := m.rack.client.Dial(context.Background(), m.ip.String()+":7379")
	if err != nil {
		return "closed"
	}
	defer conn.Close()
	go func() { _, _ = io.WriteString(conn, strings.ReplaceAll(lines+";", ";", "\r\n")) }() // the read reports an error
	replies := bufio.NewReader(conn)
	for range strings.Count(lines, ";") {
		_, _ = rig.ReadReply(replies) // so does the last read
	}
	reply, err := rig.ReadReply(replies)
	if err != nil {
		return "closed"
	}
	for len(reply.Elements) > 0 {
		reply = reply.Elements[len(reply.Elements)-1]
	}
	if reply.IsString() {
		return reply.Text
	}
	return reply.Line
}

func (r *rack) wantReadingTransactions(when string) {
	for _, lines := range []string{
		"MULTI;GET k;EXEC",
		"WATCH k missing;MULTI;DBSIZE;KEYS *;LLEN list;GET k;EXEC",
		"GET k;MULTI;GET k;EXEC;GET k",
		"MULTI;GET k;ONCE slot 1 EXEC",
		"MULTI;" + strings.Repeat("GET k;", 20_000) + "EXEC",
		`EVAL_RO "return redis.call('get', KEYS[1])" 1 k`,
	} {
		for _, m := range r.machines {
			before := r.leader().node().Group().Counters().Entries.Load()
			got := m.pipe(lines)
			if entries := r.leader().node().Group().Counters().Entries.Load() - before; got != "v" || entries > 0 {
				r.t.Errorf("%s, %s answers %.60s with %q, after %d entries", when, m.name, lines, got, entries)
			}
		}
	}
}

func TestTransactionThatOnlyReadsNeedsNoEntryAndNoRoom(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Engine.SegmentBytes = 1 << 20 }, func(r *rack) {
		r.set("k", "v")
		r.wantReadingTransactions("with room")
		r.useUpRoomForDeletes()
		r.wantReadingTransactions("without any room")
		if got := r.leader().pipe("MULTI;GET k;SET k w;EXEC"); !strings.Contains(got, "disks are full") {
			r.t.Errorf("a transaction that writes: %s", got)
		}
	})
}

func TestTransactionThatOnlyReadsPassesAPauseOfWrites(t *testing.T) {
	t.Parallel()
	withRack(t, 1, func(*Config) {}, func(r *rack) {
		r.set("k", "v")
		began := time.Now()
		if got := r.leader().pipe("CLIENT PAUSE 5000 WRITE;MULTI;GET k;EXEC"); got != "v" || time.Since(began) > time.Second {
			r.t.Errorf("%q after %v", got, time.Since(began))
		}
	})
}

func TestLeaderWithoutAMajorityAnswersNoTransactionThatOnlyReads(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(*Config) {}, func(r *rack) {
		r.set("k", "v")
		roles := r.roles()
		r.kill(roles[1:]...)
		if got := roles[0].pipe("MULTI;GET k;EXEC"); got == "v" {
			r.t.Error("it has answered, although another leader may have changed the key")
		}
	})
}

// meanSet returns the mean time of a SET on an open connection. The simulated network varies its
// delays, so the mean needs many samples to be exact to a small part of a near round trip.
func (m *rackMachine) meanSet() time.Duration {
	const sets = 200
	t := m.rack.t
	conn, err := m.rack.client.Dial(t.Context(), m.ip.String()+":7379")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	replies := bufio.NewReader(conn)
	var total time.Duration
	for i := range sets {
		began := time.Now()
		_, _ = io.WriteString(conn, "SET bystander v\r\n") // the read reports an error
		if reply, err := rig.ReadReply(replies); reply.Line != "+OK" {
			t.Fatalf("SET: %s, %v", reply.Line, err)
		}
		took := time.Since(began)
		total += took
		time.Sleep(took * time.Duration(i) / sets) // so that the writes meet the reads at each stage
	}
	return total / sets
}

// keepReading sends a request from several clients, with pauses of about the given time. Each
// request must return "v".
func (m *rackMachine) keepReading(request string, pause time.Duration) (stop func()) {
	const clients = 12
	ctx, cancel := context.WithCancel(m.rack.t.Context())
	var readers sync.WaitGroup
	for i := range clients {
		readers.Go(func() {
			for wait.For(ctx, pause+pause*time.Duration(i)/clients) {
				if got := m.pipe(request); got != "v" {
					m.rack.t.Errorf("%s: %s", request, got)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		readers.Wait()
	}
}

func TestReadingTransactionsDelayNoWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		trip time.Duration
		node int // in the order of roles
	}{
		"a distant leader":   {80 * time.Millisecond, 0},
		"a distant follower": {80 * time.Millisecond, 1},
		"a near leader":      {800 * time.Microsecond, 0}, // its entries do not overlap
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				r.set("k", "v")
				r.leader().do(`FUNCTION LOAD "#!lua name=lib\nredis.register_function{function_name='read', ` +
					`callback=function(keys) return redis.call('get', keys[1]) end, flags={'no-writes'}}"`)
				r.moveApart(c.trip)
				r.work()
				m := r.roles()[c.node]
				m.meanSet() // opens the connections between the nodes
				alone := m.meanSet()
				for _, request := range []string{"MULTI;GET a;GET k;EXEC", `EVAL_RO "return redis.call('get', KEYS[1])" 1 k`, "FCALL_RO read 1 k"} {
					stop := m.keepReading(request, c.trip)
					beside := m.meanSet()
					stop()
					r.t.Logf("a SET takes %v alone, and %v beside %s", alone, beside, request)
					if beside > alone+c.trip/5 {
						r.t.Error("the reads delay it by more than a fifth of a round trip")
					}
				}
			})
		})
	}
}
