package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func (r *rack) moveApart(roundTrip time.Duration) {
	for _, from := range r.machines {
		for _, to := range r.machines {
			if from != to {
				r.net.Delay(from.ip, to.ip, roundTrip/2)
			}
		}
	}
}

// A node compares its users with the leader's before it passes a command on. If it lags, that read
// takes four round trips. The rarer renewals find the last comparison too old, and wait for one.
func TestSessionIsRenewedAtADistantNodeThatLags(t *testing.T) {
	t.Parallel()
	renewAtADistantNodeThatLags(t, 10*time.Second)
	renewAtADistantNodeThatLags(t, 24*time.Second)
}

func renewAtADistantNodeThatLags(t *testing.T, ttl time.Duration) {
	t.Helper()
	withHolding(t, func(h *holding) {
		slow := h.slowSegments(1500 * time.Millisecond)
		roles := h.roles()
		h.moveApart(320 * time.Millisecond)
		time.Sleep(5 * time.Second)
		var session struct{ ID string }
		_, created := h.http(roles[1], "PUT", "/v1/session/create", `{"TTL":"`+ttl.String()+`"}`, "")
		h.must(json.Unmarshal([]byte(created), &session))
		slow.Store(roles[1])
		defer slow.Store(nil)
		go func() {
			for h.ctx.Err() == nil {
				roles[0].do("INCR behind")
			}
		}()
		node := roles[1].node()
		go func() { // a node that has readers waits for its missing entries
			for h.ctx.Err() == nil {
				_, _ = node.ReadHere(h.ctx)
				time.Sleep(100 * time.Millisecond)
			}
		}()
		for range 6 {
			time.Sleep(ttl / 2)
			if status, text := h.http(roles[1], "PUT", "/v1/session/renew/"+session.ID, "", ""); status != http.StatusOK {
				h.t.Fatalf("the renewal got %d: %s", status, text)
			}
		}
	})
}

func TestDistantNodesNameTheirLeader(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.moveApart(300 * time.Millisecond)
		time.Sleep(5 * time.Second)
		for _, m := range r.machines {
			if port := m.do("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"); port != "7379" {
				r.t.Errorf("%s names no leader: %s", m.name, port)
			}
		}
	})
}

// The leader first ends the read lease at all voters. If it then gives its successor too little
// time, it resumes its writes, and the successor loses the election.
func TestHandOverWithReadLeasesSucceedsBesideADistantVoter(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.ReadLease = true }, func(r *rack) {
		roles := r.roles()
		leader, near, far := roles[0], roles[1], roles[2]
		r.moveApart(80 * time.Millisecond)
		r.net.Delay(leader.ip, far.ip, 150*time.Millisecond)
		r.net.Delay(far.ip, leader.ip, 150*time.Millisecond)
		time.Sleep(5 * time.Second)
		if err := leader.node().Group().Transfer(r.t.Context(), near.node().ID()); err != nil {
			r.t.Fatal(err)
		}
		r.await("the successor leads", near.node().Group().IsLeader)
	})
}

func TestSubscriberOfADistantNodeOutlivesAnOutage(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.moveApart(300 * time.Millisecond)
		time.Sleep(5 * time.Second)
		roles := h.roles()
		conn, err := h.client.Dial(h.ctx, roles[1].ip.String()+":7379")
		h.must(err)
		defer conn.Close()
		_, err = io.WriteString(conn, "SUBSCRIBE news\r\n")
		h.must(err)
		time.Sleep(2 * time.Second)
		heal := h.cut(roles[1], false)
		time.Sleep(7 * time.Second)
		roles[0].do("PUBLISH news meanwhile")
		heal()
		h.must(conn.SetDeadline(time.Now().Add(time.Minute)))
		if heard, err := io.ReadAll(conn); !errors.Is(err, os.ErrDeadlineExceeded) || !bytes.Contains(heard, []byte("meanwhile")) {
			h.t.Errorf("the subscriber has heard %q, and then: %v", heard, err)
		}
	})
}

func TestLeaderThatStepsDownOverItsDiskIsReplacedAtOnce(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		slow := h.slowSegments(2400 * time.Millisecond)
		defer slow.Store(nil)
		time.Sleep(5 * time.Second)
		roles := h.roles()
		slow.Store(roles[0])
		go func() {
			for h.ctx.Err() == nil {
				roles[0].do("INCR busy")
			}
		}()
		h.await("the first slow sync stops the leader", func() bool { return !roles[0].node().Group().IsLeader() })
		began := time.Now()
		h.await("another node leads", func() bool { return roles[1].node().Group().IsLeader() || roles[2].node().Group().IsLeader() })
		if took := time.Since(began); took > 1600*time.Millisecond { // half of it passes before the last heartbeat
			h.t.Errorf("nobody has led for %v", took)
		}
	})
}

func TestInitsAtDistantNodesAtOnceEnd(t *testing.T) {
	t.Parallel()
	founders := 3
	withRack(t, 3, func(cfg *Config) { cfg.BootstrapExpect = founders }, func(r *rack) {
		r.kill(r.machines...)
		time.Sleep(time.Minute) // until no message of the first cluster is on its way
		founders = 0
		for _, m := range r.machines {
			m.disk = simdisk.NewMem()
		}
		r.moveApart(120 * time.Millisecond)
		r.start(r.machines...)
		time.Sleep(10 * time.Second)
		var inits sync.WaitGroup
		for _, m := range r.machines {
			inits.Go(func() {
				for end := time.Now().Add(time.Minute); !strings.Contains(m.do("RAFTCASK INIT 3"), `"done":true`); time.Sleep(250 * time.Millisecond) {
					if time.Now().After(end) {
						r.t.Errorf("%s has no cluster after a minute", m.name)
						return
					}
				}
			})
		}
		inits.Wait()
	})
}

// far runs a test on nodes with round trips of 300 ms. The leader comes first in roles.
func far(t *testing.T, test func(h *holding, roles []*rackMachine)) {
	withHolding(t, func(h *holding) {
		h.moveApart(300 * time.Millisecond)
		time.Sleep(5 * time.Second)
		test(h, h.roles())
	})
}

// subscriber returns a function that sends a command, and reads up to the end of a text.
func (h *holding) subscriber(m *rackMachine) func(command, until string) (heard string) {
	conn, err := h.client.Dial(h.ctx, m.ip.String()+":7379")
	h.must(err)
	h.stops = append(h.stops, func() { _ = conn.Close() })
	return func(command, until string) string {
		_, err := io.WriteString(conn, command+"\r\n")
		h.must(errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute))))
		var heard []byte
		for next := make([]byte, 1); !bytes.HasSuffix(heard, []byte(until)); heard = append(heard, next[0]) {
			_, err := conn.Read(next)
			h.must(err)
		}
		return string(heard)
	}
}

func TestDistantNodesCountASubscriberAtOnce(t *testing.T) {
	t.Parallel()
	far(t, func(h *holding, roles []*rackMachine) {
		say := h.subscriber(roles[1])
		for i := range 5 {
			say(fmt.Sprintf("SUBSCRIBE news%d", i), fmt.Sprintf(":%d\r\n", i+1))
			if n := roles[2].do(fmt.Sprintf("PUBSUB NUMSUB news%d", i)); n != ":1" {
				h.t.Errorf("subscription %d: another node counts %s", i, n)
			}
			time.Sleep(time.Duration(i%2) * time.Second)
		}
	})
}

func TestSubscriberOfADistantNodeHearsExactlyItsMessages(t *testing.T) {
	t.Parallel()
	far(t, func(h *holding, roles []*rackMachine) {
		say := h.subscriber(roles[1])
		for i := range 20 {
			roles[0].do("PUBLISH news early")
			heard := say("SUBSCRIBE news", ":1\r\n")
			roles[0].do("PUBLISH news last")
			heard += say("UNSUBSCRIBE news", ":0\r\n")
			if strings.Contains(heard, "early") || !strings.Contains(heard, "last") {
				h.t.Errorf("round %d: the subscriber has heard %q", i, heard)
			}
			time.Sleep(time.Duration(i) * 170 * time.Millisecond)
		}
	})
}
