package server

// Whole nodes in virtual time, whose links and disks carry less than the clients write.

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// writer repeats one SET on one connection.
type writer struct {
	times  []time.Duration
	errors []string
}

func (w *writer) run(m *rackMachine, key string, bytes int, pause time.Duration, until time.Time) {
	conn, err := m.rack.client.Dial(m.rack.t.Context(), m.ip.String()+":7379")
	if err != nil {
		w.errors = append(w.errors, err.Error())
		return
	}
	defer conn.Close()
	in := bufio.NewReader(conn)
	request := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, bytes, noise(bytes))
	for time.Now().Before(until) {
		began := time.Now()
		_, _ = io.WriteString(conn, request) // the read fails too
		reply, err := in.ReadString('\n')
		if err != nil {
			w.errors = append(w.errors, err.Error())
			return
		}
		if reply == "+OK\r\n" {
			w.times = append(w.times, time.Since(began))
		} else {
			w.errors = append(w.errors, strings.TrimSpace(reply))
		}
		time.Sleep(pause)
	}
}

// noise returns bytes that cannot be compressed.
func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func (w *writer) median() time.Duration {
	if len(w.times) == 0 {
		return time.Hour
	}
	return slices.Sorted(slices.Values(w.times))[len(w.times)/2]
}

func TestBulkWritersOnASlowLinkSlowOnlyThemselves(t *testing.T) {
	const (
		linkBytes = 625_000 // a second
		length    = 20 * time.Second
	)
	for name, c := range map[string]struct {
		at             []int // indexes of rack.roles
		writers, bytes int
		trip           time.Duration
	}{
		"at the leader":  {[]int{0}, 64, 32 << 10, 40 * time.Millisecond},
		"at a follower":  {[]int{1}, 64, 32 << 10, 40 * time.Millisecond},
		"at all nodes":   {[]int{0, 1, 2}, 64, 32 << 10, 40 * time.Millisecond},
		"close together": {[]int{0, 1, 2}, 18, 128 << 10, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, func(cfg *Config) { cfg.Engine.SegmentBytes = 8 << 20 }, func(r *rack) {
				r.moveApart(c.trip)
				for _, from := range r.machines {
					for _, to := range r.machines {
						r.net.Limit(from.ip, to.ip, linkBytes)
					}
				}
				time.Sleep(5 * time.Second)
				roles, began := r.roles(), time.Now()
				term := roles[0].node().Group().LeaderTerm()
				bulk, small := make([]writer, c.writers), new(writer)
				var all sync.WaitGroup
				for i := range bulk {
					all.Go(func() { bulk[i].run(roles[c.at[i%len(c.at)]], fmt.Sprint("bulk", i), c.bytes, 0, began.Add(length)) })
				}
				all.Go(func() { small.run(roles[c.at[len(c.at)-1]], "small", 1, 200*time.Millisecond, began.Add(length)) })
				all.Wait()

				written, fewest, most, errs := 0, len(bulk[0].times), 0, small.errors
				for _, w := range bulk {
					written += len(w.times) * c.bytes
					fewest, most, errs = min(fewest, len(w.times)), max(most, len(w.times)), append(errs, w.errors...)
				}
				share := float64(written) / time.Since(began).Seconds() / linkBytes
				t.Logf("a small write takes %v, at most %v; %.0f %% of the link is useful; %d to %d writes each", small.median(), slices.Max(small.times), 100*share, fewest, most)
				if len(errs) > 0 {
					t.Errorf("%d writes have failed, the first with %s", len(errs), errs[0])
				}
				if small.median() > time.Second || share < 0.7 || fewest < 2 {
					t.Error("the bulk writers hold up small writes, or each other")
				}
				if roles[0].node().Group().LeaderTerm() != term {
					t.Error("the load has caused an election")
				}
			})
		})
	}
}

func TestFollowerWithSlowerSyncsKeepsUp(t *testing.T) {
	withRack(t, 3, nil, func(r *rack) {
		slow := r.slowSegments(100 * time.Millisecond)
		roles := r.roles()
		time.Sleep(3 * time.Second)
		slow.Store(roles[1])
		defer slow.Store(nil)
		var w writer
		w.run(roles[0], "k", 1, 2*time.Millisecond, time.Now().Add(5*time.Second))
		behind := roles[0].node().Group().AppliedIndex() - roles[1].node().Group().AppliedIndex()
		if perSecond := uint64(len(w.times) / 5); perSecond < 250 || behind > perSecond {
			t.Errorf("after %d entries a second, the follower lacks %d", perSecond, behind)
		}
	})
}
