package server

// Whole nodes in virtual time, whose links and disks carry less than the clients write.

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// writer repeats one SET on one connection.
type writer struct {
	times   []time.Duration
	errors  []string
	longest time.Duration // also of the refusals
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
		w.longest = max(w.longest, time.Since(began))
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

func forBulk(cfg *Config) { cfg.Engine.SegmentBytes, cfg.MaxClients = 8<<20, 1000 }

// narrowLinks gives the links between the nodes a round trip and a bandwidth.
func (r *rack) narrowLinks(trip time.Duration, bytesPerSecond int) {
	r.moveApart(trip)
	for _, from := range r.machines {
		for _, to := range r.machines {
			r.net.Limit(from.ip, to.ip, bytesPerSecond)
		}
	}
	time.Sleep(5 * time.Second)
}

func TestBulkWritersOnASlowLinkSlowOnlyThemselves(t *testing.T) {
	t.Parallel()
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
			withRack(t, 3, forBulk, func(r *rack) {
				r.narrowLinks(c.trip, linkBytes)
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
				var longest time.Duration
				for _, w := range bulk {
					longest = max(longest, w.longest)
					written += len(w.times) * c.bytes
					fewest, most, errs = min(fewest, len(w.times)), max(most, len(w.times)), append(errs, w.errors...)
				}
				share := float64(written) / time.Since(began).Seconds() / linkBytes
				t.Logf("a small write takes %v, at most %v; %.0f %% of the link is useful; %d to %d writes each", small.median(), slices.Max(small.times), 100*share, fewest, most)
				t.Logf("a bulk write takes at most %v", longest)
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

// Each value needs three seconds to reach the leader, which is longer than a usual try.
func TestLargestValuesPassAFollowerOnASlowLink(t *testing.T) {
	t.Parallel()
	change := func(cfg *Config) { cfg.Engine.SegmentBytes, cfg.Engine.MaxValueBytes = 32<<20, 8<<20 }
	withRack(t, 3, change, func(r *rack) {
		r.narrowLinks(40*time.Millisecond, 2_500_000)
		follower, until := r.roles()[1], time.Now().Add(20*time.Second)
		var bulk, small writer
		var both sync.WaitGroup
		both.Go(func() { bulk.run(follower, "bulk", 8_000_000, 0, until) })
		both.Go(func() { small.run(follower, "small", 1, 200*time.Millisecond, until) })
		both.Wait()
		if errs := slices.Concat(bulk.errors, small.errors); len(errs) > 0 || len(bulk.times) < 2 || small.median() > time.Second {
			t.Errorf("large values took %v, and a small write %v; errors: %q", bulk.times, small.median(), errs)
		}
	})
}

// A follower compares its users with the leader's every few seconds, which takes a read.
func TestNoWriteAtADistantFollowerWaitsForItsUsers(t *testing.T) {
	t.Parallel()
	const trip = 200 * time.Millisecond
	withRack(t, 3, nil, func(r *rack) {
		r.moveApart(trip)
		follower := r.roles()[1]
		writeFor(10*time.Second, 1, follower) // until the nodes know their distance
		w := writeFor(15*time.Second, 1, follower)[0]
		if longest := slices.Max(w.times); longest > 2*trip+trip/2 {
			t.Errorf("a write took %v", longest)
		}
	})
}

func TestFollowerWithSlowerSyncsKeepsUp(t *testing.T) {
	t.Parallel()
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

// The values that wait need longer than --leader-wait, so each gets its turn at the last moment.
func TestPlainClientsBeyondTheCapacityGetNoUnknown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		at                        []int // indexes of rack.roles
		writers, bytes, linkBytes int
		mayRefuse                 bool
	}{
		"at the leader":         {[]int{0}, 400, 64 << 10, 1_000_000, true},
		"at a follower":         {[]int{1}, 400, 64 << 10, 1_000_000, true},
		"at all nodes":          {[]int{0, 1, 2}, 400, 64 << 10, 1_000_000, true},
		"most at a follower":    {[]int{0, 1, 1, 1, 1, 1, 1, 1}, 200, 64 << 10, 1_000_000, true},
		"large values, in time": {[]int{0, 1, 2}, 18, 1_000_000, 2_500_000, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, forBulk, func(r *rack) {
				r.narrowLinks(40*time.Millisecond, c.linkBytes)
				roles, began := r.roles(), time.Now()
				term := roles[0].node().Group().LeaderTerm()
				bulk := make([]writer, c.writers)
				var all sync.WaitGroup
				for i := range bulk {
					all.Go(func() {
						bulk[i].run(roles[c.at[i%len(c.at)]], fmt.Sprint("bulk", i), c.bytes, 0, began.Add(20*time.Second))
					})
				}
				all.Wait()
				written, errs := 0, map[string]int{}
				var longest time.Duration
				for _, w := range bulk {
					written += len(w.times) * c.bytes
					longest = max(longest, w.longest)
					for _, text := range w.errors {
						errs[text]++
					}
				}
				if longest > defaultLeaderWait+wait.Overtime+100*time.Millisecond {
					t.Errorf("a reply came after %v", longest)
				}
				for text, n := range errs {
					if !c.mayRefuse || !strings.HasPrefix(text, "-TRYAGAIN not applied") {
						t.Errorf("%d writes got %s", n, text)
					}
				}
				share := float64(written) / time.Since(began).Seconds() / float64(c.linkBytes)
				t.Logf("%.0f %% of the link is useful; the longest wait is %v; %v", 100*share, longest, errs)
				if share < 0.8 || roles[0].node().Group().LeaderTerm() != term {
					t.Error("the cluster has lost its rate, or its leader")
				}
			})
		})
	}
}

// On an idle link, the first value arrives before any heartbeat has been slow.
func TestSuddenBurstOfLargeWritesCausesNoElection(t *testing.T) {
	t.Parallel()
	const bytes, linkBytes = 1_000_000, 1_850_000 // a value needs longer than the usual timeout
	for name, at := range map[string][]int{       // indexes of rack.roles
		"at the leader":     {0},
		"at a follower":     {1},
		"at both followers": {1, 2},
		"at all nodes":      {0, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, forBulk, func(r *rack) {
				r.narrowLinks(40*time.Millisecond, linkBytes)
				roles, until := r.roles(), time.Now().Add(3*time.Second)
				term := roles[0].node().Group().LeaderTerm()
				bulk := make([]writer, 6)
				var all sync.WaitGroup
				for i := range bulk {
					all.Go(func() { bulk[i].run(roles[at[i%len(at)]], fmt.Sprint("bulk", i), bytes, 0, until) })
				}
				all.Wait()
				for _, w := range bulk {
					if len(w.errors) > 0 {
						t.Errorf("a writer got %q", w.errors)
					}
				}
				if roles[0].node().Group().LeaderTerm() != term {
					t.Error("the cluster has lost its leader")
				}
			})
		})
	}
}

func TestClientsOfEtcdAndConsulBeyondTheCapacityGetNoUnknown(t *testing.T) {
	t.Parallel()
	const writers, bytes, linkBytes = 300, 64 << 10, 1_000_000
	change := func(cfg *Config) {
		forBulk(cfg)
		cfg.HTTPAPI, cfg.Etcd.Bind, cfg.ClientMemory = "open", strings.Replace(cfg.Resp.Bind, ":7379", ":11379", 1), 1<<30
	}
	withRack(t, 3, change, func(r *rack) {
		r.narrowLinks(40*time.Millisecond, linkBytes)
		h, value := &holding{rack: r, ctx: r.t.Context()}, noise(bytes)
		term, began := r.leader().node().Group().LeaderTerm(), time.Now()
		var stored, refused atomic.Int64
		var all sync.WaitGroup
		for _, m := range r.machines {
			conn := h.etcd(m)
			defer conn.Close()
			for i := range writers / len(r.machines) {
				all.Go(func() {
					for key := fmt.Sprint(m.name, i); time.Since(began) < 20*time.Second; {
						var ok, certain bool
						var answer any
						if i%2 == 0 {
							code, text := h.http(m, http.MethodPut, "/v1/kv/"+key, string(value), "")
							ok, certain, answer = code == http.StatusOK, strings.Contains(text, "not applied"), text
						} else {
							_, err := pb.NewKVClient(conn).Put(h.ctx, &pb.PutRequest{Key: []byte(key), Value: value})
							ok, certain, answer = err == nil, strings.Contains(fmt.Sprint(err), "not applied"), err
						}
						switch {
						case ok:
							stored.Add(bytes)
						case certain:
							refused.Add(1)
						default:
							t.Errorf("%s: %v", key, answer)
						}
					}
				})
			}
		}
		all.Wait()
		share := float64(stored.Load()) / time.Since(began).Seconds() / linkBytes
		t.Logf("%.0f %% of the link is useful; %d refused", 100*share, refused.Load())
		if share < 0.8 || refused.Load() == 0 || r.leader().node().Group().LeaderTerm() != term {
			t.Error("the cluster has lost its rate or its leader, or was not overloaded")
		}
	})
}

// openLoop sends writes through the SDK when they are due, whether or not earlier ones have ended.
type openLoop struct {
	mu      sync.Mutex
	stored  int
	refused []string // keys
	others  []error
}

func (l *openLoop) run(r *rack, clients []*client.Client, bytes, perSecond int, length time.Duration) {
	value := noise(bytes)
	var all sync.WaitGroup
	defer all.Wait()
	for i := range perSecond * int(length/time.Second) {
		time.Sleep(time.Second / time.Duration(perSecond))
		all.Go(func() {
			key := fmt.Sprint("bulk", i)
			err := clients[i%len(clients)].Set(r.t.Context(), key, value)
			l.mu.Lock()
			defer l.mu.Unlock()
			switch {
			case err == nil:
				l.stored++
			case errors.Is(err, client.ErrNotApplied):
				l.refused = append(l.refused, key)
			default:
				l.others = append(l.others, err)
			}
		})
	}
}

// sdks returns clients with the default options. The caller must close them.
func (r *rack) sdks(n int) (clients []*client.Client) {
	for range n {
		db, err := client.New(client.Options{Addrs: []string{r.leader().ip.String()}, Dialer: r.client.DialContext})
		if err != nil {
			r.t.Fatal(err)
		}
		clients = append(clients, db)
	}
	return clients
}

// useBeside holds a lock, and writes and reads a small value until a time. It returns the longest
// times of a write and of a read.
func useBeside(t *testing.T, db *client.Client, held *lock.Lock, until time.Time) (write, read time.Duration) {
	for ; time.Now().Before(until); time.Sleep(200 * time.Millisecond) {
		began := time.Now()
		setErr := db.Set(t.Context(), "small", []byte("x"))
		written := time.Now()
		_, getErr := db.Get(t.Context(), "small")
		if err := errors.Join(setErr, getErr); err != nil {
			t.Errorf("beside the bulk writes: %v", err)
		}
		write, read = max(write, written.Sub(began)), max(read, time.Since(written))
	}
	if err := errors.Join(held.Context().Err(), held.Release()); err != nil {
		t.Errorf("the lock is lost: %v", err)
	}
	return write, read
}

func TestSDKAtThreeTimesTheCapacityKeepsItsRateAndKnowsEachOutcome(t *testing.T) {
	t.Parallel()
	const length = 14 * time.Second
	for name, c := range map[string]struct {
		clients, bytes, linkBytes int
		ownLink                   bool // the narrow link is that of the clients
	}{
		"one client":            {1, 16 << 10, 625_000, false},
		"large values":          {1, 256 << 10, 1_000_000, false},
		"small values":          {1, 2 << 10, 625_000, false},
		"many clients":          {40, 64 << 10, 625_000, false},
		"the client's own link": {1, 16 << 10, 625_000, true},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, forBulk, func(r *rack) {
				if c.ownLink {
					r.narrowLinks(40*time.Millisecond, 100*c.linkBytes)
					for _, m := range r.machines {
						r.net.Limit(netip.MustParseAddr("10.0.1.1"), m.ip, c.linkBytes)
					}
				} else {
					r.narrowLinks(40*time.Millisecond, c.linkBytes)
				}
				clients, term := r.sdks(c.clients), r.leader().node().Group().LeaderTerm()
				for _, db := range clients {
					defer db.Close()
				}
				held, err := lock.Acquire(r.t.Context(), clients[0], "lock", 3*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				var write, read time.Duration
				var beside sync.WaitGroup
				beside.Go(func() { write, read = useBeside(r.t, clients[0], held, began.Add(length)) })
				var load openLoop
				load.run(r, clients, c.bytes, 3*c.linkBytes/c.bytes, length)
				share := float64(load.stored*c.bytes) / time.Since(began).Seconds() / float64(c.linkBytes)
				beside.Wait()

				t.Logf("%.0f %% of the link is useful; %d refused; a small write takes at most %v, a read %v", 100*share, len(load.refused), write, read)
				if len(load.others) > 0 {
					t.Errorf("%d writes have no certain outcome, the first: %v", len(load.others), load.others[0])
				}
				// A node runs one batch of a connection at a time, so one client's capacity is 80 to 90 % of
				// the link.
				if share < 0.7 || len(load.refused) == 0 || r.leader().node().Group().LeaderTerm() != term {
					t.Error("the cluster has lost its rate or its leader, or was not overloaded")
				}
				if max(write, read) > 2*time.Second {
					t.Error("the bulk writes hold up small writes or reads")
				}
				time.Sleep(defaultLeaderWait)
				for _, key := range load.refused {
					if _, _, found, _ := r.leader().node().Group().ReadTx().Get([]byte(key)); found {
						t.Fatalf("%s was refused, and is applied", key)
					}
				}
			})
		})
	}
}

// repeatSet is writer.run through the SDK.
func (w *writer) repeatSet(r *rack, db *client.Client, key string, bytes int, pause time.Duration, until time.Time) {
	value := noise(bytes)
	for time.Now().Before(until) {
		began := time.Now()
		if err := db.Set(r.t.Context(), key, value); err != nil {
			w.errors = append(w.errors, err.Error())
		} else {
			w.times = append(w.times, time.Since(began))
		}
		time.Sleep(pause)
	}
}

func TestLargerWriteGetsItsTurnBesideManySmallerOnes(t *testing.T) {
	t.Parallel()
	const writers, linkBytes, longest = 200, 1_250_000, 3 * time.Second
	for name, c := range map[string]struct {
		at, bytes int // at is an index of rack.roles
		sdk       bool
	}{
		"at the leader":   {0, 4000, false},
		"at a follower":   {1, 4000, false},
		"through the SDK": {0, 5000, true}, // so that all writes share the gate for large ones
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, forBulk, func(r *rack) {
				r.narrowLinks(2*time.Millisecond, linkBytes)
				at, until := r.roles()[c.at], time.Now().Add(8*time.Second)
				write := func(w *writer, key string, bytes int, pause time.Duration) { w.run(at, key, bytes, pause, until) }
				if c.sdk {
					db := r.sdks(1)[0]
					defer db.Close()
					write = func(w *writer, key string, bytes int, pause time.Duration) {
						w.repeatSet(r, db, key, bytes, pause, until)
					}
				}
				all := make([]writer, writers+2)
				var running sync.WaitGroup
				for i := range writers {
					running.Go(func() { write(&all[i], fmt.Sprint("event", i), c.bytes, 0) })
				}
				time.Sleep(2 * time.Second)
				running.Go(func() { write(&all[writers], "medium", 100_000, time.Second) })
				running.Go(func() { write(&all[writers+1], "large", 400_000, time.Second) })
				running.Wait()
				for i, w := range all {
					if len(w.errors) > 0 || slices.Max(w.times) > longest {
						t.Fatalf("the writes of client %d took %v; errors: %q", i, w.times, w.errors)
					}
				}
			})
		})
	}
}

func TestSmallWriteWaitsForOneLargeValueAtMost(t *testing.T) {
	t.Parallel()
	const largeBytes, linkBytes = 3_000_000, 5_000_000
	const oneValue = time.Second * largeBytes / linkBytes
	withRack(t, 3, forLargeValues, func(r *rack) {
		r.narrowLinks(10*time.Millisecond, linkBytes)
		leader, until := r.leader(), time.Now().Add(10*time.Second)
		var all sync.WaitGroup
		for i, bytes := range append(slices.Repeat([]int{400_000}, 40), largeBytes, largeBytes, largeBytes) {
			all.Go(func() { new(writer).run(leader, fmt.Sprint("bulk", i), bytes, 0, until) })
		}
		var small writer
		small.run(leader, "small", 1, 50*time.Millisecond, until)
		all.Wait()
		if len(small.errors) > 0 || small.longest > 2*oneValue {
			t.Errorf("a small write took %v; errors: %q", small.longest, small.errors)
		}
	})
}
