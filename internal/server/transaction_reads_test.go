package server

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/rig"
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
	withRack(t, 3, func(cfg *Config) { cfg.Engine.SegmentBytes = 1 << 20 }, func(r *rack) {
		r.set("k", "v")
		r.wantReadingTransactions("with room")
		for _, m := range r.machines {
			m.disk.SetLimit(1) // so that the reserves are of no use
		}
		for i := 0; r.leader().node().Group().Store().Fullness() != bitcask.Full; i++ {
			r.leader().do("SET filler " + strings.Repeat("f", 30_000))
			r.leader().do("DEL missing")
			if i > 10_000 {
				r.t.Fatal("the room for deletions is never used up")
			}
		}
		time.Sleep(3 * time.Second)
		r.wantReadingTransactions("without any room")
		if got := r.leader().pipe("MULTI;GET k;SET k w;EXEC"); !strings.Contains(got, "disks are full") {
			r.t.Errorf("a transaction that writes: %s", got)
		}
	})
}

func TestTransactionThatOnlyReadsPassesAPauseOfWrites(t *testing.T) {
	withRack(t, 1, func(*Config) {}, func(r *rack) {
		r.set("k", "v")
		began := time.Now()
		if got := r.leader().pipe("CLIENT PAUSE 5000 WRITE;MULTI;GET k;EXEC"); got != "v" || time.Since(began) > time.Second {
			r.t.Errorf("%q after %v", got, time.Since(began))
		}
	})
}

func TestLeaderWithoutAMajorityAnswersNoTransactionThatOnlyReads(t *testing.T) {
	withRack(t, 3, func(*Config) {}, func(r *rack) {
		r.set("k", "v")
		roles := r.roles()
		r.kill(roles[1:]...)
		if got := roles[0].pipe("MULTI;GET k;EXEC"); got == "v" {
			r.t.Error("it has answered, although another leader may have changed the key")
		}
	})
}
